package cli

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"reflect"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/internal/yamldoc"
)

const oldRulesHelp = "Policies have no history, so the command prints the old rules to standard error,\n" +
	"or the old policy as the field `previous` with --json."

func policyCommand(f *kvFlags) *cobra.Command {
	return group("policy", "Set, show and delete policies",
		"Set, show and delete policies: named sets of rules, which tokens have.",
		policySet(f), policyGet(f), policyList(f), policyDelete(f))
}

func policySet(f *kvFlags) *cobra.Command {
	var description string
	var yes bool
	cmd := &cobra.Command{
		Use:   "set NAME FILE|-",
		Short: "Create or replace a policy",
		Long: "Create or replace a policy. Its tokens get the new rules immediately. FILE has\n" +
			"the rules in YAML or JSON:\n\n" +
			"  keys: {app/: write, app/secret/: deny, shared/: read}\n" +
			"  services: {web: write, \"prefix:api-\": read}\n" +
			"  sessions: write\n\n" +
			"The levels are deny, list, read and write. A name that ends in a slash is a\n" +
			"prefix. The most specific rule decides, and anything without a rule is denied.\n" +
			"See " + repository.URL + "docs/tokens.md#policies.\n\n" +
			"The command also translates Consul's rules, and warns if a rule allows less\n" +
			"than in Consul.\n\n" + oldRulesHelp,
		Example: "  konsul acl policy set app app.yaml\n" +
			"  echo 'keys: {app/: read}' | konsul acl policy set app-reader -",
		Args: args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			rules, err := readRules(cmd, args[1])
			if err != nil {
				return &ExitError{
					Code: exitUsage,
					Err:  fmt.Errorf("acl policy set %s: %w", readable([]byte(args[0])), err),
				}
			}
			what := "acl policy set " + readable([]byte(args[0]))
			if !yes && rules.ACL != client.LevelWrite {
				if err := f.confirmLockout(cmd, what, func(m *managers) { m.levels[args[0]] = rules.ACL }); err != nil {
					return err
				}
			}
			return f.run(cmd, what, func(c *client.Client) error {
				return f.setPolicy(cmd, c, args[0], description, rules)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, yesHelp)
	cmd.Flags().StringVar(&description, "description", "", "what the policy is for")
	return cmd
}

func (f *kvFlags) setPolicy(cmd *cobra.Command, c *client.Client, name, description string, rules client.Rules) error {
	old, err := c.ACL().Policy(cmd.Context(), name)
	if err != nil && !client.IsNotFound(err) {
		return err
	}
	existed := err == nil
	var result struct {
		client.Policy
		Previous *client.Policy `json:"previous,omitempty"`
	}
	result.Policy, err = c.ACL().SetPolicy(cmd.Context(), name, description, rules)
	if existed && (old.Description != description || !reflect.DeepEqual(old.Rules, rules)) {
		result.Previous = &old
		f.printOldRules(cmd, old, err)
	}
	if err != nil {
		return err
	}
	return f.done(cmd, result, name+" is set")
}

// printOldRules prints a replaced or deleted policy in the form that `policy set` reads. err is the
// result of the write. After an unknown outcome the rules may be gone too, and no JSON has them.
func (f *kvFlags) printOldRules(cmd *cobra.Command, old client.Policy, err error) {
	if (err != nil || f.json) && !client.IsUnknownOutcome(err) {
		return
	}
	out := cmd.ErrOrStderr()
	fmt.Fprintf(out, "# the old rules of %s\n", old.Name)
	if old.Description != "" {
		fmt.Fprintf(out, "# description: %q\n", old.Description)
	}
	_ = writeRules(out, old.Rules) // the exit status must be that of the write
}

// readRules reads Consul's rules, or Konsul's in YAML, which is a superset of JSON. An unknown
// field is an error.
func readRules(cmd *cobra.Command, path string) (client.Rules, error) {
	var rules client.Rules
	text, err := readInput(cmd, path, textfile.Document)
	if isTooLarge(err) {
		return rules, fmt.Errorf("%w: divide the rules among several policies", err)
	}
	if err != nil {
		return rules, err
	}
	if isConsulRules(string(text)) {
		return translateRules(cmd, path, string(text))
	}
	form := fmt.Sprintf("%s take {NAME: LEVEL}; %s take a level",
		strings.Join(namedResources, ", "), strings.Join(plainResources, ", "))
	err = decodeRules(path, text, &rules, form)
	return rules, err
}

// decodeRules reads YAML into the JSON fields of rules. form describes them for an error.
func decodeRules(path string, text []byte, rules any, form string) error {
	tree, err := yamldoc.ParseMap(text)
	if err != nil {
		return fmt.Errorf("reading the rules as YAML or JSON: %w", err)
	}
	if len(tree) == 0 {
		return fmt.Errorf("there are no rules in %s", path)
	}
	encoded, err := json.Marshal(tree, json.Deterministic(true))
	if err == nil {
		// Unlike encoding/json, this package does not let "acl" overwrite "ACL".
		err = json.Unmarshal(encoded, rules, json.RejectUnknownMembers(true))
	}
	if err != nil {
		return fmt.Errorf("rules are invalid: %s: %s", jsonProblem(err), form)
	}
	return nil
}

func policyGet(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "get NAME",
		Short: "Print the rules of a policy",
		Long: "Print the rules of a policy, as `konsul acl policy set` reads them. " +
			"With --json also its description, author and time.",
		Example:           "  konsul acl policy get app > app.yaml",
		Args:              args(1, 1),
		ValidArgsFunction: completePolicies(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "acl policy get "+readable([]byte(args[0])), func(c *client.Client) error {
				policy, err := c.ACL().Policy(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), policy)
				}
				return writeRules(cmd.OutOrStdout(), policy.Rules)
			})
		},
	}
}

