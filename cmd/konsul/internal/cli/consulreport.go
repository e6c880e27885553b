package cli

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/consul/migrate"
)

// maxNames bounds the lists of which --json has the rest.
const maxNames = 10

// copyResult is the result of an import from Consul.
type copyResult struct {
	migrate.Report
	Undo string `json:"undo,omitempty"`
}

// print prints the report. Keys and services that cannot be read or copied are an error.
func (r copyResult) print(cmd *cobra.Command, f *kvFlags, dry bool) error {
	var err error
	if f.json {
		err = printJSON(cmd.OutOrStdout(), r)
	} else {
		_, err = io.WriteString(cmd.OutOrStdout(), describeCopy(r.Report, dry))
	}
	if !f.json && r.Undo != "" {
		heading := "undo for the keys"
		if r.Change == 0 {
			heading += ", which also reverts the writes of others since"
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", heading, r.Undo)
	}
	if err == nil && r.Filtered {
		err = errors.New("the copy is incomplete, because Consul omitted entries that the token may not read; " +
			"give a token that may read everything, or copy only some keys with --prefix")
	}
	if err == nil && r.Refused.Count > 0 {
		err = fmt.Errorf("%s cannot be copied; the report says which", plural(r.Refused.Count, "entry", "entries"))
	}
	return err
}

// undoOfCopy returns the command that reverts the writes of keys; "" = there are none. Each
// transaction is a change of its own, so several need a rollback.
func undoOfCopy(cmd *cobra.Command, r migrate.Report, prefix string) string {
	switch {
	case r.Keys+r.Deleted == 0 || r.Before == 0:
		return ""
	case r.Change > 0:
		return undoCommand(cmd, r.Change)
	}
	keys := "--all"
	if prefix != "" {
		keys = "--prefix " + wire.ShellQuote(prefix)
	}
	return fmt.Sprintf("konsul kv rollback %s --to %d%s", keys, r.Before, connectionFlags(cmd))
}

// describeCopy returns the report. It begins with what needs action, the most urgent first. The
// numbers follow, and then the lists that need no action.
func describeCopy(r migrate.Report, dry bool) string {
	var text strings.Builder
	if r.Filtered {
		text.WriteString("the copy is incomplete: Consul's token may not read everything\n")
	}
	describeNamed(&text, "cannot be copied", r.Refused)
	describeGone(&text, r)
	describeNamed(&text, "changed here and in Consul since the last import, "+
		"and left as they are here (--on-conflict overwrite takes Consul's values)", r.Kept)
	describeOverwritten(&text, r.Overwritten)
	describeNamed(&text, "to check in the ACLs", r.Differences)
	describeLeftBehind(&text, r.LeftBehind)
	describeNamed(&text, "not checked, so more may be left behind", r.Unknown)
	describeNamed(&text, "locked in Consul (locks are not copied)", r.Locked)
	describeCounts(&text, r, dry)
	describeNamed(&text, "in Consul and not copied, because they have a host agent here", r.Moved)
	if r.Ignored.Count > 0 {
		fmt.Fprintf(&text, "no action needed: %s no effect (see --json)\n",
			plural(r.Ignored.Count, "ACL rule has", "ACL rules have"))
	}
	return text.String()
}

func describeNamed(text *strings.Builder, heading string, list migrate.Named) {
	if list.Count == 0 {
		return
	}
	fmt.Fprintf(text, "%d %s:\n", list.Count, heading)
	for _, key := range list.Keys {
		line := "  " + readable([]byte(key.Key))
		if key.Reason != "" {
			line += ": " + key.Reason
		}
		text.WriteString(line + "\n")
	}
	if more := list.Count - uint64(len(list.Keys)); more > 0 {
		fmt.Fprintf(text, "  and %d more\n", more)
	}
}

// describeOverwritten names only a few keys, so that the lines after it stay on the screen.
func describeOverwritten(text *strings.Builder, list migrate.Named) {
	list.Keys = list.Keys[:min(len(list.Keys), maxNames)]
	describeNamed(text, "with another value here (Consul's value replaces it)", list)
}

func describeGone(text *strings.Builder, r migrate.Report) {
	var parts []string
	add := func(n uint64, one, many string) {
		if n > 0 {
			parts = append(parts, plural(n, one, many))
		}
	}
	add(r.Tokens.Gone, "valid token", "valid tokens")
	add(r.Policies.Gone, "policy", "policies")
	add(r.Gone, "key", "keys")
	add(r.Services.Gone, "service instance", "service instances")
	add(r.Nodes.Gone, "node", "nodes")
	if len(parts) > 0 {
		fmt.Fprintf(text, "deleted in Consul but still here (see --delete): %s\n", strings.Join(parts, ", "))
	}
}

func describeCounts(text *strings.Builder, r migrate.Report, dry bool) {
	would := map[bool]string{true: "would have "}[dry]
	fmt.Fprintf(text, "%scopied %s, %s unchanged",
		would, plural(r.Keys, "key", "keys"), plural(r.Unchanged, "is", "are"))
	if r.Deleted > 0 {
		fmt.Fprintf(text, ", %sdeleted %d", would, r.Deleted)
	}
	if r.Skipped > 0 {
		fmt.Fprintf(text, ", %s skipped", plural(r.Skipped, "that exists is", "that exist are"))
	}
	text.WriteByte('\n')
	catalogWords.describe(text, would, "service instance", "service instances", r.Services)
	catalogWords.describe(text, would, "node", "nodes", r.Nodes)
	aclWords.describe(text, would, "policy", "policies", r.Policies)
	aclWords.describe(text, would, "token", "tokens", r.Tokens)
}

// countWords are the words for the fields of migrate.Counts.
type countWords struct{ copied, deleted string }

var (
	catalogWords = countWords{"registered", "deregistered"}
	aclWords     = countWords{"copied", "deleted"}
)

func (w countWords) describe(text *strings.Builder, would, one, many string, n migrate.Counts) {
	if n == (migrate.Counts{}) {
		return
	}
	fmt.Fprintf(text, "%s%s %s, %s unchanged",
		would, w.copied, plural(n.Copied, one, many), plural(n.Unchanged, "is", "are"))
	if n.Deleted > 0 {
		fmt.Fprintf(text, ", %s%s %d", would, w.deleted, n.Deleted)
	}
	text.WriteByte('\n')
}

// describeLeftBehind writes one line for each kind, so that a thousand sidecars hide nothing else.
func describeLeftBehind(text *strings.Builder, all map[string]migrate.Named) {
	if len(all) > 0 {
		text.WriteString("left behind in Consul:\n")
	}
	for _, kind := range slices.Sorted(maps.Keys(all)) {
		list := all[kind]
		var names []string
		for _, key := range list.Keys[:min(len(list.Keys), maxNames)] {
			names = append(names, readable([]byte(key.Key)))
		}
		if list.Count > maxNames {
			names = append(names, fmt.Sprintf("and %d more (see --json)", list.Count-maxNames))
		}
		fmt.Fprintf(text, "  %s: %s\n", kind, strings.Join(names, ", "))
	}
}
