package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/clientenv"
)

// ResetACL lets a stopped node allow one more bootstrap. Unless secretFile is "", the node then
// creates the token with the secret in that file.
type ResetACL func(dataDir, secretFile string) error

// ACLCommand returns `konsul acl`. If resetACL is nil, there is no --reset.
func ACLCommand(resetACL ResetACL) *cobra.Command {
	f := &kvFlags{}
	cmd := group("acl", "Manage tokens and policies",
		"Manage tokens and policies, for clusters with acl.enabled. A policy is a named set of rules. A token has\n"+
			"policies, and a secret that clients send, from a file that --token-file or "+
			clientenv.TokenFileVar+" names.",
		aclBootstrap(f, resetACL), aclSelf(f), aclCheck(f), tokenCommand(f), policyCommand(f),
		aclLogin(f), aclLogout(f), loginRuleCommand(f))
	f.register(cmd, defaultTimeout)
	cmd.PersistentFlags().BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

func aclBootstrap(f *kvFlags, resetACL ResetACL) *cobra.Command {
	var reset bool
	var dataDir, secretFile, out string
	cmd := &cobra.Command{
		Use:   "bootstrap",
		Short: "Create the first management token",
		Long: "Create the first management token, which has all permissions. This works once\n" +
			"per cluster, without a token, on the machine of a node, as root or the node's user.\n\n" +
			"If all management tokens are lost, stop a node and run the command with\n" +
			"--reset and --data-dir. Then start the node and bootstrap again, unless you have\n" +
			"passed --secret-file. Other tokens and all policies remain.",
		Example: "  konsul acl bootstrap --out admin.token\n  konsul acl self --token-file admin.token",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if reset != (dataDir != "") {
				return usage(cmd, "--reset and --data-dir must be used together")
			}
			if secretFile != "" && !reset {
				return usage(cmd, "--secret-file needs --reset")
			}
			if reset {
				if err := resetACL(dataDir, secretFile); err != nil {
					return explain("acl bootstrap --reset", err)
				}
				next := "Start the node, then run `konsul acl bootstrap` on its machine."
				if secretFile != "" {
					next = "Start the node. It creates a management token with the secret in " + secretFile + "."
				}
				return f.done(cmd, map[string]any{"data_dir": dataDir}, next)
			}
			f.noToken = true // KONSUL_TOKEN_FILE may name the file that is to be written
			return f.run(cmd, "acl bootstrap", func(c *client.Client) error {
				return f.issue(cmd, out, func() (client.Token, error) { return firstToken(cmd, c) })
			})
		},
	}
	secretFlag(cmd, &out)
	if resetACL != nil {
		cmd.Flags().BoolVar(&reset, "reset", false, "allow one more bootstrap, from a stopped node")
		cmd.Flags().StringVar(&dataDir, "data-dir", "", "with --reset: the stopped node's data directory")
		cmd.Flags().StringVar(&secretFile, "secret-file", "", "with --reset: a file with a new secret for the token")
	}
	return cmd
}

func firstToken(cmd *cobra.Command, c *client.Client) (client.Token, error) {
	token, err := c.ACL().Bootstrap(cmd.Context())
	if errors.Is(err, client.ErrForbidden) { // the error is not about a token
		text := "acl bootstrap: " + Reason(err) +
			"; run the command on that machine, with --http-addr localhost, as root or the node's user"
		err = &ExitError{Code: exitFailed, Err: &explained{text: text, cause: err}}
	}
	return token, err
}

func aclSelf(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "self",
		Short:   "Show what your own token may do",
		Example: "  konsul acl self\n  konsul acl self --token-file app.token --json",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "acl self", func(c *client.Client) error {
				own, err := c.ACL().Self(cmd.Context())
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), own)
				}
				err = printTokens(cmd.OutOrStdout(), []client.Token{own.Token})
				for _, name := range own.Token.Policies {
					if err == nil {
						err = printRules(cmd.OutOrStdout(), name, own.Rules[name])
					}
				}
				return err
			})
		},
	}
}

// The subjects of rules.
var (
	namedResources = []string{"keys", "services", "events", "agents", "nodes", "hosts", "node_sessions"}
	plainResources = []string{"sessions", "checks", "cluster", "data", "acl"}
)

