package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// commandGroups are the sections of `konsul --help` and of docs/cli.md.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Keys", []string{"kv", "txn"}},
	{"Services, sessions and locks", []string{"service", "session", "lock"}},
	{"Nodes and clusters", []string{"agent", "health", "cluster", "host-agent", "host"}},
	{"Backup and migration", []string{"backup", "export", "import"}},
	{"Security", []string{"acl", "keygen", "tls"}},
	{otherCommands, []string{"bench", "debug", "version", "completion"}},
}

const otherCommands = "Other commands"

// groupCommands sorts the commands of root into commandGroups.
func groupCommands(root *cobra.Command) {
	for _, group := range commandGroups {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title + ":"})
		for _, cmd := range root.Commands() {
			if slices.Contains(group.commands, cmd.Name()) {
				cmd.GroupID = group.title
			}
		}
	}
	root.SetHelpCommandGroupID(otherCommands)
}
