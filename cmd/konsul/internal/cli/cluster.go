package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
)

func clusterCommand() *cobra.Command {
	f := &kvFlags{}
	cmd := group("cluster", "Show and change the cluster's nodes",
		"Show and change the cluster's nodes.",
		clusterStatus(f), clusterLeader(f), clusterPeers(f), clusterJoin(f), clusterLeave(f),
		clusterTransfer(f), clusterSnapshot(f), clusterCompact(f), clusterLogLevel(f))
	f.register(cmd, adminTimeout)
	cmd.PersistentFlags().BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

func clusterStatus(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show how a node sees the cluster",
		Long: "Show the leader, the members and the failure tolerance as one node sees them.\n" +
			"The output names problems such as unreachable members, full disks and clocks\n" +
			"that differ by more than 3 s.\n\n" +
			"HISTORY is how far back a member can read and undo all changes. If it has the\n" +
			"changes of rarely written keys for longer, that reach follows as quiet. It is\n" +
			"marked as shortened if such changes were lost before the end of the retention,\n" +
			"and as fetching while the member copies older changes from the others.\n\n" +
			"Without a majority, the command names the node to recover from (`recover_from`\n" +
			"with --json). List all nodes in --http-addr for that.\n\n" +
			"With scheduled backups, it shows the recovery point. The exit status is 1 if\n" +
			"the backups fail or are late, or if no node saves them.",
		Example: "  konsul cluster status\n  konsul cluster status --http-addr 127.0.0.1:8502",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "cluster status", func(c *client.Client) error {
				status, err := c.Cluster().Status(cmd.Context())
				if err != nil {
					return err
				}
				var left survivors
				if status.LeaderID == "" {
					left = compareLogs(survey(cmd.Context(), c, status))
				}
				if f.json {
					err := printJSON(cmd.OutOrStdout(), struct {
						client.Status
						RecoverFrom string `json:"recover_from,omitempty"`
					}{status, left.recoverFrom()})
					return errors.Join(err, backupFailure(status))
				}
				var why string
				if err := c.Admin().Ready(cmd.Context()); errors.Is(err, client.ErrNotReady) {
					why = Reason(err)
				}
				out := cmd.OutOrStdout()
				err = printStatus(out, status, leaderCell(status, left), why)
				return errors.Join(err, left.print(out), backupFailure(status))
			})
		},
	}
}

// backupFailure returns an error while the scheduled backups do not work.
func backupFailure(s client.Status) error {
	if s.Backup == nil || s.Backup.Error == "" {
		return nil
	}
	return errors.New(readable([]byte(s.Backup.Error)))
}

// backupRows describes the scheduled backups.
func backupRows(b *client.BackupStatus) [][]string {
	state := "saved by " + b.Node
	if b.Error != "" {
		state = "failing"
	}
	if b.Timeline != "" {
		state += ", in timeline " + b.Timeline
	}
	point := "unknown"
	if !b.RecoveryPoint.IsZero() {
		point = fmt.Sprintf("%s (%v ago)",
			b.RecoveryPoint.UTC().Format(backup.TimeLayout), time.Since(b.RecoveryPoint).Round(time.Second))
	}
	return [][]string{{"backups", state}, {"recovery point", point}}
}

// stateRemoved is the state of a removed node.
const stateRemoved = "removed"

// leaderCell describes the leader. A status is the view of one node, so the cluster may have a
// leader that the status lacks: the node may have just started, or may be cut off.
func leaderCell(s client.Status, left survivors) string {
	switch {
	case s.LeaderID != "":
		return memberLabel(s, s.LeaderID) + " (" + s.LeaderAddr + ")"
	case left.led != "":
		return "unknown to this node"
	}
	return "none"
}

// printStatus prints s. why is the reason if the node does not serve requests.
func printStatus(out io.Writer, s client.Status, leader, why string) error {
	rows := [][]string{
		{"cluster", s.ClusterID},
		{"node", memberLabel(s, s.NodeID) + " (" + s.State + ")"},
		{"leader", leader},
		{"term", number(s.Term)},
		{"commit index", number(s.CommitIndex)},
		{"applied index", number(s.AppliedIndex)},
		{"last log", fmt.Sprintf("term %d, index %d", s.LastLogTerm, s.LastLogIndex)},
		{"log format", logFormat(s)},
	}
	if s.Backup != nil {
		rows = append(rows, backupRows(s.Backup)...)
	}
	err := table(out, rows)
	switch {
	case err != nil:
	case s.State == stateRemoved:
		_, err = fmt.Fprintln(out,
			"\nremoved from its cluster: to let it join again, stop it, rename its data directory and start it")
	case why != "":
		_, err = fmt.Fprintln(out, "\nnot ready: "+why)
	case !s.HasState && s.LeaderID == "":
		_, err = fmt.Fprintln(out, "\nnot in a cluster yet: "+joinHint(s))
	}
	if err != nil || len(s.Peers) == 0 || s.State == stateRemoved { // a removed node has an outdated list
		return err
	}
	fmt.Fprintln(out)
	if err := printPeers(out, s.Peers); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nfailure tolerance: %d (how many more voters may fail)\n", s.FailureTolerance)
	return printTroubles(out, s)
}