func aclCheck(f *kvFlags) *cobra.Command {
	var token string
	cmd := &cobra.Command{
		Use:   "check RESOURCE [NAME] LEVEL",
		Short: "Check whether a token has a permission, and why",
		Long: "Check whether a token has a permission, and show which rule decides. RESOURCE is one of\n" +
			strings.Join(namedResources, ", ") + " with a NAME, or one of\n" +
			strings.Join(plainResources, ", ") + ".\n" +
			"LEVEL is list, read or write. Exits with 0 if it is allowed, 1 if not.",
		Example: "  konsul acl check keys app/config write\n  konsul acl check cluster read --id backup",
		Args:    args(2, 3),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return slices.Concat(namedResources, plainResources), cobra.ShellCompDirectiveNoFileComp
			}
			return []string{"list", "read", "write"}, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			check := client.AccessCheck{Token: token, Resource: args[0], Level: client.Level(args[len(args)-1])}
			named := slices.Contains(namedResources, check.Resource)
			if named != (len(args) == 3) {
				return usage(cmd, "NAME is required for %s, and not allowed for other resources",
					strings.Join(namedResources, ", "))
			}
			if named {
				check.Name = args[1]
			}
			return f.run(cmd, "acl check", func(c *client.Client) error {
				decision, err := c.ACL().Check(cmd.Context(), check)
				if err != nil {
					return err
				}
				text := "allowed: "
				if !decision.Allowed {
					text = "not allowed: "
				}
				result := map[string]any{"allowed": decision.Allowed, "because": decision.Because}
				if err := f.done(cmd, result, text+decision.Because); err != nil || decision.Allowed {
					return err
				}
				return &ExitError{Code: exitFailed}
			})
		},
	}
	cmd.Flags().StringVar(&token, "id", "", "id of the token (default: your own token)")
	return cmd
}

func tokenCommand(f *kvFlags) *cobra.Command {
	return group("token", "Create, list, update, rotate and delete tokens",
		"Create, list, update, rotate and delete tokens. Secrets are shown once, when they are created.",
		tokenCreate(f), tokenList(f), tokenGet(f), tokenUpdate(f), tokenRotate(f), tokenDelete(f))
}

func tokenCreate(f *kvFlags) *cobra.Command {
	var spec client.TokenSpec
	var out string
	cmd := &cobra.Command{
		Use:   "create --policy POLICY",
		Short: "Create a token",
		Long: "Create a token and print its secret, or save it with --out. The policies\n" +
			"`management` and `read-only` always exist. Create others with `konsul acl\n" +
			"policy set`.\n\n" +
			"The name is the author of the token's changes and the owner of its sessions.\n" +
			"Give a token that replaces another the same name.",
		Example: "  konsul acl token create --policy app --name web --id web-1 --out web-1.token\n" +
			"  konsul acl token create --policy read-only --expires-in 24h --description 'Alice, on call'",
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(spec.Policies) == 0 {
				return usage(cmd, "--policy is required: a token without a policy has no permissions")
			}
			if cmd.Flags().Changed("expires-in") && spec.ExpiresIn <= 0 {
				return usage(cmd, "--expires-in %v: it must be more than 0", spec.ExpiresIn)
			}
			return f.run(cmd, "acl token create", func(c *client.Client) error {
				return f.issue(cmd, out, func() (client.Token, error) {
					return c.ACL().CreateToken(cmd.Context(), spec)
				})
			})
		},
	}
	secretFlag(cmd, &out)
	cmd.Flags().StringSliceVar(&spec.Policies, "policy", nil, "a policy of the token; may be repeated")
	cmd.Flags().StringVar(&spec.Name, "name", "",
		"who uses the token, such as shop or alice@example.com (default: the id)")
	cmd.Flags().StringVar(&spec.ID, "id", "", "id of the token, which logs show (default: a random one)")
	cmd.Flags().StringVar(&spec.Description, "description", "", "what the token is for")
	DurationVar(cmd.Flags(), &spec.ExpiresIn, "expires-in", 0, "how long it is valid (default: until it is deleted)")
	if err := cmd.RegisterFlagCompletionFunc("policy", completePolicies(f)); err != nil {
		panic(err) // no such flag: a bug in this package
	}
	return cmd
}

func tokenList(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the tokens",
		Example: "  konsul acl token list",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "acl token list", func(c *client.Client) error {
				tokens, err := c.ACL().Tokens(cmd.Context())
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"tokens": list0(tokens)})
				}
				return printTokens(cmd.OutOrStdout(), tokens)
			})
		},
	}
}

func printTokens(out io.Writer, tokens []client.Token) error {
	if len(tokens) == 0 {
		return nil
	}
	rows := [][]string{{"ID", "NAME", "POLICIES", "EXPIRES IN", "CHANGED", "DESCRIPTION"}}
	for _, t := range tokens {
		expires := "-"
		if t.ExpiresIn > 0 {
			expires = t.ExpiresIn.Round(time.Second).String()
		}
		rows = append(rows, []string{
			t.ID, dash(readable([]byte(t.Name))), dash(strings.Join(t.Policies, ", ")), expires,
			timeAndAuthor(t.LastChange), prose(t.Description),
		})
	}
	return table(out, rows)
}

// timeAndAuthor returns the cell of the column CHANGED.
func timeAndAuthor(last client.LastChange) string {
	if last.Time.IsZero() {
		return "-"
	}
	return last.Time.UTC().Format(time.RFC3339) + " by " + dash(prose(last.Author))
}

