package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/cmd/konsul/internal/kvsource"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/repository"
)

const applyBackupHelp = "With --backup, the keys below PREFIX come back from a backup, without a\n" +
	"restore. SOURCE is as for `konsul backup restore`: a directory,\n" +
	"s3://BUCKET/PREFIX, a full backup followed by its increments, or `-`. A bucket\n" +
	"or a name that ends in .snap implies --backup. Keys get their flags and the TTL\n" +
	"that they had left, but no lock. Keys that were to end with a session are\n" +
	"omitted. The values are not parsed, and are shown only on a terminal or with\n" +
	"--show-stored. See\n" +
	repository.URL + "docs/history.md#use-a-backup."

// registerBackup adds the flags for a backup as the source.
func (a *applyCommand) registerBackup(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&a.fromBackup, "backup", false, "SOURCE is a backup, or a directory or bucket with backups")
	a.backup.register(cmd)
	cmd.Flags().StringVar(&a.keyFile.path, "key-file", "", "file with the key of encrypted backups ["+envKeyFile+"]")
	if a.keyFile.node != nil {
		cmd.Flags().StringVar(&a.keyFile.configFile, "config", "",
			"configuration file of the node on this machine, for the key of backups [KONSUL_CONFIG]")
	}
}

// chooseSource decides whether the source is a backup, and refuses the flags of the other kind.
func (a *applyCommand) chooseSource(cmd *cobra.Command, paths []string) error {
	if !cmd.Flags().Changed("backup") {
		a.fromBackup = backup.IsURL(paths[0]) || backup.HasExtension(paths[0])
	}
	if a.fromBackup {
		if a.numberedLists {
			return usage(cmd, "--numbered-lists is for YAML and JSON, not for a backup")
		}
		if len(a.exclude) > 0 {
			return usage(cmd, "--exclude is not for a backup; apply longer prefixes one by one")
		}
		return cmp.Or(notEmpty(cmd, "until"), notEmpty(cmd, "cluster"))
	}
	for _, name := range []string{"until", "cluster", "allow-unencrypted", "key-file", "config"} {
		if cmd.Flags().Changed(name) {
			return usage(cmd, "--%s requires --backup", name)
		}
	}
	return args(1, 1)(cmd, paths)
}

// readBackup verifies a backup, and returns its keys with the prefix.
func (a *applyCommand) readBackup(cmd *cobra.Command, paths []string) (kvsource.Keys, error) {
	a.backup.paths = paths
	if err := a.backup.plan(cmd, &a.keyFile, false); err != nil {
		return kvsource.Keys{}, err
	}
	keys, err := a.keyFile.read()
	if err != nil {
		return kvsource.Keys{}, err
	}
	chain, files, err := openChain(cmd, keys, &a.backup)
	defer closeAll(files)
	if err != nil {
		return kvsource.Keys{}, err
	}
	if a.backup.store == nil && !a.json { // plan has named the state of a directory or bucket
		h := chain.Header
		fmt.Fprintln(cmd.ErrOrStderr(), "found", describeState(h.Index, h.ClusterID, backup.Info{Header: h}.Time()))
	}
	meter := newGauge(cmd.ErrOrStderr(), "reading", chain.Bytes)
	defer meter.done()
	src, err := chain.Source(cmd.Context(), meter.at)
	if err != nil {
		return kvsource.Keys{}, err
	}
	return kvsource.ReadBackup(src, a.options.Prefix)
}
