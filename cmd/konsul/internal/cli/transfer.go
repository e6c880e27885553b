package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/disk/atomicfile"
)

func exportCommand() *cobra.Command {
	f := &kvFlags{}
	var o client.ExportOptions
	var read readFlags
	cmd := &cobra.Command{
		Use:   "export [FILE]",
		Short: "Write all keys and services as JSON",
		Long: "Write all keys and services at one index as a JSON document, to FILE or to\n" +
			"standard output. An existing FILE is replaced, and only its owner can read it.\n" +
			"To be able to restore a cluster, use `konsul backup save` instead.",
		Example: "  konsul export data.json\n  konsul export --prefix app/ app.json\n" +
			"  konsul export | jq '.kv | keys | length'",
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			file := "-"
			if len(args) == 1 {
				file = args[0]
			}
			defer interruptible(cmd)()
			return f.stream(cmd, "export", func(c *client.Client) error {
				n, err := writeTo(cmd, file, true, func(w io.Writer) (int64, error) {
					m := newGauge(cmd.ErrOrStderr(), "exported", 0)
					defer m.done()
					return c.Backups().Export(cmd.Context(), io.MultiWriter(w, m), o, read.options()...)
				})
				read.report(cmd)
				if err == nil {
					hintUnusedPattern(cmd, c, o.Prefix, client.At(read.meta.Index), client.Stale())
				}
				if err != nil || file == "-" {
					return err
				}
				return f.done(cmd, map[string]any{"file": file, "size_bytes": n, "index": read.meta.Index},
					fmt.Sprintf("exported to %s (%s, index %d)", file, size(n), read.meta.Index))
			})
		},
	}
	f.register(cmd, adminTimeout)
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON about the file")
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "only keys with this prefix, and no services")
	registerStale(cmd, &read.stale)
	cmd.Flags().Var(pointFlag{&read.at}, "at", "export the state at "+pointHelp)
	return cmd
}

// writeTo calls write with the file name, or with standard output for "-". A file gets its name
// when it is complete and on disk, readable by its owner only; if write fails, an existing file is
// not changed. Without replace an existing file is fs.ErrExist. Pipes and devices are written
// directly.
func writeTo(cmd *cobra.Command, name string, replace bool, write func(io.Writer) (int64, error)) (n int64, err error) {
	if name == "-" {
		return write(cmd.OutOrStdout())
	}
	switch info, err := os.Stat(name); {
	case err != nil: // the creation of the file reports the error
	case info.IsDir():
		return 0, fmt.Errorf("%s is a directory", name)
	case info.Mode().IsRegular() && !replace:
		return 0, fs.ErrExist
	case !info.Mode().IsRegular():
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return 0, err
		}
		n, err := write(file)
		return n, errors.Join(err, file.Close())
	}
	root, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return 0, err
	}
	defer root.Close()
	_, _ = atomicfile.Sweep(root) // left by killed processes; an error does no harm
	return writeAtomically(root, filepath.Base(name), 0o600, replace, write)
}

// writeAtomically writes a file that gets its name when it is complete and on disk. Without replace
// an existing file is fs.ErrExist.
func writeAtomically(
	root *os.Root, name string, mode fs.FileMode, replace bool, write func(io.Writer) (int64, error),
) (n int64, err error) {
	tmp, err := atomicfile.Create(root)
	if err != nil {
		return 0, err
	}
	defer tmp.Close() // it has its name now, or is not needed
	n, err = write(tmp)
	if err != nil {
		return n, err
	}
	if err := errors.Join(tmp.Chmod(mode), tmp.Sync()); err != nil {
		return n, err
	}
	if err := tmp.Commit(name, replace); err != nil {
		return n, err
	}
	return n, atomicfile.SyncDirs(root, name)
}

// size formats a number of bytes.
func size(n int64) string { return humanize.IBytes(uint64(n)) }