// printRules prints a policy with its name as a comment.
func printRules(out io.Writer, name string, rules client.Rules) error {
	if _, err := fmt.Fprintf(out, "\n# %s\n", name); err != nil {
		return err
	}
	return writeRules(out, rules)
}

// writeRules writes rules in YAML, with the names of the JSON fields.
func writeRules(out io.Writer, rules any) error {
	encoded, err := json.Marshal(rules, json.Deterministic(true))
	if err != nil {
		return err
	}
	var tree yaml.Node
	if err := yaml.Unmarshal(encoded, &tree); err != nil {
		return err
	}
	plain(&tree)
	text, err := yaml.Marshal(&tree)
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	return err
}

// plain removes the style of JSON from a YAML document, and keeps the order of its fields.
func plain(n *yaml.Node) {
	n.Style = 0
	for _, inner := range n.Content {
		plain(inner)
	}
}

func policyList(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the policies",
		Example: "  konsul acl policy list",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "acl policy list", func(c *client.Client) error {
				policies, err := c.ACL().Policies(cmd.Context())
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"policies": list0(policies)})
				}
				rows := [][]string{{"NAME", "BUILT IN", "CHANGED", "DESCRIPTION"}}
				for _, p := range policies {
					rows = append(rows, []string{
						p.Name, yesNo(p.BuiltIn), timeAndAuthor(p.LastChange), prose(p.Description),
					})
				}
				return table(cmd.OutOrStdout(), rows)
			})
		},
	}
}

func policyDelete(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:               "delete NAME",
		Short:             "Delete a policy that no token has",
		Long:              "Delete a policy that no token has.\n\n" + oldRulesHelp,
		Example:           "  konsul acl policy delete app",
		Args:              args(1, 1),
		ValidArgsFunction: completePolicies(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "acl policy delete "+readable([]byte(args[0])), func(c *client.Client) error {
				old, err := c.ACL().Policy(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				err = c.ACL().DeletePolicy(cmd.Context(), args[0])
				f.printOldRules(cmd, old, err)
				if err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"name": args[0], "previous": old}, args[0]+" is deleted")
			})
		},
	}
}

// completePolicies completes the names of policies.
func completePolicies(f *kvFlags) cobra.CompletionFunc {
	return completeFirst(f, func(ctx context.Context, c *client.Client) (names []string, _ error) {
		policies, err := c.ACL().Policies(ctx)
		for _, p := range policies {
			names = append(names, cobra.CompletionWithDesc(p.Name, p.Description))
		}
		return names, err
	})
}
