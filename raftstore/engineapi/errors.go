package engineapi

import (
	"errors"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/raftstore"
)

var (
	// ErrUnavailable wraps the reasons for which the store has not applied a valid call.
	ErrUnavailable = errors.New("store is unavailable")
	// ErrCorrupt means that files in the data directory are damaged.
	ErrCorrupt = errors.New("Corruption detected") //nolint:staticcheck // programs compare this text
	// ErrTxDone means that the transaction was committed or rolled back.
	ErrTxDone = errors.New("transaction is already committed or rolled back")
	// ErrBadData means that the data for ImportData is not in the shape of ExportData.
	ErrBadData = errors.New("invalid import data")
)

// convert converts an error of the store to the Engine's own, where it has one.
func (e *Engine) convert(err error) error {
	var limit *command.LimitError
	switch {
	case err == nil, errors.Is(err, raftstore.ErrOutcomeUnknown):
		return err
	case errors.As(err, &limit):
		return fmt.Errorf("%w: %w", keys.ErrEntryTooLarge, err)
	case e.isClosed(): // ErrShuttingDown is no proof of that: it may come from the leader
		return fmt.Errorf("%w: %w", mvcc.ErrClosed, err)
	case raftstore.NotApplied(err):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return convertFileError(err)
}

// convertFileError gives a problem of the files one error, whichever layer has found it.
func convertFileError(err error) error {
	switch {
	case errors.Is(err, raftstore.ErrLocked):
		return fmt.Errorf("%w: %w", mvcc.ErrLocked, err)
	case errors.Is(err, raftstore.ErrDamaged), errors.Is(err, mvcc.ErrCorrupt):
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	case store.IsNoSpace(err):
		return fmt.Errorf("%w: %w", raftstore.ErrDiskFull, err)
	}
	return err
}