// clockTolerance is the smallest clock skew that causes a warning. Konsul does not depend on
// clocks, but the times in logs and the names of backups do.
const clockTolerance = 3 * time.Second

// printTroubles prints the problems of members.
func printTroubles(out io.Writer, s client.Status) error {
	var found []string
	for _, p := range s.Peers {
		label := memberLabel(s, p.ID)
		if p.Diverged {
			found = append(found, label+": its data has diverged from the majority's, and it serves no requests; "+
				"stop it and run `konsul cluster reset --data-dir DIR --http-addr OTHER-NODES`")
		}
		if p.Voter && p.Unreachable && s.LeaderID != "" {
			found = append(found, fmt.Sprintf("%s: unreachable; "+
				"start it, or, if its data is lost, remove it with `konsul cluster leave %s`",
				label, wire.ShellOperand(p.ID)))
		}
		if p.Stalled {
			found = append(found, label+": its disk hangs or fails; check that disk, and use the other nodes")
		} else if p.Healthy && p.Behind {
			found = append(found,
				label+": far behind the leader; wait until it has caught up, or check its network and disk")
		}
		if p.DiskFull {
			found = append(found, label+": the disk is full or cannot be written; "+
				"the node accepts no new data, and its /health names the cause")
		} else if p.DiskLow() {
			found = append(found, fmt.Sprintf("%s: the disk has %s free, and should have %s for the next snapshot; "+
				"enlarge it, or delete keys and run `konsul cluster compact`",
				label, size(p.DiskFreeBytes), size(p.DiskWantedBytes)))
		}
		offset := (time.Duration(p.ClockOffsetMS) * time.Millisecond).Round(time.Second)
		if offset.Abs() > clockTolerance {
			direction := "ahead of"
			if offset < 0 {
				direction = "behind"
			}
			found = append(found, fmt.Sprintf("%s: the clock is %v %s that of %s; synchronise the clocks (NTP)",
				label, offset.Abs(), direction, memberLabel(s, s.NodeID)))
		}
	}
	if len(found) == 0 {
		return nil
	}
	_, err := fmt.Fprintln(out, "\n"+strings.Join(found, "\n"))
	return err
}

// logFormat returns the log's format, and the one to which an upgrade of all members would raise
// it.
func logFormat(s client.Status) string {
	if s.Format < s.NewestFormat {
		return fmt.Sprintf("%d (%d when every member reads it)", s.Format, s.NewestFormat)
	}
	return fmt.Sprint(s.Format)
}

// joinHint describes what a node without a cluster waits for.
func joinHint(s client.Status) string {
	if s.BootstrapExpect > 1 {
		return fmt.Sprintf("it waits until it has found %d new nodes at the addresses in raft.join", s.BootstrapExpect)
	}
	return fmt.Sprintf("it joins when a node in raft.join accepts it, "+
		"or with `konsul cluster join ADDR --http-addr %s`", wire.ShellQuote(s.APIAddress))
}

func clusterLeader(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "leader",
		Short: "Print the id of the leader",
		Long: "Print the id of the leader as the node knows it. With --json, also print its\n" +
			"addresses. The command waits for an election, and exits with 1 if none succeeds.",
		Example: "  konsul cluster leader",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "cluster leader", func(c *client.Client) error {
				leader, err := c.Cluster().Leader(cmd.Context())
				if err != nil {
					return err
				}
				return f.done(cmd, leader, leader.ID)
			})
		},
	}
}

func clusterPeers(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "peers",
		Short:   "List the cluster's nodes",
		Example: "  konsul cluster peers\n  konsul cluster peers --json",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "cluster peers", func(c *client.Client) error {
				peers, err := c.Cluster().Peers(cmd.Context())
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"peers": peers})
				}
				return printPeers(cmd.OutOrStdout(), peers)
			})
		},
	}
}

