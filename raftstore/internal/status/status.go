// Package status has the errors that describe the outcome of a request, and their codes between
// nodes.
package status

import (
	"context"
	"errors"
	"slices"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// Package raftstore documents these errors.
var (
	ErrNoLeader       = errors.New("no leader")
	ErrNotLeader      = errors.New("not the leader")
	ErrNotReady       = errors.New("node is not ready")
	ErrOverloaded     = errors.New("overloaded")
	ErrShuttingDown   = errors.New("node is shutting down")
	ErrOutcomeUnknown = errors.New("outcome unknown: it may or may not have been applied")
	ErrRemoved        = errors.New("node was removed from the cluster")
	ErrNotMember      = errors.New("node is not a member of the cluster")
)

// Code identifies an error between nodes. Names and numbers are part of the protocol: never change
// or reuse one.
type Code struct {
	Name   string // for package cluster
	Err    error
	number uint16 // for Encode
}

// Codes are the errors that keep their meaning between nodes. An error that wraps several has the
// name of the first, so an unknown outcome comes before all refusals, and the vaguest is last.
var Codes = []Code{
	{"outcome_unknown", ErrOutcomeUnknown, peer.CodeUser + 6},
	{"wrong_cluster", datadir.ErrWrongCluster, peer.CodeUser + 7},
	{"removed", ErrRemoved, peer.CodeUser + 8},
	{"not_leader", ErrNotLeader, peer.CodeUser + 1},
	{"not_member", ErrNotMember, peer.CodeUser + 9},
	{"no_leader", ErrNoLeader, peer.CodeUser + 0},
	{"shutting_down", ErrShuttingDown, peer.CodeUser + 4},
	{"overloaded", ErrOverloaded, peer.CodeUser + 3},
	{"disk_full", datadir.ErrDiskFull, peer.CodeUser + 5},
	{"not_ready", ErrNotReady, peer.CodeUser + 2},
}

// Unknown returns ErrOutcomeUnknown with the text of cause. It does not wrap cause, which may be
// the refusal of a later step or attempt, so that no caller concludes that nothing was applied.
// The result still matches context.Canceled or context.DeadlineExceeded if cause does.
func Unknown(cause error) error {
	e := &unknownError{text: cause.Error(), is: []error{ErrOutcomeUnknown}}
	if !errors.Is(cause, ErrOutcomeUnknown) {
		e.text = ErrOutcomeUnknown.Error() + ": " + e.text
	}
	for _, ended := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(cause, ended) {
			e.is = append(e.is, ended)
		}
	}
	return e
}

// UnknownIf returns Unknown(err) if an earlier step or attempt may have changed something, and
// otherwise err.
func UnknownIf(changed bool, err error) error {
	if changed {
		return Unknown(err)
	}
	return err
}

type unknownError struct {
	text string
	is   []error
}

func (e *unknownError) Error() string   { return e.text }
func (e *unknownError) Unwrap() []error { return e.is }

// NotApplied reports whether err says that the command was not applied and never will be, so
// that repeating it is safe.
func NotApplied(err error) bool {
	if errors.Is(err, ErrOutcomeUnknown) {
		return false
	}
	for _, c := range Codes {
		if errors.Is(err, c.Err) {
			return true
		}
	}
	return false
}

// Encode gives an error of this package its number; any other error is returned as it is. An error
// that wraps several gets the number of an unknown outcome, or else the lowest.
func Encode(err error) error {
	var matches []uint16
	for _, c := range Codes {
		if errors.Is(err, c.Err) {
			matches = append(matches, c.number)
			if errors.Is(c.Err, ErrOutcomeUnknown) {
				break
			}
		}
	}
	if len(matches) == 0 {
		return err
	}
	return &peer.Error{Code: slices.Min(matches), Text: err.Error()}
}

// Decode is DecodeFrom for an error of the leader.
func Decode(e *peer.Error) error { return DecodeFrom("leader", e) }

// DecodeFrom restores the meaning of another node's error, and puts node before its text. An error
// without a known code is ErrOutcomeUnknown.
func DecodeFrom(node string, e *peer.Error) error {
	text := node + ": " + e.Text
	for _, c := range Codes {
		if e.Code == c.number {
			return &remoteError{is: c.Err, text: text}
		}
	}
	switch e.Code {
	case peer.CodeBusy:
		return &remoteError{is: ErrOverloaded, text: text}
	case peer.CodeUnknownMethod:
		return &remoteError{is: ErrNotReady, text: text}
	}
	return &remoteError{is: ErrOutcomeUnknown, text: text}
}

// remoteError has the other node's text and wraps the local sentinel error.
type remoteError struct {
	is   error
	text string
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.is }
