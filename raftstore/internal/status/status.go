// Package status has the errors that describe the outcome of a request, and their codes between
// nodes.
package status

import (
	"context"
	"errors"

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

// codes are the errors that keep their meaning between nodes. Codes are part of the protocol:
// never change or reuse one. The first match wins, so an unknown outcome comes before all refusals.
var codes = []struct {
	code uint16
	err  error
}{
	{peer.CodeUser + 6, ErrOutcomeUnknown},
	{peer.CodeUser + 0, ErrNoLeader},
	{peer.CodeUser + 1, ErrNotLeader},
	{peer.CodeUser + 2, ErrNotReady},
	{peer.CodeUser + 3, ErrOverloaded},
	{peer.CodeUser + 4, ErrShuttingDown},
	{peer.CodeUser + 5, datadir.ErrDiskFull},
	{peer.CodeUser + 7, datadir.ErrWrongCluster},
	{peer.CodeUser + 8, ErrRemoved},
	{peer.CodeUser + 9, ErrNotMember},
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
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return true
		}
	}
	return false
}

// Encode gives an error of this package its code; any other error is returned as it is.
func Encode(err error) error {
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return &peer.Error{Code: c.code, Text: err.Error()}
		}
	}
	return err
}

// Decode is DecodeFrom for an error of the leader.
func Decode(e *peer.Error) error { return DecodeFrom("leader", e) }

// DecodeFrom restores the meaning of another node's error, and puts node before its text. An error
// without a known code is ErrOutcomeUnknown.
func DecodeFrom(node string, e *peer.Error) error {
	text := node + ": " + e.Text
	for _, c := range codes {
		if e.Code == c.code {
			return &remoteError{is: c.err, text: text}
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
