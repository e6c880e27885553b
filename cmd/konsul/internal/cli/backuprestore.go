package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

// restoreEffects and wayBack or noWayBack precede every restore into a running cluster, and
// gentlerWays its question. The duration is from "Bulk" in docs/performance.md.
const (
	restoreEffects = "Writes pause while the nodes switch to the backup: about 4 s for 250 MB.\nThe history ends. "
	wayBack        = "For 7 days you can return to the replaced data as a whole.\n"
	noWayBack      = "You may not be able to undo this restore, because the cluster is\n" +
		"not known to keep the replaced data. Run `konsul backup save FILE` first.\n"
	gentlerWays = "To bring back only some keys, without these effects, use `konsul kv rollback`\n" +
		"or `konsul kv apply --prefix PREFIX --backup FILE`.\n"
)

func backupRestore(f *kvFlags, keys *keyFile, offline LocalNode) *cobra.Command {
	var dataDir, nodeID string
	var onNode, yes bool
	in := &restoreInput{logged: true}
	var o client.RestoreOptions
	cmd := &cobra.Command{
		Use:   "restore SOURCE|FILE...|-",
		Short: "Replace the cluster's data by a backup",
		Long: "Replace all data of the cluster with a backup. SOURCE is a directory or\n" +
			"s3://BUCKET/PREFIX, from which the command restores the newest state. You can\n" +
			"also name files: a full backup, and then its increments in order. See\n" +
			repository.URL + "docs/backups.md#restore.\n\n" +
			restoreEffects + wayBack + gentlerWays + "\n" +
			"A restore prints the command that takes it back, which works through any node.\n" +
			"The nodes keep the data of the last five restores, unless you drop the history.\n" +
			"Before log format 7 they may keep nothing, so save a backup first.\n\n" +
			"The command verifies all files, shows the backup's age, origin and number of\n" +
			"keys beside the cluster, and asks for confirmation. So scripts need --yes.\n" +
			"--dry-run stops before the question. Temporary copies are in TMPDIR. The\n" +
			"cluster keeps its id, members, tokens and policies. --with-acl needs `acl:\n" +
			"write`, and can invalidate your own token. Encrypted FILEs need no --key-file\n" +
			"if the cluster has their key.\n\n" +
			"With --data-dir, the command prepares a new cluster of one, which has the\n" +
			"backup's tokens and policies. The node's id, address and encryption key come\n" +
			"from the environment and --config. If these have no key, --key-file encrypts\n" +
			"the directory.\n\n" +
			"For a bucket, the command reads AWS_ENDPOINT_URL, AWS_REGION and the usual AWS\n" +
			"credentials. --timeout limits each wait for the node to accept data, not the\n" +
			"whole restore.",
		Example: "  konsul backup restore s3://backups/konsul --until 2026-03-01T14:30:00Z\n" +
			"  konsul backup restore monday.snap --dry-run\n" +
			"  konsul backup restore monday.snap\n" +
			"  konsul backup restore --yes monday.snap tuesday.snap wednesday.snap\n" +
			"  ssh vault 'cat monday.snap' | konsul backup restore --yes -\n" +
			"  konsul backup restore monday.snap --data-dir /var/lib/konsul/data",
		Args: args(1, maxBackupFiles),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case onNode && dataDir != "":
				return usage(cmd, "--on-node and --data-dir exclude each other")
			case cmd.Flags().Changed("node-id") && dataDir == "":
				return usage(cmd, "--node-id requires --data-dir")
			case o.DryRun && dataDir != "":
				return usage(cmd, "--dry-run is for a running cluster: "+
					"to check a backup without one, use `konsul backup verify`")
			case o.WithACL && dataDir != "":
				return usage(cmd, "--with-acl is for a running cluster: --data-dir always restores tokens and policies")
			}
			if err := noKeyOnNode(cmd, onNode); err != nil {
				return err
			}
			for _, flag := range []string{"data-dir", "until", "cluster"} {
				if err := notEmpty(cmd, flag); err != nil {
					return err
				}
			}
			in.paths = args
			if err := in.plan(cmd, keys, onNode); err != nil {
				return err
			}
			if dataDir != "" {
				fmt.Fprintln(cmd.ErrOrStderr(),
					"A backup has no history, so the new cluster cannot undo earlier changes.")
				defer interruptible(cmd)()
				return restoreOffline(cmd, f, keys, offline, dataDir, nodeID, in)
			}
			if !yes && !o.DryRun {
				if _, err := keyboard(cmd); err != nil {
					return err
				}
			}
			return f.stream(cmd, "backup restore", func(c *client.Client) error {
				r := &clusterRestore{f: f, cmd: cmd, c: c, in: in, onNode: onNode}
				return r.run(keys, o, yes)
			})
		},
	}
	in.register(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "replace the cluster's data without asking")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false,
		"verify the backup, show it beside the cluster, and change nothing")
	cmd.Flags().BoolVar(&o.WithACL, "with-acl", false, "also replace tokens and policies by those in the backup")
	cmd.Flags().BoolVar(&onNode, "on-node", false, "FILEs are paths that 'konsul backup list' shows")
	if offline != nil {
		cmd.Flags().StringVar(&dataDir, "data-dir", "", "fill this empty data directory instead, without a node")
		cmd.Flags().StringVar(&nodeID, "node-id", "",
			"with --data-dir: the node's id; default the configured one, or a random one [KONSUL_RAFT_NODE_ID]")
	}
	return cmd
}

