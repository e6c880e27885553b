package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/internal/textdiff"
)

// minTTL is the shortest TTL that a node accepts.
const minTTL = 100 * time.Millisecond

// maxEditRounds bounds the attempts to write a key that another client changes all the time.
const maxEditRounds = 20

// editCommand is one run of kv edit.
type editCommand struct {
	*kvFlags
	yes, noVerify, raw, showStored bool
	message                        string

	cmd    *cobra.Command
	client *client.Client
	key    string
	file   *editFile
	// stored is the version that value replaces; its ModifyIndex is 0 if the key does not exist.
	stored client.Entry
	value  []byte
}

func kvEdit(f *kvFlags) *cobra.Command {
	e := &editCommand{kvFlags: f}
	cmd := &cobra.Command{
		Use:   "edit KEY",
		Short: "Change a key in your editor",
		Long: "Open the value of a key in the editor of VISUAL or EDITOR, or else in vi\n" +
			"(Notepad on Windows). Then show the difference, ask, write the key, and print\n" +
			"the undo command. A missing key is created. An unchanged file writes nothing.\n\n" +
			"The key keeps its flags and the rest of its TTL. The value keeps its line\n" +
			"endings, and gets no final newline if it had none. A locked key is refused,\n" +
			"and so is a binary value without --raw.\n\n" +
			"If another client changes the key meanwhile, the two edits are merged, and you\n" +
			"see the result. If they overlap, or if JSON or YAML no longer parses, you can\n" +
			"edit again or write the value anyway. With --yes the command then fails.\n\n" +
			"Only you can read the temporary file. It is removed unless it has an edit that\n" +
			"was neither written nor discarded. The error then names the file.",
		Example: "  konsul kv edit config/shop/data -m 'more connections for the sale'\n" +
			"  VISUAL='code --wait' konsul kv edit app/config.json",
		Args:              keyArgs(1, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := keyboard(cmd); err != nil && !e.yes {
				return err
			}
			what := "kv edit " + readable([]byte(args[0]))
			return f.stream(cmd, what, func(c *client.Client) error {
				e.cmd, e.client, e.key = cmd, c, args[0]
				return e.run(what)
			})
		},
	}
	cmd.Flags().BoolVar(&e.yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&e.noVerify, "no-verify", false, "accept JSON or YAML that does not parse")
	cmd.Flags().BoolVar(&e.raw, "raw", false, "store the exact bytes of the file, and allow a binary value")
	cmd.Flags().BoolVar(&e.showStored, "show-stored", false,
		"show the lines of the difference without a terminal, too; they may be secrets")
	registerMessage(cmd, &e.message)
	return cmd
}

func (e *editCommand) run(what string) (err error) {
	e.stored, err = e.read(e.cmd.Context())
	if err != nil {
		return err
	}
	if !e.raw && textdiff.IsBinary(e.stored.Value) {
		return usage(e.cmd, "%s: the value is binary, and a text editor could damage it: add --raw to edit it", what)
	}
	e.value = e.stored.Value
	e.file = &editFile{raw: e.raw, original: e.value}
	ctx, stop := e.file.catchSignals(e.cmd.Context())
	defer stop()
	if err := e.file.create(e.key); err != nil {
		return err
	}
	index, err := e.editAndWrite(ctx)
	if err != nil && !errors.Is(err, errDiscarded) && e.file.hasEdit() {
		err = explain(what, err)
		return &ExitError{Code: ExitCode(err), Err: fmt.Errorf("%w\n%s", err, e.file.keptNote())}
	}
	if err := e.file.remove(); err != nil {
		fmt.Fprintln(e.cmd.ErrOrStderr(), "warning: a copy of the value remains:", err)
	}
	if err != nil {
		return err
	}
	return e.report(index)
}

// read returns the newest version of the key.
func (e *editCommand) read(ctx context.Context) (client.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	entry, err := e.client.Get(ctx, e.key)
	switch {
	case client.IsNotFound(err):
		return client.Entry{Flags: e.stored.Flags}, nil
	case err == nil && entry.Session != "": // an undo would not write it either
		return entry, fmt.Errorf("the key is locked by session %s: wait for its release, "+
			"or write it with `konsul kv put`", entry.Session)
	case entry.ExpiresIn > 0, entry.ModifyIndex == e.stored.ModifyIndex && e.stored.ExpiresIn > 0:
		// The rest is 0 just before the key expires, and a write would then make it permanent.
		entry.ExpiresIn = max(entry.ExpiresIn, minTTL)
	}
	return entry, err
}

// editAndWrite returns the index of its write; 0 if none was needed.
func (e *editCommand) editAndWrite(ctx context.Context) (uint64, error) {
	for {
		edited, err := e.file.edit(ctx, e.cmd, e.value, e.json)
		if err != nil {
			return 0, err
		}
		e.value = edited
		index, err := e.write(ctx)
		if !errors.Is(err, errEditAgain) {
			return index, err
		}
	}
}

