package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

func clusterCompact(f *kvFlags) *cobra.Command {
	var o client.CompactOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "compact [ID]",
		Short: "Free disk space on all members",
		Long: "Free disk space on one member, or on all members in turn, while they keep\n" +
			"serving. Old values stay in the history unless you pass --drop-history.\n\n" +
			"Dropping the history needs a leader, and applies to all members even if you name\n" +
			"one. Earlier changes cannot be undone afterwards. Even with --prefix, earlier\n" +
			"restores cannot be taken back either. To remove a leaked value, first\n" +
			"overwrite or delete its key, and then drop only the history of its --prefix.\n" +
			"That needs write on all keys with the prefix. The command says how many changes\n" +
			"it has removed, and 'kv log' shows the drop.\n\n" +
			"If a member fails, the command continues with the others and exits with 1.\n" + memberHelp,
		Example: "  konsul cluster compact\n  konsul cluster compact --drop-history\n" +
			"  konsul cluster compact --drop-history --prefix shop/db/",
		Args:              args(0, 1),
		ValidArgsFunction: completeNodes(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			// An unset variable in a script must not drop the history of all keys.
			if cmd.Flags().Changed("prefix") && o.Prefix == "" {
				return usage(cmd, "--prefix is empty: omit it to drop the whole history")
			}
			if o.Prefix != "" && !o.DropHistory {
				return usage(cmd, "--prefix needs --drop-history")
			}
			return f.stream(cmd, "cluster compact", func(c *client.Client) error {
				status, err := c.Cluster().Status(cmd.Context())
				if err != nil {
					return err
				}
				status.Peers = slices.DeleteFunc(status.Peers, func(p client.Peer) bool {
					return len(args) == 1 && p.ID != args[0]
				})
				if len(status.Peers) == 0 {
					return fmt.Errorf("member %w; see `konsul cluster status`", client.ErrNotFound)
				}
				if o.DropHistory && !yes {
					if err := confirmDrop(cmd, status.ClusterID, o.Prefix); err != nil {
						return err
					}
				}
				return f.compactMembers(cmd, c, status, o)
			})
		},
	}
	cmd.Flags().BoolVar(&o.DropHistory, "drop-history", false,
		"also drop the history, the Raft log and old snapshots on all members")
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "drop only the history of the keys with this prefix")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

func confirmDrop(cmd *cobra.Command, clusterID, prefix string) error {
	what := "the history"
	if prefix != "" {
		what += fmt.Sprintf(" of the keys with the prefix %q", prefix)
	}
	if interactive(cmd) {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"This drops %s on all members of cluster %s. Earlier changes cannot be undone afterwards.\n"+
				"It also removes all data that restores have replaced.\n",
			what, clusterID)
	}
	return Confirm(cmd, cmd.ErrOrStderr())
}

// compactMembers prints a line for each member. A member that fails does not stop the others.
func (f *kvFlags) compactMembers(cmd *cobra.Command, c *client.Client, s client.Status, o client.CompactOptions) error {
	var failures []string
	dropping := o.DropHistory
	advice := "repeat the command with the id of such a member, and with its address in --http-addr if that differs"
	for _, p := range s.Peers {
		var result client.CompactResult
		node, err := f.findMember(cmd.Context(), c, s.ClusterID, p)
		if err == nil {
			stop := showWait(cmd, "compacting "+p.ID)
			result, err = node.Admin().Compact(cmd.Context(), o)
			stop()
		}
		refused := errors.Is(err, client.ErrBadRequest) || errors.Is(err, client.ErrForbidden)
		if o.DropHistory && refused && len(failures) == 0 { // the other members would refuse it too
			return err
		}
		if err != nil {
			failures = append(failures, p.ID+": "+Reason(err))
			continue
		}
		if o.DropHistory { // one drop applies to all members, and another would take newer changes
			o = client.CompactOptions{}
			advice = "the history is dropped, " +
				"and such a member removes its copy by itself when it has caught up and has the space"
		}
		if dropping && result.SnapshotPostponed { // the old values may be a leaked secret
			failures = append(failures, p.ID+": the old values are still on its disk")
		}
		doc := map[string]any{"node_id": p.ID, "before_bytes": result.Before.Total()}
		after := "the compaction continues in the background"
		if result.After != nil {
			doc["after_bytes"], after = result.After.Total(), size(result.After.Total())+" after"
		}
		if result.Hint != "" {
			doc["hint"], after = result.Hint, after+"; "+result.Hint
		}
		text := fmt.Sprintf("%s: %s before, %s", p.ID, size(result.Before.Total()), after)
		if result.Dropped != nil {
			doc["dropped"] = result.Dropped
			text = result.Dropped.Message + "\n" + text
		}
		if err := f.done(cmd, doc, text); err != nil {
			return err
		}
	}
	if len(failures) > 0 {
		return fmt.Errorf("%s; %s", strings.Join(failures, "; "), advice)
	}
	return nil
}
