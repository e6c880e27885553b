package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvsource"
	"github.com/neogan74/konsul/internal/repository"
)

// applyCommand is one run of `konsul kv apply`.
type applyCommand struct {
	*kvFlags
	options                                  client.ApplyOptions
	yes, keysOnly, showStored, numberedLists bool
	noVerify                                 bool
	// copies is set if the items are stored keys, which can expire or end with a session.
	copies  bool
	exclude []string
	source  kvsource.Keys

	overwrite bool
	// merges is set if the apply keeps what others have changed since a pull.
	merges bool

	fromBackup bool
	backup     restoreInput
	keyFile    keyFile
}

func kvApply(f *kvFlags, node LocalNode) *cobra.Command {
	a := &applyCommand{kvFlags: f, keyFile: keyFile{node: node}}
	o := &a.options
	cmd := &cobra.Command{
		Use:   "apply --prefix PREFIX [--backup] SOURCE...",
		Short: "Make a prefix equal to a directory, a YAML or JSON file, or a backup",
		Long: "Make the keys below PREFIX equal to SOURCE, which is a directory, a YAML or\n" +
			"JSON file, a backup, or `-`. The command prints the difference, asks for\n" +
			"confirmation if standard input is a terminal, writes the keys that differ, and\n" +
			"prints an undo command. See\n" +
			repository.URL + "docs/files.md#apply-a-file.\n\n" +
			"In a directory, the path of each file is a key. The file's bytes are the\n" +
			"value, including a final newline. The command leaves out hidden files and the\n" +
			"leftovers of editors and file managers, names them, and does not prune their\n" +
			"keys. A name in another Unicode form than its key, as on macOS, finds that key.\n" +
			"Symbolic links must stay within the directory. A link on the path to SOURCE\n" +
			"must stay within its git checkout or, without one, within its own directory.\n\n" +
			"--exclude takes a pattern as in .gitignore, without `!`, for the part of a key\n" +
			"after PREFIX. The keys that match are neither written nor pruned.\n\n" +
			"A YAML file must end in .yaml or .yml, or have no extension. Other formats,\n" +
			"such as .env, .properties and a dump of etcd, are refused.\n\n" +
			"In a YAML or JSON file, nested maps become paths:\n\n" +
			"  db: {host: a}     the key db/host with the value a\n" +
			"  version: 1.10     the text as written: 1.10\n" +
			"  ports: [80, 443]  one value in JSON, with the types of YAML: [80,443]\n" +
			"                    with --numbered-lists, the keys ports/0 and ports/1\n" +
			"  name:             no key, as for null and {}; write \"\" for an empty value\n\n" +
			"YAML anchors and `!!binary` work. Custom tags, duplicate keys and several\n" +
			"documents in one file are errors. If a source is invalid or has no keys,\n" +
			"nothing is written and the exit status is 2.\n\n" +
			"A source is also invalid if the value of a .json, .yaml or .yml key\n" +
			"does not parse, or if it would replace a stored YAML or JSON document by a\n" +
			"value that is none. --no-verify skips these checks.\n\n" +
			"A file from `konsul export` or `consul kv export` keeps the names of its keys,\n" +
			"which must all be below PREFIX. It must not have flags, TTLs, services, nodes\n" +
			"or keys that are not UTF-8.\n\n" +
			"The stored values may be secrets that SOURCE does not have, so the difference\n" +
			"shows removed lines only on a terminal or with --show-stored. Otherwise it\n" +
			"counts them, and shows only lines of SOURCE.\n\n" +
			"Written keys keep their flags. Keys lose their TTL, unless `kv pull` has\n" +
			"recorded it in the directory. If a key is locked or another client changes it\n" +
			"meanwhile, the command writes nothing and exits with 1. With --partial it\n" +
			"writes the other keys.\n\n" +
			applyPulledHelp + applyBackupHelp,
		Example: "  konsul kv apply --prefix app/ config/ --prune --exclude '*.md'\n" +
			"  konsul kv apply --prefix app/ app.yaml --dry-run --keys-only\n" +
			"  konsul kv apply --prefix app/ --backup monday.snap tuesday.snap\n" +
			"  konsul kv apply --prefix app/ --backup s3://backups/konsul --until 48h",
		Args: args(1, maxBackupFiles),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Prefix == "" {
				return usage(cmd, "--prefix with a value is required")
			}
			o.Prefix = withSlash(o.Prefix)
			if err := a.chooseSource(cmd, args); err != nil {
				return err
			}
			if err := a.readSource(cmd, args); err != nil {
				return err
			}
			return f.stream(cmd, "kv apply", func(c *client.Client) error { return a.executeSource(cmd, c) })
		},
	}
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "the prefix of the keys; a missing slash at its end is added")
	cmd.Flags().BoolVar(&o.Prune, "prune", false, "delete the keys that SOURCE does not have")
	cmd.Flags().StringArrayVar(&a.exclude, "exclude", nil,
		"neither write nor prune the keys that match this `pattern`; may be repeated")
	a.registerPlan(cmd)
	cmd.Flags().BoolVar(&a.numberedLists, "numbered-lists", false,
		"give each element of a list its own key, as Traefik expects")
	cmd.Flags().BoolVar(&a.noVerify, "no-verify", false, "accept JSON and YAML values that do not parse")
	cmd.Flags().BoolVar(&a.overwrite, "overwrite", false,
		"for a pulled directory, also revert what others have changed since the pull")
	a.registerBackup(cmd)
	return cmd
}

