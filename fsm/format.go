package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// readFormat returns the format of the log in a state. A handler whose effect differs between
// formats calls it with its transaction, so that a replay has the same effect.
func readFormat(state keys.Getter) (uint32, error) {
	var rec record.Format
	_, err := keys.Read(state, keys.FormatKey(), &rec)
	return max(rec.Format, logformat.First), err
}

// applyFormatRaise raises the format for the entries after this one. It never lowers it.
func applyFormatRaise(tx *entryTx, m *command.FormatRaise) (*command.Result, error) {
	if m.Format > logformat.Newest {
		return nil, fmt.Errorf("%w: the log continues in format %d, this version reads up to %d",
			command.ErrUndecodable, m.Format, logformat.Newest)
	}
	res := resultOf(tx, command.Result_OK)
	if have, err := readFormat(tx); err != nil || m.Format <= have {
		return res, err
	}
	tx.raised = m.Format
	return res, setRecord(tx, keys.FormatKey(), &record.Format{Format: m.Format})
}

// Format returns the format of the next entry, as far as this node has applied the log.
func (f *FSM) Format() uint32 { return f.format.Load() }

// loadFormat reads the format from the engine, at the start and after the state was replaced.
func (f *FSM) loadFormat() error {
	view, err := f.db.View()
	if err != nil {
		return fmt.Errorf("reading the log's format: %w", err)
	}
	defer view.Close()
	format, err := readFormat(view)
	f.format.Store(format)
	return err
}
