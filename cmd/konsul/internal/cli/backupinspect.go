package cli

import (
	"bufio"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

func backupInspect(f *kvFlags, keys *keyFile, check func(snapshot.Source) snapshot.Source) *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE|-",
		Short: "Verify a local backup and summarize its contents",
		Long: "Verify a backup file and summarize its contents, without contacting a node.\n" +
			"The size and the checksum describe the unencrypted contents, so the checksum\n" +
			"differs from the SHA-256 of the file.",
		Example: "  konsul backup inspect monday.snap",
		Args:    args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := inspect(cmd, keys, args[0], check)
			if err != nil {
				return explain("backup inspect", err)
			}
			if f.json {
				return printJSON(cmd.OutOrStdout(), b)
			}
			return b.print(cmd.OutOrStdout())
		},
	}
}

// inspection is the output of `backup inspect`.
type inspection struct {
	savedBackup
	Tokens    uint64 `json:"tokens"`
	Policies  uint64 `json:"policies"`
	Encrypted bool   `json:"encrypted"`
}

func inspect(
	cmd *cobra.Command, k *keyFile, path string, check func(snapshot.Source) snapshot.Source,
) (inspection, error) {
	keys, err := k.read()
	if err != nil {
		return inspection{}, err
	}
	file, total, err := openInput(cmd, path)
	if err != nil {
		return inspection{}, err
	}
	defer file.Close()
	meter := newGauge(cmd.ErrOrStderr(), "reading", total)
	defer meter.done()
	in := bufio.NewReader(io.TeeReader(file, meter))
	head, _ := in.Peek(encryption.HeadSize) // the next read returns the error
	encrypted := encryption.Encrypted(head)
	plain, err := backup.Unseal(in, keys.Files())
	if err != nil {
		return inspection{}, fmt.Errorf("%s: %w", path, NeedsKey(err))
	}
	var acl backup.ACLCounter
	h, footer, err := snapshot.VerifyWith(plain, func(src snapshot.Source) snapshot.Source {
		acl.Source = check(src)
		return &acl
	})
	if err != nil {
		return inspection{}, fmt.Errorf("%s: %w", path, err)
	}
	return inspection{describe(path, h, footer), acl.Tokens, acl.Policies, encrypted}, nil
}

func (b inspection) print(out io.Writer) error {
	kind := "full"
	total := ""
	changed := ""
	if b.Since > 0 {
		kind = fmt.Sprintf("increment since index %d", b.Since)
		total = " in total"
		changed = " changed"
	}
	return table(out, [][]string{
		{"file", readable([]byte(b.Path))},
		{"index", number(b.Index)},
		{"kind", kind},
		{"cluster", b.ClusterID},
		{"made at", b.CreatedAt.Format(backup.TimeLayout)},
		{"keys", number(b.Keys) + total},
		{"services", number(b.Services) + total},
		{"tokens", number(b.Tokens) + changed},
		{"policies", number(b.Policies) + changed},
		{"encrypted", yesNo(b.Encrypted)},
		{"contents", fmt.Sprintf("%d bytes", b.SizeBytes)},
		{"checksum", b.SHA256},
	})
}