// clusterRestore is a restore into a running cluster.
type clusterRestore struct {
	f      *kvFlags
	cmd    *cobra.Command
	c      *client.Client
	in     *restoreInput
	onNode bool

	// The files stay open from the preview to the restore, so that the user confirms what is sent.
	files []backup.LocalFile
	chain *backup.Chain // nil if only the node can read the files
}

func (r *clusterRestore) run(keys *keyFile, o client.RestoreOptions, yes bool) error {
	defer func() { closeAll(r.files) }()
	if yes && !o.DryRun {
		fmt.Fprint(r.cmd.ErrOrStderr(), r.effects())
	}
	if err := r.open(keys); err != nil {
		return err
	}
	switch {
	case o.DryRun:
		return r.dryRun(o)
	case !yes:
		if err := r.confirm(o); err != nil {
			return err
		}
	}
	result, err := r.request(o)
	if err != nil {
		return explainRestore(err)
	}
	return r.f.restored(r.cmd, result)
}

// open opens the files on this machine, and verifies them if it has their key.
func (r *clusterRestore) open(k *keyFile) error {
	if r.onNode {
		return nil
	}
	defer interruptible(r.cmd)()
	keys, err := k.read()
	if err != nil {
		return err
	}
	r.chain, r.files, err = openChain(r.cmd, keys, r.in)
	if errors.Is(err, encryption.ErrNoKey) && r.in.store == nil {
		return nil
	}
	return err
}

// request passes the backup to a node.
func (r *clusterRestore) request(o client.RestoreOptions) (client.RestoreResult, error) {
	defer interruptible(r.cmd)()
	switch {
	case r.onNode:
		return r.restoreOnNode(o)
	case r.chain == nil:
		return sendEncrypted(r.cmd, r.c, r.in, r.files, o)
	}
	return send(r.cmd, r.c, r.in, r.chain, o)
}

// explainRestore replaces the usual advice for an unknown outcome, which is to check the data. A
// restore can outlast the command, so unchanged data does not show that it has failed.
func explainRestore(err error) error {
	if !client.IsUnknownOutcome(err) {
		return err
	}
	text := "backup restore: " + Reason(err) + "; the cluster may still complete the restore: " +
		`GET /restore shows its progress, and each node then logs "the state was replaced by a backup"` +
		unknownOutcomeHint(err)
	return &ExitError{Code: exitFailed, Err: &explained{text: text, cause: err}}
}

func (f *kvFlags) restored(cmd *cobra.Command, r client.RestoreResult) error {
	undo := undoOfRestore(cmd, r)
	if undo == "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "konsul: warning: the node names no copy of the replaced data, "+
			"as in earlier versions: look for one with `konsul backup list` on each member")
	}
	if f.json {
		return printJSON(cmd.OutOrStdout(), struct {
			client.RestoreResult
			Undo string `json:"undo,omitzero"`
		}{r, undo})
	}
	fmt.Fprintf(cmd.OutOrStdout(), "restored: the data is that of %s; it starts at index %d\n",
		describeState(r.Backup.Index, r.Backup.ClusterID, r.Backup.CreatedAt), r.Index)
	switch acl := r.ACL; {
	case acl.Restored:
		fmt.Fprintf(cmd.OutOrStdout(),
			"The backup's tokens (%d) and policies (%d) replace the cluster's. Other tokens are invalid now.\n",
			acl.Tokens, acl.Policies)
		if acl.Tokens == 0 {
			fmt.Fprintln(cmd.OutOrStdout(), "If the nodes require tokens, create one with `konsul acl bootstrap`.")
		}
	case acl.Tokens+acl.Policies > 0:
		fmt.Fprintf(cmd.OutOrStdout(), "The backup's tokens (%d) and policies (%d) were not restored; "+
			"the cluster keeps its own. To replace them, repeat the command with --with-acl.\n",
			acl.Tokens, acl.Policies)
	}
	if undo != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "undo:", undo)
	}
	return nil
}