// registerPlan adds the flags of flow.
func (a *applyCommand) registerPlan(cmd *cobra.Command) {
	o := &a.options
	cmd.Flags().BoolVar(&o.Partial, "partial", false,
		"write the other keys if some are locked or were changed meanwhile")
	registerMessage(cmd, &o.Message)
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "change nothing, and exit with 4 if there are differences")
	cmd.Flags().Var(pointFlag{&o.From}, "keep-after", keepAfterHelp)
	cmd.Flags().BoolVar(&a.keysOnly, "keys-only", false, "print no values")
	cmd.Flags().BoolVar(&a.showStored, "show-stored", false,
		"print the stored values even if the output is not a terminal")
	cmd.Flags().BoolVar(&a.yes, "yes", false, "skip the confirmation prompt")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if a.keysOnly && a.showStored {
			return usage(cmd, "--keys-only and --show-stored exclude each other")
		}
		return nil
	}
}

// readSource sets the source and the items.
func (a *applyCommand) readSource(cmd *cobra.Command, paths []string) error {
	keys, err := a.readKeys(cmd, paths)
	if exit, isExplained := errors.AsType[*ExitError](err); isExplained {
		return &ExitError{Code: exitUsage, Err: exit.Err}
	}
	if err != nil {
		return invalidSource(err)
	}
	a.options.Items = keys.Items
	a.options.Flags = keys.Flags
	a.options.TTLs = keys.TTLs
	a.source = keys
	return nil
}

// invalidSource keeps the lines of err, which explain would join.
func invalidSource(err error) error {
	return &ExitError{Code: exitUsage, Err: &explained{text: "kv apply: " + escapeControls(err.Error()), cause: err}}
}

func (a *applyCommand) readKeys(cmd *cobra.Command, paths []string) (kvsource.Keys, error) {
	if a.fromBackup {
		return a.readBackup(cmd, paths)
	}
	keys, err := kvsource.Read(paths[0], cmd.InOrStdin(), kvsource.Options{
		Prefix:        a.options.Prefix,
		NumberedLists: a.numberedLists,
		Exclude:       a.exclude,
	})
	if err == nil && !a.noVerify {
		err = checkItems(cmd.Context(), keys.Items)
	}
	return keys, err
}

func (a *applyCommand) execute(cmd *cobra.Command, c *client.Client) error {
	return a.flow(cmd, func(o client.ApplyOptions) (client.ApplyResult, error) {
		return c.Changes().Apply(cmd.Context(), o)
	})
}

