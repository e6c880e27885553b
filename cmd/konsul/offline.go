//go:build !windows

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/offline"
)

// The commands that work on the data directory of a stopped node. They are not in
// cmd/konsul/internal/cli, which only uses the HTTP API.

// offlineCommands adds these commands to `konsul cluster`.
func offlineCommands(root *cobra.Command, node localNode) {
	for _, cmd := range root.Commands() {
		if cmd.Name() == "cluster" {
			cmd.AddCommand(recoverCommand(node), resetCommand())
		}
	}
}

// offlineFlags are the flags that these commands share.
type offlineFlags struct {
	dataDir, keyFile, configFile string
	yes, dryRun                  bool
	node                         localNode
}

func (o *offlineFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.dataDir, "data-dir", "", "the node's data directory (required)")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "skip the confirmation prompt")
	cmd.SilenceUsage = true
}

// wantsJSON returns the flag --json of `konsul cluster`.
func wantsJSON(cmd *cobra.Command) bool {
	asked, err := cmd.Flags().GetBool("json")
	return err == nil && asked
}

// messages returns the writer for messages that are not the result. With --json, standard output
// only has the result, and standard error only errors and questions.
func (o *offlineFlags) messages(cmd *cobra.Command) io.Writer {
	switch {
	case !wantsJSON(cmd):
		return cmd.OutOrStdout()
	case o.yes, o.dryRun:
		return io.Discard
	}
	return cmd.ErrOrStderr()
}

// confirm asks on the terminal whether to continue.
func (o *offlineFlags) confirm(cmd *cobra.Command) error {
	if o.yes {
		return nil
	}
	return cli.Confirm(cmd, o.messages(cmd))
}

func recoverCommand(node localNode) *cobra.Command {
	o := &offlineFlags{node: node}
	var raftAddr string
	var skip uint64
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Make a node the only member after a majority was lost for good",
		Long: "Make a stopped node the only member of its cluster, after the majority is\n" +
			"permanently lost. Writes that only the other nodes had are lost, so choose the\n" +
			"node that `konsul cluster status` names. The others must then join with empty\n" +
			"data directories. The changed files are kept in DIR/before-recovery-TIME. See\n" +
			repository.URL + "docs/repair.md#lost-majority.\n\n" +
			"With --skip, disable a log entry that makes every node exit at startup. Stop\n" +
			"all nodes, and skip the same entry on each. The command refuses an entry that\n" +
			"the node can apply.",
		Example: "  konsul cluster recover --data-dir /var/lib/konsul/data --dry-run\n" +
			"  konsul cluster recover --data-dir /var/lib/konsul/data\n" +
			"  konsul cluster recover --data-dir /var/lib/konsul/data --skip 104211",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch skips := cmd.Flags().Changed("skip"); {
			case o.dataDir == "":
				return cli.Usage(cmd, "--data-dir is required")
			case skips && (skip == 0 || raftAddr != "" || o.dryRun):
				return cli.Usage(cmd, "--skip needs an index above 0, and excludes --raft-addr and --dry-run")
			}
			if given := cli.ConnectionFlags(cmd); len(given) > 0 {
				return cli.Usage(cmd, "--%s does not apply to this command, which contacts no node", given[0].Name)
			}
			if skip > 0 {
				return failed(wrap("cluster recover", cli.NeedsKey(runSkip(cmd, o, skip))))
			}
			return failed(wrap("cluster recover", cli.NeedsKey(runRecover(cmd, o, raftAddr))))
		},
	}
	o.register(cmd)
	cmd.Flags().StringVar(&raftAddr, "raft-addr", "",
		"the node's Raft address from now on (default: the one that it had)")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the last log entry and the plan, and change nothing")
	cmd.Flags().Uint64Var(&skip, "skip", 0, "index of a log entry that cannot be applied")
	cmd.Flags().StringVar(&o.keyFile, "key-file", "", "key file of an encrypted node [KONSUL_ENCRYPTION_KEY_FILE]")
	cmd.Flags().StringVar(&o.configFile, "config", "", "configuration file of the node, for its key [KONSUL_CONFIG]")
	return cmd
}