// hasOwnName reports whether a member has a name that differs from its id.
func hasOwnName(p client.Peer) bool { return p.Name != "" && p.Name != p.ID }

// memberLabel returns the name of a member, and its id if that differs.
func memberLabel(s client.Status, id string) string {
	for _, p := range s.Peers {
		if p.ID == id && hasOwnName(p) {
			return readable([]byte(p.Name)) + ", id " + id
		}
	}
	return id
}

func printPeers(out io.Writer, peers []client.Peer) error {
	rows := [][]string{{
		"NODE", "RAFT ADDRESS", "API ADDRESS", "ROLE", "HEALTHY", "APPLIED", "HISTORY", "LAST CONTACT",
		"VERSION", "FORMAT",
	}}
	withIDs := slices.ContainsFunc(peers, hasOwnName)
	if withIDs {
		rows[0] = append(rows[0], "ID")
	}
	for _, p := range peers {
		contact := fmt.Sprintf("%d ms", p.LastContactMS)
		if p.Leader || p.LastContactMS < 0 {
			contact = "-"
		}
		applied := number(p.AppliedIndex)
		version := cmp.Or(p.Version, "-")
		format := fmt.Sprint(p.Format)
		if p.Unreachable {
			applied = "-"
		}
		if p.Format == 0 {
			format = "-"
		}
		name := readable([]byte(cmp.Or(p.Name, p.ID)))
		row := []string{
			name, p.Address, p.APIAddress, role(p), healthy(p), applied, historyReach(p), contact, version, format,
		}
		if withIDs {
			row = append(row, p.ID)
		}
		rows = append(rows, row)
	}
	return table(out, rows)
}

// healthy returns a member's cell in the column HEALTHY.
func healthy(p client.Peer) string {
	if p.Stalled {
		return "disk hangs"
	}
	if p.Healthy && p.Behind {
		return "behind"
	}
	return yesNo(p.Healthy)
}

// historyReach returns a member's cell in the column HISTORY.
func historyReach(p client.Peer) string {
	if p.Unreachable {
		return "-"
	}
	cell := roundedAge(p.HistorySeconds)
	if quiet := roundedAge(max(p.HistoryQuietSeconds, p.HistorySeconds)); quiet != cell {
		cell += ", quiet " + quiet
	}
	if p.HistoryShortened {
		cell += " (shortened)"
	}
	if p.HistoryFetching {
		cell += " (fetching)"
	}
	return cell
}

// roundedAge rounds down, so that a member can read the state of that age.
func roundedAge(seconds int64) string {
	const day = 24 * time.Hour
	switch age := time.Duration(seconds) * time.Second; {
	case age >= 2*day:
		return fmt.Sprintf("%dd", age/day)
	case age >= 2*time.Hour:
		return fmt.Sprintf("%dh", age/time.Hour)
	case age >= 2*time.Minute:
		return fmt.Sprintf("%dm", age/time.Minute)
	}
	return fmt.Sprintf("%ds", seconds)
}

func role(p client.Peer) string {
	switch {
	case p.Leader:
		return "leader"
	case p.Voter:
		return "voter"
	}
	return "non-voter"
}

func clusterJoin(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "join ADDR",
		Short: "Make a node join the cluster at ADDR",
		Long: "Make the node at --http-addr join a cluster. ADDR is the API address of a\n" +
			"member. The new node must have no data. If the nodes use your own\n" +
			"certificates, the command needs `cluster: write` to admit the node.",
		Example: "  konsul cluster join 10.0.0.1:8500 --http-addr 10.0.0.4:8500",
		Args:    args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "cluster join "+args[0], func(c *client.Client) error {
				if n := len(c.Cluster().Nodes(cmd.Context())); n > len(c.Addresses()) {
					return usage(cmd, "which of the nodes at the %d addresses is to join? "+
						"Give its own name or IP address in --http-addr", n)
				}
				if status, ok := memberAlready(cmd.Context(), c, args[0]); ok {
					result := map[string]any{
						"cluster_id": status.ClusterID,
						"node_id":    status.NodeID,
						"leader_id":  status.LeaderID,
					}
					text := fmt.Sprintf("%s is a member of the cluster %s already", status.NodeID, status.ClusterID)
					return f.done(cmd, result, text)
				}
				joined, err := join(cmd.Context(), c, args[0])
				if err != nil {
					return err
				}
				return f.done(cmd, joined, fmt.Sprintf("%s has joined the cluster %s", joined.NodeID, joined.ClusterID))
			})
		},
	}
}