// flow shows the plan, asks, writes and reports. send calls the node, first for the plan.
func (a *applyCommand) flow(cmd *cobra.Command, send func(client.ApplyOptions) (client.ApplyResult, error)) error {
	o := a.options
	var plan client.ApplyResult
	return writeFlow[client.ApplyResult]{
		name: "kv " + cmd.Name(), dryRun: o.DryRun, yes: a.yes, alwaysPlans: true,
		send: func(dryRun bool) (client.ApplyResult, error) {
			o.DryRun = dryRun
			result, err := send(o)
			if !dryRun {
				result.Differences = plan.Differences
			}
			return result, err
		},
		review: func(r client.ApplyResult, asks bool) (string, error) {
			plan, o.From, o.Cluster = r, client.Point{Index: r.From}, r.Cluster
			return a.review(cmd, plan, asks)
		},
		resume: func(client.ApplyResult) (string, bool) { return "--keep-after " + number(plan.From), true },
		report: func(r client.ApplyResult) error { return a.report(cmd, r) },
	}.run(cmd)
}

// review checks and prints the differences of a plan; see writeFlow. It removes their values if the
// output must have none.
func (a *applyCommand) review(cmd *cobra.Command, plan client.ApplyResult, asks bool) (question string, err error) {
	if err := a.checkEdits(cmd.Context(), plan.Differences); err != nil {
		return "", err
	}
	// The values of a backup were stored, so they may be secrets too.
	if a.keysOnly || (a.fromBackup && a.hidesStored(cmd)) {
		hideValues(plan.Differences)
	}
	if plan.Withheld > 0 && !a.options.DryRun {
		return "", nil // the differences would look as if they were written
	}
	if plan.Transactions > 0 {
		question = a.describe(plan, true)
	}
	switch {
	case !a.json:
		err = printPlan(cmd.OutOrStdout(), plan, a.hidesStored(cmd))
	case asks && question != "":
		err = printPlan(cmd.ErrOrStderr(), plan, a.hidesStored(cmd))
	}
	if plan.Transactions > 1 && !asks && !a.json && !a.options.DryRun {
		fmt.Fprintln(cmd.ErrOrStderr(), question)
	}
	return question, err
}

// hidesStored reports whether the output must omit stored values, because it may go to a log.
func (a *applyCommand) hidesStored(cmd *cobra.Command) bool {
	return !a.showStored && !isTerminal(cmd.OutOrStdout())
}

func printPlan(w io.Writer, plan client.ApplyResult, hidesStored bool) error {
	all := plan.Created + plan.Updated + plan.Deleted
	if shown := uint64(len(plan.Differences)); shown < all {
		fmt.Fprintf(w, "the difference is too large: only %d of its %d keys are shown\n", shown, all)
	}
	return printDifferences(w, plan.Differences, hidesStored)
}

