package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/consul/migrate"
)

// maxWarnings bounds the warnings that are printed for a policy.
const maxWarnings = 100

// isConsulRules reports whether rules are meant to be in Consul's language.
func isConsulRules(text string) bool { return aclrules.Recognize(text) }

// translateRules reads rules in Consul's language, and prints the warnings of their translation.
func translateRules(cmd *cobra.Command, path, text string) (client.Rules, error) {
	if path == "-" {
		path = "standard input"
	}
	policy, err := aclrules.Translate(path, text)
	if err := cmp.Or(err, policy.Mistake); err != nil {
		return client.Rules{}, err
	}
	for i, warning := range policy.Warnings {
		if i == maxWarnings {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: and %d more\n", len(policy.Warnings)-i)
			break
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s\n", warning)
	}
	return migrate.ClientRules(policy.Rules), nil
}
