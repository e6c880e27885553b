package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

// fileImport is one run of `konsul import FILE`.
type fileImport struct {
	kvFlags
	options client.ImportOptions
	yes     bool
	// leased counts the keys of a dump of etcd that are left out.
	leased int
}

func importCommand() *cobra.Command {
	i := &fileImport{}
	o := &i.options
	var policy string
	cmd := &cobra.Command{
		Use:   "import FILE|-",
		Short: "Read keys and services from JSON",
		Long: "Import a file that `konsul export`, `consul kv export` or\n" +
			etcdCommand + " has written. The command checks the whole\n" +
			"file, and counts the keys that it would create and overwrite. It asks for\n" +
			"confirmation on a terminal, writes the keys that differ as one change, and\n" +
			"prints an undo command. The undo does not revert services and nodes.\n\n" +
			"Keys that have a lease in etcd are named and left out, because the file does\n" +
			"not say when a lease ends.\n\n" +
			"If the file is invalid, or has no key with --prefix, nothing is written and the\n" +
			"exit status is 2. If another client changes one of its keys during the prompt,\n" +
			"nothing is written and the status is 1. --partial writes the other keys.\n\n" +
			"A pipe cannot be read twice, so it is written while it is read, and an error\n" +
			"can leave a part of it. An interrupted import says how to finish or undo it.",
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
			name, in := "import "+args[0], cmd.InOrStdin()
			if args[0] != "-" {
				file, _, err := openInput(cmd, args[0])
				if err != nil {
					return explain(name, err)
				}
				defer file.Close()
				in = file
			} else if interactive(cmd) {
				i.yes = true // the keyboard has the document
			}
			source := newImportSource(in, cmd.ErrOrStderr())
			source.leased.prefix = []byte(o.Prefix)
			return i.stream(cmd, name, func(c *client.Client) error { return i.execute(cmd, c, name, source) })
		},
	}
	i.register(cmd, adminTimeout)
	addConsulImport(cmd, i)
	cmd.Flags().BoolVar(&i.json, "json", false, "print JSON")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false,
		"change nothing, and check everything except the registry's quota")
	cmd.Flags().StringVar(&policy, "on-conflict", string(client.Overwrite),
		"what to do with keys, services and nodes that exist: overwrite, skip or fail")
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "only keys with this prefix, and no services")
	cmd.Flags().Var(pointFlag{&o.From}, "keep-after", keepAfterHelp)
	cmd.Flags().BoolVar(&i.yes, "yes", false, "skip the confirmation prompt")
	cmd.Flags().BoolVar(&o.Partial, "partial", false, "write the other keys if some were changed meanwhile")
	cmd.MarkFlagsMutuallyExclusive("keep-after", "from-consul")
	cmd.MarkFlagsMutuallyExclusive("partial", "from-consul")
	registerMessage(cmd, &o.Message)
	CompleteValues(cmd, "on-conflict", "overwrite", "skip", "fail")
	return cmd
}

