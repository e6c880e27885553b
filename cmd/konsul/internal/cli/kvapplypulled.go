package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvsource"
	"github.com/neogan74/konsul/internal/repository"
)

const applyPulledHelp = "If `kv pull` has written SOURCE from the same cluster and prefix, the command\n" +
	"writes only the files that you have changed since, and keeps the changes of\n" +
	"others. If a file and its key have both changed, it writes nothing and exits\n" +
	"with 1. --overwrite makes the prefix equal to the files instead. See\n" +
	repository.URL + "docs/files.md#pull-edit-and-apply.\n\n"

// maxMergeNamed bounds the keys that a message about a merge names.
const maxMergeNamed = 10

// executeSource is execute. If the source needs it, it first merges that with the stored keys.
func (a *applyCommand) executeSource(cmd *cobra.Command, c *client.Client) error {
	o := &a.options
	if !a.source.NeedsStored(o.Prune) {
		return a.execute(cmd, c)
	}
	state, err := a.firstState(cmd.Context(), c, o.Prefix)
	if err != nil {
		return err
	}
	if state.Partial {
		return fmt.Errorf("the token may not read every key below %q; `konsul acl self` shows what it may do", o.Prefix)
	}
	if !o.From.IsZero() {
		state, err = stateAt(cmd.Context(), c, o.Prefix, o.From, state.Cluster)
		if err != nil {
			return err
		}
	}
	if err := a.source.Respell(state.Entries); err != nil {
		return invalidSource(err)
	}
	if a.source.Pulled == nil || !a.source.Pulled.IsFrom(state.Cluster, o.Prefix) {
		return a.executeWhole(cmd, c, state)
	}
	edits := a.source.Edits(o.Prune)
	if a.overwrite {
		err = a.executeWhole(cmd, c, state)
	} else {
		err = a.executeEdits(cmd, c, state)
	}
	// A failed call may leave the change unfinished, and a repetition needs all edits for it.
	if _, failed := errors.AsType[*client.Error](err); !failed && !o.DryRun {
		a.recordApplied(cmd, c, edits, err == nil)
	}
	return err
}

// stateAt reads the keys of a prefix as they were at a point.
func stateAt(
	ctx context.Context, c *client.Client, prefix string, at client.Point, cluster string,
) (client.PrefixState, error) {
	var meta client.Meta
	entries := map[string]client.Entry{}
	list := client.ListOptions{Prefix: prefix}
	for entry, err := range c.List(ctx, list, client.AsOf(at), client.InCluster(cluster), client.WithMeta(&meta)) {
		if err != nil {
			return client.PrefixState{}, err
		}
		entries[entry.Key] = entry
	}
	return client.PrefixState{Index: meta.Index, Cluster: cluster, Entries: entries}, nil
}

// executeWhole makes the prefix equal to the source, whatever others have changed.
func (a *applyCommand) executeWhole(cmd *cobra.Command, c *client.Client, state client.PrefixState) error {
	if a.source.Pulled != nil && a.source.Pulled.Incomplete && a.options.Prune {
		return &ExitError{Code: exitUsage, Err: fmt.Errorf("kv apply: the last `konsul kv pull` to %q could not "+
			"write or read every key, and --prune would delete these keys; omit --prune, or pull again without "+
			"errors and with a token that may read the whole prefix", a.source.Pulled.Path)}
	}
	return a.executeMerge(cmd, c, a.source.Replace(state.Entries), state)
}

// executeEdits writes only what the user has changed.
func (a *applyCommand) executeEdits(cmd *cobra.Command, c *client.Client, state client.PrefixState) error {
	o := &a.options
	m := a.source.Merge(state.Entries, o.Prune)
	conflict := a.conflictError(cmd, c, m.Conflicts)
	if conflict != nil && !o.Partial {
		return conflict
	}
	if len(m.Items) == 0 {
		return fmt.Errorf("nothing is written: the keys of all files below %q were deleted since the pull; "+
			"add --overwrite to create them again", o.Prefix)
	}
	if len(m.Newer) > 0 && !a.json {
		fmt.Fprintln(cmd.ErrOrStderr(), "keys that differ from the last pull, and are kept:",
			someKeys(m.Newer[:min(len(m.Newer), maxMergeNamed)], uint64(len(m.Newer))))
	}
	a.merges = true
	return cmp.Or(a.executeMerge(cmd, c, m, state), conflict)
}