// report prints the result, and returns an error unless the keys are equal to the source.
func (a *applyCommand) report(cmd *cobra.Command, r client.ApplyResult) error {
	if a.hidesStored(cmd) {
		for i := range r.Differences {
			r.Differences[i].Before = nil
		}
	}
	doc := map[string]any{
		"from":           r.From,
		"transactions":   r.Transactions,
		"differences":    r.Differences,
		"created":        r.Created,
		"updated":        r.Updated,
		"deleted":        r.Deleted,
		"unchanged":      r.Unchanged,
		"extra":          r.Extra,
		"skipped":        r.Skipped,
		"conflicts":      r.Conflicts,
		"withheld":       r.Withheld,
		"extra_keys":     keyObjects(r.ExtraKeys),
		"skipped_keys":   keyObjects(r.SkippedKeys),
		"conflict_keys":  r.ConflictKeys,
		"omitted_keys":   keyObjects(a.source.Omitted),
		"ignored_keys":   keyObjects(a.source.Ignored),
		"excluded_keys":  keyObjects(a.source.Excluded),
		"respelled_keys": keyObjects(a.source.Respelled),
		"keys":           r.Keys,
		"author":         r.Author,
	}
	if !r.HistoryExcluded {
		addUndo(cmd, doc, r.Indexes, r.LastIndex)
	}
	kept := r.Skipped + r.Conflicts + r.Withheld
	differ := plural(kept, "key still differs", "keys still differ")
	switch err := a.doneWithUndo(cmd, doc, a.describe(r, a.options.DryRun)); {
	case err != nil:
		return err
	case a.options.DryRun && r.Transactions+kept > 0:
		return &ExitError{Code: exitDiffers}
	case r.Conflicts > 0 && a.merges:
		return fmt.Errorf("%s from the source; a new apply (one without --keep-after) keeps the later changes, "+
			"and names the files that conflict with them", differ)
	case r.Conflicts > 0:
		return fmt.Errorf("%s from the source; a new %s (one without --keep-after) overwrites the later changes",
			differ, cmd.Name())
	case r.Skipped > 0 && a.copies:
		return fmt.Errorf("%s from the source; a new %s takes the current keys, unless a session holds them",
			differ, cmd.Name())
	case r.Skipped > 0:
		return fmt.Errorf("%s from the source; start a new apply when the locks are released", differ)
	}
	return nil
}

func keyObjects(names []string) []wire.EncodedKey {
	objects := make([]wire.EncodedKey, len(names))
	for i, name := range names {
		objects[i] = wire.KeyOf([]byte(name))
	}
	return objects
}

func (a *applyCommand) describe(r client.ApplyResult, isPlan bool) string {
	created := plural(r.Created, "key", "keys")
	text := fmt.Sprintf("%s created, %d updated, %d deleted, %d unchanged", created, r.Updated, r.Deleted, r.Unchanged)
	if isPlan {
		text = fmt.Sprintf("plan from index %d: create %s, update %d, delete %d and leave %d unchanged",
			r.From, created, r.Updated, r.Deleted, r.Unchanged)
	}
	if r.Withheld > 0 {
		text = "nothing is written, because some keys are locked or have changed; --partial writes the other " +
			plural(r.Withheld, "key", "keys")
	}
	text += replacedLines(r)
	if r.Transactions > 1 && r.Withheld == 0 {
		text += fmt.Sprintf("\nnot atomic: the changes take %d transactions, "+
			"and readers can see the states between them", r.Transactions)
	}
	skipped := "keys that are locked, and are kept"
	if a.copies {
		skipped = skippedHeading
	}
	text += keysLine(skipped, r.SkippedKeys, r.Skipped)
	text += conflictLines(r.ConflictKeys, r.Conflicts)
	text += keysLine("keys that are not in the source, and stay without --prune", r.ExtraKeys, r.Extra)
	omitted := "names that are omitted, because they have no value"
	if a.fromBackup {
		omitted = "keys that are omitted, because they were to end with a session"
	}
	line := func(what string, all []string) string {
		const named = 10 // as in the other lists; --json has all
		return keysLine(what, all[:min(len(all), named)], uint64(len(all)))
	}
	return text + line(omitted, a.source.Omitted) +
		line("files that are left out, because they are hidden or leftovers", a.source.Ignored) +
		line("names that --exclude leaves out", a.source.Excluded) +
		line("keys whose files have their names in another Unicode form", a.source.Respelled)
}

// replacedLines returns further lines about the keys that someone has changed by hand, for
// example to repair them during an incident. It returns "" if there are none.
func replacedLines(r client.ApplyResult) string {
	var others []client.Difference
	for _, d := range r.Keys {
		if d.Index > 0 && (d.Author != r.Author || d.Undoes > 0) {
			others = append(others, d)
		}
	}
	if len(others) == 0 {
		return ""
	}
	heading := "\nwarning: the source replaces an undo or a write of another author"
	if uint64(len(r.Keys)) < r.Created+r.Updated+r.Deleted+r.Withheld {
		heading += ", at least in these keys"
	}
	return heading + ":" + keyLines(others, 0, keyAndLastChange)
}
