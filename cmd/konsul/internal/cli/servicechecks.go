package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

// checkOutputLen is how many characters of a check's output are shown. The output of an HTTP check
// can be a whole page.
const checkOutputLen = 200

// failingChecks returns the checks of instances that do not pass. If these do not explain why an
// instance is unhealthy, it adds the checks of the instance's node.
func failingChecks(
	cmd *cobra.Command, c *client.Client, instances []client.Instance, options []client.ReadOption,
) []client.Check {
	var checks []client.Check
	var nodes []string
	isCritical := func(check client.Check) bool { return check.Status == client.Critical }
	for _, instance := range instances {
		for _, check := range instance.Checks {
			check.Instance = instance.ID
			checks = append(checks, check)
		}
		if !instance.Healthy && !slices.ContainsFunc(instance.Checks, isCritical) {
			nodes = append(nodes, instance.Node)
		}
	}
	slices.Sort(nodes)
	for _, node := range slices.Compact(nodes) {
		ofNode, err := c.NodeChecks(cmd.Context(), node, options...)
		if err != nil { // a token may read a service, but not its nodes
			fmt.Fprintf(cmd.ErrOrStderr(), "konsul: warning: reading the checks of node %s: %s\n",
				readable([]byte(node)), Reason(err))
			break
		}
		isOfService := func(check client.Check) bool { return check.Service != "" }
		checks = append(checks, slices.DeleteFunc(ofNode, isOfService)...)
	}
	passes := func(check client.Check) bool { return check.Status == client.Passing }
	return slices.DeleteFunc(checks, passes)
}

// printChecks prints a paragraph with the status and the output of each check, if there are any.
func printChecks(out io.Writer, checks []client.Check) error {
	if len(checks) == 0 {
		return nil
	}
	text := []byte("\n")
	for _, check := range checks {
		owner := cmp.Or(check.Instance, "node "+check.Node)
		line := fmt.Sprintf("%s: check %s is %s: %s",
			owner, check.ID, check.Status, outputOf(check))
		text = fmt.Appendln(text, escapeControls(line))
	}
	_, err := out.Write(text)
	return err
}

// outputOf returns the beginning of a check's output as one line.
func outputOf(check client.Check) string {
	output := []rune(strings.Join(strings.Fields(check.Output), " "))
	switch {
	case len(output) == 0:
		return "no output"
	case len(output) > checkOutputLen:
		return string(output[:checkOutputLen]) + "..."
	}
	return string(output)
}