// executeMerge writes a merge. The node compares with the merged state, so it also keeps the writes
// that follow it.
func (a *applyCommand) executeMerge(
	cmd *cobra.Command, c *client.Client, m kvsource.Merge, state client.PrefixState,
) error {
	o := &a.options
	o.From, o.Cluster = client.Point{Index: state.Index}, state.Cluster
	if o.Prune && m.Removes { // a deletion needs all items, because it is a missing one
		o.Items, o.TTLs = m.Items, m.TTLs
		return a.execute(cmd, c)
	}
	// The node gets no other key, so a write of one, such as a heartbeat, is no conflict. We count
	// those keys ourselves.
	maps.DeleteFunc(m.TTLs, func(key string, _ time.Duration) bool {
		_, isEdited := m.Edited[key]
		return !isEdited
	})
	extra := slices.DeleteFunc(slices.Sorted(maps.Keys(state.Entries)), func(key string) bool {
		_, isItem := m.Items[key]
		return isItem
	})
	return a.flow(cmd, func(o client.ApplyOptions) (r client.ApplyResult, err error) {
		o.Items, o.TTLs, o.Prune = m.Edited, m.TTLs, false
		if len(o.Items) > 0 {
			r, err = c.Changes().Apply(cmd.Context(), o)
		} else { // which a node refuses
			none := []client.Difference{}
			r.From, r.Differences, r.Keys, r.ConflictKeys = o.From.Index, none, none, none
		}
		r.Unchanged += uint64(len(m.Items) - len(m.Edited))
		r.Extra, r.ExtraKeys = uint64(len(extra)), extra[:min(len(extra), maxMergeNamed)]
		return r, err
	})
}

// conflictError names the keys and their last changes. It returns nil if there are none.
func (a *applyCommand) conflictError(cmd *cobra.Command, c *client.Client, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	var named []client.Difference
	for _, key := range keys[:min(len(keys), maxMergeNamed)] {
		d := client.Difference{Key: key}
		log, err := c.Changes().Log(cmd.Context(), client.LogOptions{Key: key, Limit: 1})
		if err == nil && len(log.Changes) > 0 { // or else the change is printed as unknown
			last := log.Changes[0]
			d.Index, d.Author, d.Message, d.Undoes = last.Index, last.Author, last.Message, last.Undoes
		}
		named = append(named, d)
	}
	outcome := "nothing is written"
	if a.options.Partial {
		outcome = "some keys are not written"
	}
	cause := "these keys and their files have both changed since the pull"
	advice := "move these files away, pull again, and repeat your edits in the new files; the pull keeps your " +
		"other edits"
	if a.source.Pulled.Base == nil {
		cause = "these keys differ from their files, and the pull has not recorded what it wrote"
		advice = "copy your edits elsewhere and pull again, or check the differences with `--overwrite --dry-run` " +
			"and write them with --overwrite"
	}
	code := exitFailed
	if a.options.DryRun {
		code = exitDiffers
	}
	return &ExitError{Code: code, Err: fmt.Errorf("kv apply: %s, because %s:%s\n%s",
		outcome, cause, keyLines(named, uint64(len(keys)), keyAndLastChange), advice)}
}

// recordApplied makes the stored edits the base of the next ones. If the apply is not complete, it
// asks the cluster which these are.
func (a *applyCommand) recordApplied(cmd *cobra.Command, c *client.Client, edits map[string]kvdir.Hash, complete bool) {
	if !complete && len(edits) > 0 {
		state, err := a.firstState(cmd.Context(), c, a.options.Prefix)
		if err != nil || a.source.Pulled.Base == nil || !a.source.Pulled.IsFrom(state.Cluster, a.options.Prefix) {
			return // the repeated command records them
		}
		maps.DeleteFunc(edits, func(name string, hash kvdir.Hash) bool {
			return hash != kvsource.StoredHash(state.Entries, a.options.Prefix+name)
		})
	}
	if len(edits) == 0 {
		return
	}
	err := kvdir.RecordApplied(a.source.Pulled.Path, edits)
	if err != nil && !errors.Is(err, kvdir.ErrBusy) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the apply is not recorded in the directory, so pull again before "+
			"the next edit: %s\n", Reason(err))
	}
}
