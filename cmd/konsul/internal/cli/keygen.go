package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// clusterNote is the comment in the file of a cluster's secret, which looks like a master key.
const clusterNote = "# The secret of a Konsul cluster (tls.cluster_key_file): anyone who has it can act as a node.\n"

func keygenCommand() *cobra.Command {
	var cluster, keep bool
	cmd := &cobra.Command{
		Use:   "keygen [FILE]",
		Short: "Generate a key for encryption at rest, or a cluster's secret",
		Long: "Generate a key for encryption at rest. The command writes it to standard\n" +
			"output, or to a new FILE that only its owner can read. Keep a copy: without\n" +
			"the key the data is lost. To use or replace a key, see\n" +
			repository.URL + "docs/encryption.md.\n\n" +
			"With --cluster, generate the secret with which nodes authenticate each other.\n" +
			"See " + repository.URL + "docs/tls.md#tls-between-nodes.",
		Example: "  konsul keygen konsul.key\n  konsul agent --persistence-encryption-key-file konsul.key\n" +
			"  konsul keygen --cluster cluster.key",
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			line := encryption.NewKeyLine()
			if cluster {
				line = clusterNote + line
			}
			if len(args) == 0 {
				_, err := fmt.Fprint(cmd.OutOrStdout(), line)
				return err
			}
			if _, err := os.Stat(args[0]); err == nil && keep {
				return nil
			}
			if err := writeKeyFile(args[0], line); err != nil {
				return &ExitError{Code: exitFailed, Err: err}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&cluster, "cluster", false, "generate the secret of a cluster's nodes")
	cmd.Flags().BoolVar(&keep, "keep", false, "succeed if FILE exists, and leave it as it is")
	return cmd
}

// writeKeyFile never overwrites a file, because data without its key is lost.
func writeKeyFile(path, line string) error {
	root, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("writing the key: %w", err)
	}
	defer root.Close()
	_, err = writeAtomically(root, filepath.Base(path), 0o600, false, strings.NewReader(line).WriteTo)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists and is left as it is: overwriting a key makes its data unreadable; "+
			"choose another name", path)
	}
	if err != nil {
		return fmt.Errorf("writing the key: %w", err)
	}
	return nil
}
