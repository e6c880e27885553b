package cli

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/internal/textfile"
)

const (
	lastTokenHelp = "If no other token has its name, the sessions of that name end, too."
	yesHelp       = "skip the confirmation prompt, even if no token may manage tokens afterwards"
)

func aclLogin(f *kvFlags) *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "login --login-rule RULE --jwt-file FILE",
		Short: "Exchange a JWT for a token",
		Long: "Exchange a JWT for an expiring token, and print its secret or save it with\n" +
			"--out. This is for other programs: with the same two flags, each client command\n" +
			"logs in and renews its token by itself.",
		Example: "  konsul acl login --login-rule ci --jwt-file job.jwt --out job.token",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			rule, file, err := clientenv.Login(f.tokenFlags)
			if err != nil || rule == "" {
				return usage(cmd, "--login-rule and --jwt-file are required")
			}
			jwt, err := clientenv.ReadSecret(file)
			if err != nil {
				return usage(cmd, "%w", err)
			}
			f.noToken = true // KONSUL_TOKEN_FILE may name the file that is to be written
			return f.run(cmd, "acl login", func(c *client.Client) error {
				err := f.issue(cmd, out, func() (client.Token, error) {
					return c.ACL().Login(cmd.Context(), rule, jwt)
				})
				if errors.Is(err, client.ErrUnauthenticated) {
					return errors.Join(err, apicall.ErrLogin) // selects the advice
				}
				return err
			})
		},
	}
	secretFlag(cmd, &out)
	return cmd
}

func aclLogout(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "logout",
		Short:   "Revoke your own token from a login",
		Long:    "Revoke your own token from a login. For other tokens, use `acl token delete`.\n" + lastTokenHelp,
		Example: "  konsul acl logout --token-file job.token",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			const what = "acl logout"
			return f.run(cmd, what, func(c *client.Client) error {
				if f.token.LoginRule != "" {
					return usage(cmd, "%s: name the token with --token-file; a login would only make another", what)
				}
				own, err := c.ACL().Self(cmd.Context())
				if err != nil {
					return err
				}
				if err := c.ACL().Logout(cmd.Context()); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"id": own.Token.ID}, own.Token.ID+" is revoked")
			})
		},
	}
}

func loginRuleCommand(f *kvFlags) *cobra.Command {
	return group("login-rule", "Set, show and delete login rules",
		"Set, show and delete login rules, which say which JWTs get tokens.",
		loginRuleSet(f), loginRuleGet(f), loginRuleList(f), loginRuleDelete(f))
}

func loginRuleSet(f *kvFlags) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "set NAME FILE|-",
		Short: "Create or replace a login rule",
		Long: "Create or replace a login rule. A change revokes the rule's tokens, and ends\n" +
			"their sessions and locks. FILE has the rule in YAML or JSON:\n\n" +
			"  issuer: https://token.actions.githubusercontent.com\n" +
			"  audience: konsul.example.com\n" +
			"  claims: {repository_id: '123456789', ref: refs/heads/main, event_name: push}\n" +
			"  policies: [shop-config]\n\n" +
			"The optional fields are name_claim (default: sub), lifetime (default: 1h), ca,\n" +
			"keys (default: by discovery), and denied_names.\n\n" +
			"To shut out one name, add it to the list denied_names as RULE/VALUE. If nothing\n" +
			"else changes, all other names keep their tokens and locks.",
		Example: "  konsul acl login-rule set ci ci.yaml",
		Args:    args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "acl login-rule set " + readable([]byte(args[0]))
			rule, err := readLoginRule(cmd, args[1])
			if err != nil {
				return usage(cmd, "%s: %w", what, err)
			}
			if !yes {
				change := func(m *managers) { m.setLoginRule(args[0], rule.Policies) }
				if err := f.confirmLockout(cmd, what, change); err != nil {
					return err
				}
			}
			return f.run(cmd, what, func(c *client.Client) error {
				before, err := c.ACL().LoginRule(cmd.Context(), args[0])
				if err != nil && !client.IsNotFound(err) {
					return err
				}
				after, err := c.ACL().SetLoginRule(cmd.Context(), args[0], rule)
				if err != nil {
					return err
				}
				return f.done(cmd, after, describeRuleChange(before, after))
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, yesHelp)
	return cmd
}