// undoOfRestore returns the command that takes a restore back; "" if there is none.
func undoOfRestore(cmd *cobra.Command, r client.RestoreResult) string {
	if r.Replaced.Path == "" {
		return ""
	}
	command := "konsul backup restore --on-node " + wire.ShellQuote(r.Replaced.Path)
	if r.ACL.Restored {
		command += " --with-acl"
	}
	return command + connectionFlags(cmd)
}

// backupHead is enough bytes to recognize a backup, or to explain what a file is instead.
const backupHead = 64 << 10

// openFile opens a file, or copies standard input to a temporary one.
func (in *restoreInput) openFile(cmd *cobra.Command, path string) (backup.LocalFile, error) {
	if path != "-" {
		return os.Open(path)
	}
	if interactive(cmd) {
		return nil, usage(cmd, "standard input is a terminal: redirect a backup to it; with docker compose, add -T")
	}
	meter := in.gauge(cmd, "reading", 0)
	defer meter.done()
	stdin := bufio.NewReaderSize(io.TeeReader(cmd.InOrStdin(), meter), backupHead)
	head, err := stdin.Peek(backupHead)
	if err == nil && !backup.HasMagic(head) && !encryption.Encrypted(head) {
		return spool(cmd, bytes.NewReader(head)) // the rest could fill the disk, and would be refused
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return spool(cmd, stdin)
}

// spool copies r to a temporary file.
func spool(cmd *cobra.Command, r io.Reader) (backup.LocalFile, error) {
	file, err := backup.Spool(os.TempDir(), r, cmd.Context().Err)
	if err != nil {
		return nil, fmt.Errorf("copying the backup to %s (TMPDIR names another directory): %w", os.TempDir(), err)
	}
	return file, nil
}

// openChain opens and verifies files. The caller must close them, also after an error.
func openChain(
	cmd *cobra.Command, keys *encryption.Keys, input *restoreInput,
) (*backup.Chain, []backup.LocalFile, error) {
	files, names, err := input.open(cmd, keys)
	if err != nil {
		return nil, files, err
	}
	in := make([]backup.File, len(files))
	total := int64(0)
	for _, file := range files {
		total += sizeOf(file)
	}
	meter := input.gauge(cmd, "checking", total)
	defer meter.done()
	for i, file := range files {
		counted := &metered{file, meter}
		defer func() { counted.meter = io.Discard }() // later passes have their own gauges
		in[i] = counted
	}
	chain, err := backup.NewChain(cmd.Context(), keys.Files(), in, names, nil)
	return chain, files, NeedsKey(err)
}

func closeAll(files []backup.LocalFile) {
	for _, f := range files {
		_ = f.Close() // it was only read
	}
}

// send uploads a chain as one complete backup.
func send(
	cmd *cobra.Command, c *client.Client, in *restoreInput, chain *backup.Chain, o client.RestoreOptions,
) (client.RestoreResult, error) {
	meter := in.gauge(cmd, "sending", chain.Bytes)
	defer meter.done()
	src, err := chain.Source(cmd.Context(), meter.at)
	if err != nil {
		return client.RestoreResult{}, err
	}
	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	pr, pw := io.Pipe()
	defer pr.Close()
	sender.Go(func() {
		sent, err := snapshot.Copy(pw, src)
		_ = pw.CloseWithError(err) // closing a pipe cannot fail
		if err == nil {
			meter.done()
			followRestore(ctx, cmd.ErrOrStderr(), c, sent.Size)
		}
	})
	return c.Backups().RestoreFrom(ctx, pr, o)
}

// sendEncrypted uploads files for which the command has no key. The node decrypts and verifies
// them.
func sendEncrypted(
	cmd *cobra.Command, c *client.Client, in *restoreInput, files []backup.LocalFile, o client.RestoreOptions,
) (client.RestoreResult, error) {
	total := int64(0)
	for _, file := range files {
		total += sizeOf(file)
	}
	meter := in.gauge(cmd, "sending", total)
	defer meter.done()
	var progress sync.WaitGroup
	defer progress.Wait()
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	parts := make([]io.Reader, len(files))
	for i, file := range files {
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return client.RestoreResult{}, err
		}
		parts[i] = &metered{file, meter}
	}
	sent := make(endSignal)
	parts[len(parts)-1] = io.MultiReader(parts[len(parts)-1], sent)
	progress.Go(func() {
		select {
		case <-sent:
			meter.done()
			followRestore(ctx, cmd.ErrOrStderr(), c, 0)
		case <-ctx.Done():
		}
	})
	var result client.RestoreResult
	var err error
	if len(parts) == 1 { // every version of a node takes that
		result, err = c.Backups().RestoreFrom(ctx, parts[0], o)
	} else {
		result, err = c.Backups().RestoreChain(ctx, parts, o)
	}
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Code == "backup_key" {
		text := "backup restore: " + Reason(err) + "; give the key with --key-file"
		err = &ExitError{Code: exitFailed, Err: &explained{text: text, cause: err}}
	}
	return result, err
}

