package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

func backupVerify(f *kvFlags, keys *keyFile, check func(snapshot.Source) snapshot.Source) *cobra.Command {
	in := new(restoreInput)
	cmd := &cobra.Command{
		Use:   "verify SOURCE",
		Short: "Check that a restore from a directory or a bucket would work",
		Long: "Check that a restore from SOURCE would work, without contacting a node. The\n" +
			"command reads the newest full backup and its increments. It prints the time\n" +
			"and index that they reach, and the ids of the encryption keys that they need.\n\n" +
			"The exit status is 1 if a file is missing, is damaged or needs another key.",
		Example: "  konsul backup verify s3://backups/konsul --key-file konsul.key\n" +
			"  konsul backup verify /mnt/backups --until 2026-03-01T14:30:00Z",
		Args: args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(notEmpty(cmd, "until"), notEmpty(cmd, "cluster")); err != nil {
				return err
			}
			if !isSource(args[0]) {
				return usage(cmd, "%s is neither a directory nor s3://BUCKET/PREFIX; "+
					"`konsul backup inspect` verifies one file", readable([]byte(args[0])))
			}
			in.paths = args
			if err := in.plan(cmd, keys, false); err != nil {
				return err
			}
			defer interruptible(cmd)()
			v, err := verifyChain(cmd, keys, in, check)
			if err == nil {
				err = v.print(cmd.OutOrStdout(), f.json)
			}
			if err == nil && len(v.Damaged) > 0 {
				err = errors.New("a restore works, but only with older backups in place of the damaged files: " +
					"find out what has changed them")
			}
			return explain("backup verify", err)
		},
	}
	in.register(cmd)
	return cmd
}

// verifiedChain is the output of `backup verify`.
type verifiedChain struct {
	client.BackupInfo
	Files     int      `json:"files"`
	SizeBytes int64    `json:"size_bytes"`
	KeyIDs    []string `json:"key_ids"`
	Damaged   []string `json:"damaged,omitempty"`
}

// verifyChain does all steps of a restore, except that it discards the records.
func verifyChain(
	cmd *cobra.Command, k *keyFile, in *restoreInput, check func(snapshot.Source) snapshot.Source,
) (verifiedChain, error) {
	keys, err := k.read()
	if err != nil {
		return verifiedChain{}, err
	}
	chain, files, err := openChain(cmd, keys, in)
	defer closeAll(files)
	if errors.Is(err, encryption.ErrNoKey) || errors.Is(err, encryption.ErrWrongKey) {
		ids, idsErr := in.fetcher.KeyIDs(cmd.Context(), in.chain)
		if idsErr == nil {
			err = fmt.Errorf("%w; the chain needs the keys with these ids: %s", err, strings.Join(ids, ", "))
		}
	}
	if err != nil {
		return verifiedChain{}, err
	}
	if err := checkRecords(cmd, chain, check); err != nil {
		return verifiedChain{}, err
	}
	ids, err := in.fetcher.KeyIDs(cmd.Context(), in.chain)
	return verifiedChain{
		BackupInfo: describe("", chain.Header, snapshot.Footer{}).BackupInfo,
		Files:      len(in.chain), SizeBytes: in.chain.Size(), KeyIDs: ids, Damaged: in.skipped,
	}, err
}

// checkRecords reads the state that a chain leads to through check.
func checkRecords(cmd *cobra.Command, chain *backup.Chain, check func(snapshot.Source) snapshot.Source) error {
	meter := newGauge(cmd.ErrOrStderr(), "checking records", chain.Bytes)
	defer meter.done()
	src, err := chain.Source(cmd.Context(), meter.at)
	if err != nil {
		return err
	}
	src = check(src)
	for err == nil {
		_, err = src.Next()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (v verifiedChain) print(out io.Writer, asJSON bool) error {
	if asJSON {
		return printJSON(out, v)
	}
	return table(out, [][]string{
		{"verified", fmt.Sprintf("files: %d, %s", v.Files, size(v.SizeBytes))},
		{"cluster", readable([]byte(v.ClusterID))},
		{"time", v.CreatedAt.Format(backup.TimeLayout)},
		{"index", number(v.Index)},
		{"keys", number(v.Keys)},
		{"services", number(v.Services)},
		{"encryption keys", cmp.Or(strings.Join(v.KeyIDs, ", "), "none")},
	})
}