// execute binds the write to a plan only if the user has seen one. In a script, the import also
// overwrites what a program writes meanwhile.
func (i *fileImport) execute(cmd *cobra.Command, c *client.Client, name string, source *importSource) error {
	o := i.options
	start, _ := source.Seek(0, io.SeekCurrent) // only a file needs it
	return writeFlow[client.ImportResult]{
		name: name, dryRun: o.DryRun, yes: i.yes,
		send: func(dryRun bool) (client.ImportResult, error) {
			if dryRun && !i.options.DryRun && !source.isFile {
				return client.ImportResult{}, nil // a plan would use the stream up
			}
			source.endWith(cmd.Context())
			o.DryRun = dryRun
			result, err := c.Backups().Import(cmd.Context(), source, o)
			source.meter.done()
			if i.leased == 0 && source.leased.count > 0 { // once, and before the prompt
				i.leased = source.leased.count
				fmt.Fprintln(cmd.ErrOrStderr(), &source.leased)
			}
			if errors.Is(err, client.ErrBadRequest) && result.Keys+result.Skipped == 0 {
				hintPattern(cmd, o.Prefix)
			}
			if !dryRun && !source.isFile && result.From == 0 && mayHaveWritten(err) {
				return result, explainAs(err, name+": "+Reason(err)+"; some keys may be written: repeat the import "+
					"to finish it, or find the unfinished change with `konsul kv log`, and undo it")
			}
			return result, err
		},
		review: func(plan client.ImportResult, _ bool) (string, error) {
			if !source.isFile {
				return "a pipe has no preview: the import overwrites keys while it reads them", nil
			}
			if (plan.Conflicts > 0 && !o.Partial) || plan.Keys-plan.Unchanged+plan.Services+plan.Nodes == 0 {
				return "", nil
			}
			o.From = client.Point{Index: plan.From}
			_, err := source.Seek(start, io.SeekStart)
			return describeImport(plan, true), err
		},
		resume: func(r client.ImportResult) (string, bool) {
			return "--keep-after " + number(r.From), r.From > 0
		},
		report: func(r client.ImportResult) error { return i.report(cmd, r) },
	}.run(cmd)
}

// report prints the result, and returns an error if keys are not imported.
func (i *fileImport) report(cmd *cobra.Command, r client.ImportResult) error {
	doc := map[string]any{
		"kv": r.Keys, "services": r.Services, "skipped": r.Skipped, "nodes": r.Nodes, "from": r.From,
		"created": r.Created, "updated": r.Updated, "unchanged": r.Unchanged, "updated_services": r.UpdatedServices,
		"conflicts": r.Conflicts, "withheld": r.Withheld, "leased": i.leased,
		"updated_keys": r.UpdatedKeys, "conflict_keys": r.ConflictKeys,
	}
	addUndo(cmd, doc, r.Indexes, r.LastIndex)
	err := i.doneWithUndo(cmd, doc, describeImport(r, i.options.DryRun))
	if err != nil || r.Conflicts == 0 || i.options.DryRun {
		return err
	}
	return fmt.Errorf("%s changed meanwhile; a new import (one with --yes, and without --keep-after) overwrites "+
		"the later changes", plural(r.Conflicts, "key has", "keys have"))
}

func describeImport(r client.ImportResult, isPlan bool) string {
	if r.Withheld > 0 {
		return "no key is written, because some have changed; --partial writes the other " +
			plural(r.Withheld, "key", "keys") + conflictLines(r.ConflictKeys, r.Conflicts)
	}
	did, counts := "imported", "\n%s created, %d overwritten, %d unchanged"
	if isPlan {
		did, counts = "would import", "\nwould create %s, overwrite %d and leave %d unchanged"
	}
	text := fmt.Sprintf("%s %s and %s", did, plural(r.Keys, "key", "keys"), plural(r.Services, "service", "services"))
	if r.Nodes > 0 {
		text += ", with " + plural(r.Nodes, "node", "nodes")
	}
	if r.Skipped > 0 {
		text += fmt.Sprintf(", %s skipped", plural(r.Skipped, "that exists is", "that exist are"))
	}
	if r.Created+r.Updated+r.Unchanged > 0 {
		text += fmt.Sprintf(counts, plural(r.Created, "key", "keys"), r.Updated, r.Unchanged)
	} else if isPlan && r.Keys > 0 {
		text += "\nthe node is not upgraded yet, so it names neither the keys that it overwrites nor an undo"
	}
	if isPlan && r.Updated > 0 {
		text += keyLines(r.UpdatedKeys, r.Updated, func(d client.Difference) []string {
			return []string{"overwrite", readable([]byte(d.Key)), "replaces " + describeLastChange(d)}
		})
	}
	if r.Services+r.Nodes > 0 {
		text += "\nservices and nodes have no undo"
	}
	if r.UpdatedServices > 0 {
		text += fmt.Sprintf("; %s already, and instances with the same ids are overwritten",
			plural(r.UpdatedServices, "service exists", "services exist"))
	}
	return text + conflictLines(r.ConflictKeys, r.Conflicts)
}