// join makes the node at --http-addr join through addr. If the cluster has to admit the node first,
// join requests that with the operator's token.
func join(ctx context.Context, c *client.Client, addr string) (client.JoinResult, error) {
	joined, err := c.Cluster().JoinTo(ctx, addr)
	if e := (*client.Error)(nil); !errors.As(err, &e) || e.Code != "not_admitted" {
		return joined, err
	}
	own, err := c.Cluster().Status(ctx)
	if err != nil {
		return joined, err
	}
	there, err := c.Cluster().Node(addr)
	if err != nil {
		return joined, err
	}
	if _, err := there.Cluster().Join(ctx, client.JoinRequest{NodeID: own.NodeID, Address: own.Address}); err != nil {
		return joined, fmt.Errorf("admitting node %s: %w", own.NodeID, err)
	}
	return c.Cluster().JoinTo(ctx, addr)
}

// memberAlready reports whether the node at --http-addr belongs to the cluster of the node at addr.
// It ignores errors, because the join returns them.
func memberAlready(ctx context.Context, c *client.Client, addr string) (client.Status, bool) {
	there, err := c.Cluster().Node(addr)
	if err != nil {
		return client.Status{}, false
	}
	its, err := there.Cluster().Status(ctx)
	if err != nil || its.ClusterID == "" {
		return client.Status{}, false
	}
	own, err := c.Cluster().Status(ctx)
	return own, err == nil && own.HasState && own.State != stateRemoved && own.ClusterID == its.ClusterID
}

func clusterLeave(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "leave [ID]",
		Short: "Remove a node from the cluster",
		Long: "Remove the node with this id, or the node at --http-addr, from the cluster. A\n" +
			"leader transfers its leadership first. The cluster refuses if the remaining\n" +
			"voters would have no majority, or if the node may have the only copy of the\n" +
			"history.",
		Example:           "  konsul cluster leave n4\n  konsul cluster leave --http-addr 10.0.0.4:8500",
		Args:              args(0, 1),
		ValidArgsFunction: completeNodes(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "cluster leave", func(c *client.Client) error {
				if n := len(c.Cluster().Nodes(cmd.Context())); len(args) == 0 && n > 1 {
					return usage(cmd, "which of the nodes at the %d addresses is to leave? Name it: %s ID",
						n, cmd.CommandPath())
				}
				id, err := nodeArg(cmd, c, args)
				if err != nil {
					return err
				}
				if err := c.Cluster().Leave(cmd.Context(), id); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"left": id}, id+" has left the cluster")
			})
		},
	}
}

// nodeArg returns the node named on the command line, or else the one at --http-addr.
func nodeArg(cmd *cobra.Command, c *client.Client, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	status, err := c.Cluster().Status(cmd.Context())
	return status.NodeID, err
}

func clusterTransfer(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "transfer [ID]",
		Short:   "Move the leadership to a node",
		Long:    "Move the leadership to the node with this id, or to the one that is best caught up.",
		Example: "  konsul cluster transfer\n  konsul cluster transfer n2",
		Args:    args(0, 1),

		ValidArgsFunction: completeNodes(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			to := ""
			if len(args) == 1 {
				to = args[0]
			}
			return f.run(cmd, "cluster transfer", func(c *client.Client) error {
				leader, err := c.Cluster().Transfer(cmd.Context(), to)
				if err != nil {
					return err
				}
				leader = cmp.Or(leader, to)
				text := "the leadership has moved"
				if leader != "" {
					text = leader + " leads now"
				}
				return f.done(cmd, map[string]any{"leader_id": leader}, text)
			})
		},
	}
}

func clusterSnapshot(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "snapshot",
		Short: "Make the leader take a Raft snapshot",
		Long: "Make the leader take a Raft snapshot now, so that its log can be shortened. This is not a backup:\n" +
			"`konsul backup save` makes one.",
		Example: "  konsul cluster snapshot",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.stream(cmd, "cluster snapshot", func(c *client.Client) error {
				ctx, done := f.longStep(cmd, "taking the snapshot")
				index, err := c.Cluster().Snapshot(ctx)
				done()
				if err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"index": index}, fmt.Sprintf("snapshot taken at index %d", index))
			})
		},
	}
}

// done reports a success.
func (f *kvFlags) done(cmd *cobra.Command, doc any, text string) error {
	if f.json {
		return printJSON(cmd.OutOrStdout(), doc)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}