// describeRuleChange says which names lose or regain access. before is zero for a new rule.
func describeRuleChange(before, after client.NamedLoginRule) string {
	if before.ModifyIndex == 0 || before.ModifyIndex == after.ModifyIndex {
		return after.Name + " is set"
	}
	lines := []string{after.Name + " is changed"}
	for _, name := range after.DeniedNames {
		if !slices.Contains(before.DeniedNames, name) {
			lines = append(lines, readable([]byte(name))+" is denied, and any tokens of that name are revoked")
		}
	}
	for _, name := range before.DeniedNames {
		if !slices.Contains(after.DeniedNames, name) {
			lines = append(lines, readable([]byte(name))+" is no longer denied")
		}
	}
	before.DeniedNames = after.DeniedNames // compare the other fields
	if !reflect.DeepEqual(before.LoginRule, after.LoginRule) {
		lines[0] += ", and its tokens are revoked"
	}
	return strings.Join(lines, "\n")
}

func readLoginRule(cmd *cobra.Command, path string) (rule client.LoginRule, err error) {
	text, err := readInput(cmd, path, textfile.Document)
	if err != nil {
		return rule, err
	}
	err = decodeRules(path, text, &rule,
		`claims takes {NAME: "VALUE"}, policies and denied_names a list, and the other fields a string`)
	return rule, err
}

func loginRuleGet(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "get NAME",
		Short:   "Print a login rule, as set reads it",
		Example: "  konsul acl login-rule get ci > ci.yaml",
		Args:    args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "acl login-rule get "+readable([]byte(args[0])), func(c *client.Client) error {
				rule, err := c.ACL().LoginRule(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), rule)
				}
				return writeRules(cmd.OutOrStdout(), rule.LoginRule)
			})
		},
	}
}

func loginRuleList(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the login rules",
		Example: "  konsul acl login-rule list",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "acl login-rule list", func(c *client.Client) error {
				rules, err := c.ACL().LoginRules(cmd.Context())
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"rules": list0(rules)})
				}
				rows := [][]string{{"NAME", "ISSUER", "POLICIES", "LIFETIME", "CHANGED"}}
				for _, r := range rules {
					rows = append(rows, []string{
						r.Name, readable([]byte(r.Issuer)), strings.Join(r.Policies, ", "),
						time.Duration(r.Lifetime).String(), timeAndAuthor(r.LastChange),
					})
				}
				return table(cmd.OutOrStdout(), rows)
			})
		},
	}
}

func loginRuleDelete(f *kvFlags) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a login rule and revoke its tokens",
		Long: "Delete a login rule. This revokes its tokens, and ends their sessions and locks.\n" +
			"The command asks for confirmation on a terminal.",
		Example: "  konsul acl login-rule delete ci",
		Args:    args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "acl login-rule delete " + readable([]byte(args[0]))
			if !yes && interactive(cmd) {
				fmt.Fprintf(cmd.ErrOrStderr(),
					"This revokes all tokens of the rule %s, and ends their sessions and locks.\n",
					readable([]byte(args[0])))
				if err := Confirm(cmd, cmd.ErrOrStderr()); err != nil {
					return err
				}
			}
			if !yes {
				if err := f.confirmLockout(cmd, what, func(m *managers) { m.setLoginRule(args[0], nil) }); err != nil {
					return err
				}
			}
			return f.run(cmd, what, func(c *client.Client) error {
				if err := c.ACL().DeleteLoginRule(cmd.Context(), args[0]); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"name": args[0]}, args[0]+" is deleted, and its tokens are revoked")
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, yesHelp)
	return cmd
}