// write stores the value once the user has seen how it differs from the one that it replaces. It
// reads the key again after the question, which may stay open for hours: the TTL has run on, and
// after a restore the same index can stand for another value.
func (e *editCommand) write(ctx context.Context) (uint64, error) {
	confirmed := false
	for range maxEditRounds {
		if bytes.Equal(e.value, e.stored.Value) {
			return 0, nil
		}
		base := e.stored
		now, err := e.read(ctx)
		if err != nil {
			return 0, err
		}
		e.stored = now
		var conflict error
		if !bytes.Equal(base.Value, now.Value) || (base.ModifyIndex != 0 && now.ModifyIndex == 0) {
			confirmed = false
			conflict = e.merge(base)
		}
		if !confirmed {
			if err := e.review(ctx, conflict); err != nil {
				return 0, err
			}
			confirmed = true
			continue
		}
		index, err := e.put(ctx)
		if !client.IsCASConflict(err) {
			return index, err
		}
	}
	return 0, errors.New("nothing is written, because another client keeps changing the key")
}

// merge adds the changes since base to the value, or returns why it cannot.
func (e *editCommand) merge(base client.Entry) error {
	if e.stored.ModifyIndex == 0 {
		return errors.New("the key was deleted or has expired meanwhile")
	}
	other := describeLastChange(client.Difference{Index: e.stored.ModifyIndex, Author: e.stored.Author})
	e.show("the key was written meanwhile, in "+other, base, e.stored.Value)
	if slices.ContainsFunc([][]byte{base.Value, e.value, e.stored.Value}, textdiff.IsBinary) {
		return errors.New("your value would replace that change: binary values cannot be merged")
	}
	merged, err := textdiff.Merge(string(base.Value), string(e.value), string(e.stored.Value))
	if err != nil {
		return fmt.Errorf("your value would replace that change: %w", err)
	}
	fmt.Fprintln(e.cmd.ErrOrStderr(), "your edit is merged with that change")
	e.value = []byte(merged)
	return nil
}

// review shows the write, and returns nil if it may be made. conflict may be nil.
func (e *editCommand) review(ctx context.Context, conflict error) error {
	if bytes.Equal(e.value, e.stored.Value) { // the other client has made the same edit
		return nil
	}
	verb := "this updates "
	if e.stored.ModifyIndex == 0 {
		verb = "this creates "
	}
	e.show(verb+readable([]byte(e.key)), e.stored, e.value)
	objection := errors.Join(conflict, e.checkSyntax(ctx))
	if e.yes {
		return objection
	}
	if objection == nil {
		return askAboutEdit(ctx, e.cmd, "Continue?", "yes")
	}
	fmt.Fprintln(e.cmd.ErrOrStderr(), objection)
	return askAboutEdit(ctx, e.cmd, "Write it anyway?", "anyway")
}

func (e *editCommand) checkSyntax(ctx context.Context) error {
	if e.noVerify {
		return nil
	}
	problem := syntax.Edit{Key: e.key, Old: e.stored.Value, New: e.value}.Check(ctx)
	switch {
	case problem == nil:
		return nil
	case e.yes:
		return usage(e.cmd, "%q %s; nothing is written: correct it, or add --no-verify", e.key, problem)
	}
	return fmt.Errorf("the value %s", problem)
}

// show prints a heading and a difference. It hides the lines if they may go to a pipeline's log.
func (e *editCommand) show(heading string, before client.Entry, value []byte) {
	out := e.cmd.ErrOrStderr()
	if !e.showStored && !isTerminal(out) {
		fmt.Fprintln(out, heading+"; the lines may be secrets, and --show-stored prints them")
		return
	}
	after := before
	after.Value = value
	fmt.Fprint(out, heading, "\n", entryDiff(&before, &after))
}

func (e *editCommand) put(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	options := []client.WriteOption{
		client.CAS(e.stored.ModifyIndex), client.Flags(e.stored.Flags), client.Message(e.message),
	}
	if e.stored.ExpiresIn > 0 {
		options = append(options, client.TTL(e.stored.ExpiresIn))
	}
	result, err := e.client.Put(ctx, e.key, e.value, options...)
	return result.ModifyIndex, err
}

func (e *editCommand) report(index uint64) error {
	name := readable([]byte(e.key))
	doc := struct {
		wire.EncodedKey
		Written     bool   `json:"written"`
		ModifyIndex uint64 `json:"modify_index,omitempty"`
		Undo        string `json:"undo,omitempty"`
	}{EncodedKey: wire.KeyOf([]byte(e.key))}
	if index == 0 {
		return e.done(e.cmd, doc, "nothing is written: the edit does not change "+name)
	}
	doc.Written, doc.ModifyIndex, doc.Undo = true, index, undoCommand(e.cmd, index)
	err := e.done(e.cmd, doc, fmt.Sprintf("%s is set (index %d)", name, index))
	if !e.json {
		fmt.Fprintln(e.cmd.ErrOrStderr(), "undo:", doc.Undo)
	}
	return err
}