// config returns the configuration for the data directory of a stopped node.
func (o *offlineFlags) config(cmd *cobra.Command) (cfg raftstore.Config, err error) {
	cfg = raftstore.Config{DataDir: o.dataDir, SyncWrites: true, Logger: hclog.New(&hclog.LoggerOptions{
		Name: "konsul", Level: hclog.Warn, Output: cmd.ErrOrStderr(),
	})}
	if o.keyFile == "" {
		o.keyFile, err = o.node.KeyFile(o.configFile)
	}
	if o.keyFile != "" {
		cfg.Encryption, err = encryption.ReadKeyFile(o.keyFile)
	}
	return cfg, err
}

func runSkip(cmd *cobra.Command, o *offlineFlags, index uint64) error {
	out := o.messages(cmd)
	fmt.Fprintf(out, "If this node cannot apply log entry %d, it will skip the entry and lose its changes.\n"+
		"Every node of the cluster must then skip it.\n", index)
	if err := o.confirm(cmd); err != nil {
		return err
	}
	cfg, err := o.config(cmd)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "Replaying the log to check that the entry fails. If this command crashes, repeat it.")
	// Skip must not mistake an interrupt for a crash that the entry has caused.
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := offline.Skip(ctx, cfg, index); err != nil {
		return err
	}
	if wantsJSON(cmd) {
		return cli.PrintJSON(cmd, map[string]any{"skipped": index})
	}
	fmt.Fprintln(out, "Done. Run the same command on the other stopped nodes, then start them.")
	return nil
}

// errDryRun ends a recovery after its plan.
var errDryRun = errors.New("dry run")

func runRecover(cmd *cobra.Command, o *offlineFlags, raftAddr string) error {
	cfg, err := o.config(cmd)
	if err != nil {
		return err
	}
	name, err := cli.StatedName()
	if err != nil {
		return err
	}
	out := o.messages(cmd)
	r, err := offline.Recover(cmd.Context(), cfg, raftAddr, name, func(r offline.Recovery) error {
		fmt.Fprintf(out, "The log of node %s of cluster %s ends at term %d, index %d.\n",
			r.NodeID, r.ClusterID, r.Term, r.Index)
		fmt.Fprintf(out, "Its peers are  %s\nthey become    %s (%s)\n", names(r.Before), r.NodeID, r.Address)
		fmt.Fprintln(out,
			"Writes that only the other nodes had are lost. The nodes that are left out must never be started\n"+
				"again with their data.\n"+
				"New indexes start far above all earlier ones; the next backup must be a full one.")
		if o.dryRun {
			return errDryRun
		}
		return o.confirm(cmd)
	})
	if err != nil && !errors.Is(err, errDryRun) {
		return err
	}
	if wantsJSON(cmd) {
		return cli.PrintJSON(cmd, map[string]any{
			"node_id":    r.NodeID,
			"cluster_id": r.ClusterID,
			"term":       r.Term,
			"index":      r.Index,
			"kept_in":    r.Backup,
		})
	}
	if o.dryRun {
		fmt.Fprintln(out,
			"Dry run: nothing was changed. Recover the node with the highest term, and among those the highest index.")
		return nil
	}
	fmt.Fprintf(out, "Done. A copy of the changed files is in %s. "+
		"Start the node; let the others join it with empty data directories.\n", r.Backup)
	return nil
}

func names(servers []raftstore.Server) string {
	var all []string
	for _, s := range servers {
		name := s.ID + " (" + s.Address
		if !s.Voter {
			name += ", no vote"
		}
		all = append(all, name+")")
	}
	return strings.Join(all, ", ")
}

const keepOldData = "The old data of a diverged node may be the only copy of acknowledged writes.\n" +
	"Read it before you remove it; see " + repository.URL + "docs/repair.md#diverged-node."