// endSignal is an empty last reader of an io.MultiReader, which reads it once. It is closed then.
type endSignal chan struct{}

func (s endSignal) Read([]byte) (int, error) {
	close(s)
	return 0, io.EOF
}

// restoreOnNode restores files of the node's backup directory. The node only responds when it is
// done, so there is no default timeout.
func (r *clusterRestore) restoreOnNode(o client.RestoreOptions) (client.RestoreResult, error) {
	var progress sync.WaitGroup
	defer progress.Wait()
	ctx, cancel := context.WithCancel(r.cmd.Context())
	defer cancel()
	if r.cmd.Flags().Changed("timeout") {
		ctx, cancel = context.WithTimeout(ctx, r.f.timeout)
		defer cancel()
	}
	progress.Go(func() { followRestore(ctx, r.cmd.ErrOrStderr(), r.c, 0) })
	return r.c.Backups().Restore(ctx, r.in.paths, o)
}

func restoreOffline(
	cmd *cobra.Command, f *kvFlags, k *keyFile, offline LocalNode, dataDir, nodeID string, in *restoreInput,
) error {
	keys, err := k.read()
	if err != nil {
		return explain("backup restore", err)
	}
	chain, files, err := openChain(cmd, keys, in)
	defer closeAll(files)
	if err != nil {
		return explain("backup restore", err)
	}
	meter := in.gauge(cmd, "restoring", chain.Bytes)
	defer meter.done()
	src, err := chain.Source(cmd.Context(), meter.at)
	if err != nil {
		return explain("backup restore", err)
	}
	target := RestoreTarget{ConfigFile: k.configFile, DataDir: dataDir, NodeID: nodeID, Keys: keys}
	dir, err := offline.Restore(cmd.Context(), target, src)
	meter.done()
	if err != nil {
		return explain("backup restore", err)
	}
	if f.json {
		return printJSON(cmd.OutOrStdout(), map[string]any{
			"data_dir":   dataDir,
			"cluster_id": dir.ClusterID,
			"node_id":    dir.NodeID,
			"encrypted":  dir.Encrypted,
			"access":     dir.Access,
			"index":      chain.Header.Index,
			"backup":     describe("", chain.Header, snapshot.Footer{}).BackupInfo,
		})
	}
	fmt.Fprintf(cmd.OutOrStdout(),
		"restored into %s, as the new cluster %s: start the node on it; other nodes join with empty data directories\n",
		dataDir, dir.ClusterID)
	fmt.Fprintf(cmd.OutOrStdout(), "Node id: %s. Encrypted: %s.\n", dir.NodeID, yesNo(dir.Encrypted))
	if k.configFile == "" {
		fmt.Fprintln(cmd.OutOrStdout(), "If the node's configuration differs, repeat the command with --config FILE.")
	}
	if dir.Access != "" {
		fmt.Fprintln(cmd.OutOrStdout(), dir.Access)
	}
	return nil
}
