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

func importCommand() *cobra.Command {
	f := &kvFlags{}
	var o client.ImportOptions
	var policy string
	cmd := &cobra.Command{
		Use:   "import FILE|-",
		Short: "Read keys and services from JSON",
		Long: "Import a file that `konsul export` or `consul kv export` has written. The\n" +
			"import is not atomic. If it fails, you can safely repeat it.",
		Example: "  konsul import data.json\n  konsul import --dry-run --on-conflict fail data.json\n" +
			"  konsul export --http-addr old:8500 | konsul import -\n  consul kv export | konsul import -",
		Args: args(1, 1),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			o.OnConflict = client.Conflict(policy)
			switch o.OnConflict {
			case client.Overwrite, client.Skip, client.FailOnConflict:
			default:
				return usage(cmd, "--on-conflict %q: it must be overwrite, skip or fail", policy)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			in, total, err := openInput(cmd, args[0])
			if err != nil {
				return explain("import "+args[0], err)
			}
			defer in.Close()
			return f.stream(cmd, "import "+args[0], func(c *client.Client) error {
				m := newGauge(cmd.ErrOrStderr(), "sent", total)
				doc, err := importDocument(io.TeeReader(in, m))
				var result client.ImportResult
				if err == nil {
					result, err = c.Backups().Import(cmd.Context(), doc, o)
				}
				m.done()
				if err != nil {
					return err
				}
				if result.Keys+result.Skipped == 0 {
					hintPattern(cmd, o.Prefix)
				}
				return f.done(cmd, result, describeImport(result, o.DryRun))
			})
		},
	}
	f.register(cmd, adminTimeout)
	addConsulImport(cmd, f, &o)
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false,
		"change nothing, and check everything except the registry's quota")
	cmd.Flags().StringVar(&policy, "on-conflict", string(client.Overwrite),
		"what to do with keys, services and nodes that exist: overwrite, skip or fail")
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "only keys with this prefix, and no services")
	registerMessage(cmd, &o.Message)
	CompleteValues(cmd, "on-conflict", "overwrite", "skip", "fail")
	return cmd
}

func describeImport(r client.ImportResult, dry bool) string {
	did := "imported"
	if dry {
		did = "would import"
	}
	text := fmt.Sprintf("%s %s and %s", did, plural(r.Keys, "key", "keys"), plural(r.Services, "service", "services"))
	if r.Nodes > 0 {
		text += ", with " + plural(r.Nodes, "node", "nodes")
	}
	if r.Skipped > 0 {
		text += fmt.Sprintf(", %s skipped", plural(r.Skipped, "that exists is", "that exist are"))
	}
	return text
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