func resetCommand() *cobra.Command {
	o := &offlineFlags{}
	cmd := &cobra.Command{
		Use:   "reset --data-dir DIR --http-addr OTHER-NODES",
		Short: "Reset a node whose data directory is damaged",
		Long: "Reset a stopped node whose data is damaged or has diverged, " +
			"so that it gets all data from the others.\n\n" +
			"The cluster at --http-addr, which must be the node's own and have a leader, removes the node. " +
			"The command then\n" +
			"moves the contents of the data directory to DIR/damaged-TIME. Start the node with raft.join set: " +
			"it joins and\n" +
			"catches up.\n" +
			"If the command is interrupted, repeat it; " +
			"the node does not start until it has finished.\n\n" + keepOldData,
		Example: "  konsul cluster reset --data-dir /var/lib/konsul/data --http-addr node2:8500,node3:8500",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.dataDir == "" {
				return cli.Usage(cmd, "--data-dir is required")
			}
			c, timeout, err := cli.Connect(cmd)
			if err != nil {
				return err
			}
			return failed(wrap("cluster reset", runReset(cmd, o, c, timeout)))
		},
	}
	o.register(cmd)
	return cmd
}

func runReset(cmd *cobra.Command, o *offlineFlags, c *client.Client, timeout time.Duration) error {
	lock, err := datadir.Lock(o.dataDir)
	if err != nil {
		return err
	}
	defer lock.Close()
	out := o.messages(cmd)
	if to, moved := datadir.Quarantined(o.dataDir); moved {
		fmt.Fprintf(out, "Nothing to do: the old data is in %s already.\n", to)
		return movedTo(cmd, "", to)
	}
	id, err := datadir.NodeIDOf(o.dataDir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	status, err := c.Cluster().Status(ctx)
	cancel()
	if err != nil {
		return cli.Explain("asking the cluster", err)
	}
	if err := mayRemove(status, id, datadir.ClusterIDOf(o.dataDir)); err != nil {
		return err
	}
	fmt.Fprintf(out, "Node %s leaves cluster %s, and all data in %s is moved to a subdirectory.\n",
		id, status.ClusterID, o.dataDir)
	if err := o.confirm(cmd); err != nil {
		return err
	}
	// A new timeout, because the prompt may have taken a long time.
	ctx, cancel = context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	// This needs a leader. The list of members above may be old.
	if err := c.Cluster().Leave(ctx, id); err != nil && !notAMember(err) {
		return explainLeave(id, err)
	}
	failpoint.Hit("reset.after-leave")
	to, err := datadir.Quarantine(o.dataDir)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "Done. The old data is in %s. Start the node with raft.join set to the others.\n%s\n",
		to, keepOldData)
	return movedTo(cmd, id, to)
}

// movedTo prints the result for --json.
func movedTo(cmd *cobra.Command, id, to string) error {
	if !wantsJSON(cmd) {
		return nil
	}
	return cli.PrintJSON(cmd, struct {
		NodeID  string `json:"node_id,omitempty"`
		MovedTo string `json:"moved_to"`
	}{id, to})
}

// mayRemove returns an error if the node at --http-addr is not another member of the cluster of
// node id. clusterID comes from the node's data directory, and is "" if it cannot be read.
func mayRemove(asked client.Status, id, clusterID string) error {
	switch {
	case !asked.HasState || asked.State == "removed":
		return fmt.Errorf("node %s at --http-addr is in no cluster: name other nodes of the cluster that node %s is in",
			asked.NodeID, id)
	case clusterID != "" && asked.ClusterID != clusterID:
		return fmt.Errorf("--http-addr leads to cluster %s, but the data directory is of cluster %s: "+
			"name other nodes of that cluster", asked.ClusterID, clusterID)
	case asked.NodeID == id:
		return fmt.Errorf("--http-addr leads to node %s itself: name other nodes of its cluster", id)
	}
	return nil
}

// explainLeave returns the error of a reset whose node could not leave its cluster. A reset may be
// repeated, so the usual advice for an unknown outcome does not apply.
func explainLeave(id string, err error) error {
	what := fmt.Sprintf("removing node %s from its cluster, nothing was changed here", id)
	if client.IsUnknownOutcome(err) || errors.Is(err, client.ErrNoLeader) {
		return fmt.Errorf("%s: %s; the other nodes need a leader: start those that are down, and repeat the command",
			what, cli.Reason(err))
	}
	return cli.Explain(what, err)
}

// notAMember reports whether the node has left already, as after an interrupted reset.
func notAMember(err error) bool {
	var apiErr *client.Error
	return errors.As(err, &apiErr) && apiErr.Code == "member_not_found"
}

// wrap prefixes err with the name of the command. It returns nil if err is nil.
func wrap(command string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", command, err)
}