func tokenGet(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:               "get ID",
		Short:             "Show a token, without its secret",
		Example:           "  konsul acl token get web-1",
		Args:              args(1, 1),
		ValidArgsFunction: completeTokens(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "acl token get "+readable([]byte(args[0])), func(c *client.Client) error {
				token, err := c.ACL().Token(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return f.printToken(cmd, token)
			})
		},
	}
}

func tokenUpdate(f *kvFlags) *cobra.Command {
	var policies []string
	var yes bool
	cmd := &cobra.Command{
		Use:               "update ID --policy POLICY",
		Short:             "Replace the policies of a token",
		Long:              "Replace the policies of a token. Its secret stays the same.",
		Example:           "  konsul acl token update web-1 --policy app --policy locks",
		Args:              args(1, 1),
		ValidArgsFunction: completeTokens(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(policies) == 0 {
				return usage(cmd, "--policy is required: name all policies that the token is to have")
			}
			id := args[0]
			what := "acl token update " + readable([]byte(id))
			if !yes {
				if err := f.confirmLockout(cmd, what, func(m *managers) { m.setPolicies(id, policies) }); err != nil {
					return err
				}
			}
			return f.run(cmd, what, func(c *client.Client) error {
				token, err := c.ACL().Token(cmd.Context(), id)
				if err != nil {
					return err
				}
				token, err = c.ACL().UpdateToken(cmd.Context(), id, token.Description, policies)
				if err != nil {
					return err
				}
				return f.printToken(cmd, token)
			})
		},
	}
	cmd.Flags().StringSliceVar(&policies, "policy", nil, "a policy of the token; may be repeated")
	cmd.Flags().BoolVar(&yes, "yes", false, yesHelp)
	return cmd
}

func (f *kvFlags) printToken(cmd *cobra.Command, token client.Token) error {
	if f.json {
		return printJSON(cmd.OutOrStdout(), token)
	}
	return printTokens(cmd.OutOrStdout(), []client.Token{token})
}

func tokenRotate(f *kvFlags) *cobra.Command {
	var out string
	var yes bool
	cmd := &cobra.Command{
		Use:   "rotate ID",
		Short: "Replace a leaked secret, and end the sessions of its name",
		Long: "Replace the secret of a token after a leak. The old secret becomes invalid\n" +
			"immediately. All sessions of the token's name end, and lose their locks. The\n" +
			"command asks for confirmation on a terminal.\n\n" +
			"To replace a secret without an interruption, move the clients to a second token\n" +
			"with the same name instead, and then delete the first.",
		Example:           "  konsul acl token rotate web-1 --out web-1.token",
		Args:              args(1, 1),
		ValidArgsFunction: completeTokens(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "acl token rotate " + readable([]byte(args[0]))
			if !yes {
				if err := f.confirmRotation(cmd, what, args[0]); err != nil {
					return err
				}
			}
			return f.run(cmd, what, func(c *client.Client) error {
				return f.issue(cmd, out, func() (client.Token, error) {
					return c.ACL().RotateToken(cmd.Context(), args[0])
				})
			})
		},
	}
	secretFlag(cmd, &out)
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// confirmRotation says whose sessions a rotation ends. It asks only on a terminal, so that a script
// that responds to a leak does not fail.
func (f *kvFlags) confirmRotation(cmd *cobra.Command, what, id string) error {
	var token client.Token
	err := f.run(cmd, what, func(c *client.Client) (err error) {
		token, err = c.ACL().Token(cmd.Context(), id)
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "This ends all sessions and locks of the name %s.\n", readable([]byte(token.Name)))
	if !interactive(cmd) {
		return nil
	}
	return Confirm(cmd, cmd.ErrOrStderr())
}

func tokenDelete(f *kvFlags) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete ID",
		Short: "Delete a token",
		Long: "Delete a token. Its requests are refused immediately, and its watches end.\n" +
			lastTokenHelp,
		Example:           "  konsul acl token delete web-1",
		Args:              args(1, 1),
		ValidArgsFunction: completeTokens(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "acl token delete " + readable([]byte(args[0]))
			if !yes {
				if err := f.confirmLockout(cmd, what, func(m *managers) { m.setPolicies(args[0], nil) }); err != nil {
					return err
				}
			}
			return f.run(cmd, what, func(c *client.Client) error {
				if err := c.ACL().DeleteToken(cmd.Context(), args[0]); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"id": args[0]}, args[0]+" is deleted")
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt, even if no other token may manage tokens")
	return cmd
}

// completeTokens completes the ids of tokens.
func completeTokens(f *kvFlags) cobra.CompletionFunc {
	return completeFirst(f, func(ctx context.Context, c *client.Client) (ids []string, _ error) {
		tokens, err := c.ACL().Tokens(ctx)
		for _, t := range tokens {
			ids = append(ids, cobra.CompletionWithDesc(t.ID, t.Description))
		}
		return ids, err
	})
}
