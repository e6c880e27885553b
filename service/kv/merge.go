package kv

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/internal/textdiff"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// maxMergeBytes bounds the work of one undo. It counts each key with its three versions.
const maxMergeBytes = 8 << 20

// Reasons why a key is not merged. They may reach the log of a pipeline, so none quotes a value.
var (
	errMergeMissing = errors.New("the key was created or deleted")
	errMergeLeased  = errors.New("a version has a lock or a TTL")
	errMergeBinary  = errors.New("a version is not text")
	errMergeFlags   = errors.New("the flags were changed again")
	errMergeSize    = errors.New("the merged value would be too large")
	errMergeBudget  = errors.New("the change has too much text for one merge; name fewer keys")
)

// MergeOptions make an undo revert only the lines of its change in a text that was edited again.
type MergeOptions struct {
	// At is the index of the state whose values are merged; 0 = the newest. A key that has changed
	// after it is a conflict. So the MergeAt of a dry run stores exactly the values of its preview.
	At uint64
	// NoVerify accepts a merged JSON or YAML value that does not parse.
	NoVerify bool
	// Preview gets the stored and the merged value of each key. Only a dry run calls it.
	Preview func(Difference) error
}

// Versions has a key before a change, after it, and now; nil = missing.
type Versions struct{ Before, After, Now *record.KV }

// NeedsMerge reports whether a later write prevents a plain undo of the change.
func (v Versions) NeedsMerge() bool {
	return !Satisfies(v.After, v.Before) && !Satisfies(v.Now, v.Before) && !Satisfies(v.Now, v.After)
}

// CheckMergeable returns the reason why no lines of the key can be merged, if there is one.
func (v Versions) CheckMergeable() error {
	for _, version := range []*record.KV{v.Before, v.After, v.Now} {
		switch {
		case version == nil:
			return errMergeMissing
		case version.Session != "" || version.Deadline != 0:
			return errMergeLeased
		case textdiff.IsBinary(version.Value):
			return errMergeBinary
		}
	}
	return nil
}

// Merge returns the value and the flags of Now without the change, or the reason why it cannot.
// The versions must pass CheckMergeable.
func (v Versions) Merge() (*record.KV, error) {
	flags := v.Now.Flags
	if flags == v.After.Flags {
		flags = v.Before.Flags
	} else if flags != v.Before.Flags && v.Before.Flags != v.After.Flags {
		return nil, errMergeFlags
	}
	text, err := textdiff.Merge(string(v.After.Value), string(v.Now.Value), string(v.Before.Value))
	if err != nil {
		return nil, err
	}
	if len(text) > command.MaxValueLen {
		return nil, errMergeSize
	}
	return &record.KV{Value: []byte(text), Flags: flags}, nil
}

// merger plans the writes of an undo with MergeOptions. Its decisions depend only on its three
// states, so a dry run and the later request agree, even on different nodes.
type merger struct {
	MergeOptions
	keys *KV
	plan *planner
	now  request.View
	// spent is the part of maxMergeBytes that earlier keys have used.
	spent int
}

// revert is planner.revert, but merges a key that was edited again.
func (m *merger) revert(change Difference, before request.View) error {
	key := change.Key
	now, err := request.OptionalKV(m.now, key)
	if err != nil {
		return err
	}
	v := Versions{Before: change.Before, After: change.After, Now: now}
	if !v.NeedsMerge() {
		return m.plan.revert(change, before)
	}
	if reason := v.CheckMergeable(); reason != nil {
		return m.refuse(key, v, reason)
	}
	last := versionOf(now)
	if err := last.readAnnotation(m.now); err != nil {
		return err
	}
	if last.Undoes == m.plan.commit.undoes { // among repeated lines, a second merge could remove more
		return m.addDone(key, v)
	}
	m.spent += change.size() + len(now.Value)
	if m.spent > maxMergeBytes {
		return m.refuse(key, v, errMergeBudget)
	}
	return m.mergeKey(key, v)
}

// mergeKey adds the write of the merged value, or counts why there is none.
func (m *merger) mergeKey(key []byte, v Versions) error {
	// The preview reveals values, so the token must still have its permission.
	if err := cmp.Or(m.plan.commit.mayContinue(), m.plan.mayWrite(key)); err != nil {
		return err
	}
	merged, reason := v.Merge()
	if reason != nil {
		return m.refuse(key, v, reason)
	}
	if Satisfies(v.Now, merged) {
		return m.addDone(key, v)
	}
	problem, err := m.checkSyntax(syntax.Edit{Key: string(key), Old: v.Now.Value, New: merged.Value})
	if err != nil {
		return err
	}
	if problem != nil {
		m.plan.report.unparsable++
		err := fmt.Errorf("line %d of the merged value does not parse as %s", problem.Line, problem.Language)
		return m.refuse(key, v, err)
	}
	d := Difference{Key: key, Before: v.Now, After: merged}
	if m.plan.dryRun {
		if err := m.Preview(d); err != nil {
			return err
		}
	}
	return m.plan.addMerged(d, m.now)
}

// checkSyntax returns the problem of a merged value. A check that does not finish is an error,
// because the next attempt could otherwise store a key that the preview has refused.
func (m *merger) checkSyntax(e syntax.Edit) (*syntax.Problem, error) {
	if m.NoVerify {
		return nil, nil
	}
	problem, err := m.keys.CheckSyntax(m.plan.ctx, m.plan.caller, e)
	if problem != nil && problem.Line == 0 {
		return nil, apierror.BadRequest("the merged value of %.200q %s; try again, or skip the syntax check",
			e.Key, problem)
	}
	return problem, err
}

// addDone is for a key that no longer has the lines of the change. As in a repeated plain undo, the
// condition of its write fails, and the committer then looks for an earlier attempt.
func (m *merger) addDone(key []byte, v Versions) error {
	return m.plan.addMerged(Difference{Key: key, Before: v.After, After: v.Now}, m.now)
}

// refuse counts a key as a conflict.
func (m *merger) refuse(key []byte, v Versions, reason error) error {
	since := Difference{Key: key, Before: v.After, After: v.Now}
	return m.plan.report.addConflict(m.plan.ctx, m.now, since, reason.Error())
}
