package fsm

import (
	"fmt"
	"slices"
	"sync"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// formats says which format the log has at an index. It is record.Format in memory, so
// that applying an entry does not have to read it. A replay gets the same format for
// the same index, even if the engine already has later entries.
type formats struct {
	mu    sync.RWMutex
	since []uint64
}

func (f *formats) at(index uint64) uint32 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	format := command.Format1
	for _, raised := range f.since {
		if raised < index {
			format++
		}
	}
	return format
}

func (f *formats) set(since []uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.since = since
}

// applyFormatRaise raises the format for the entries after this one. It never lowers
// it.
func applyFormatRaise(tx *entryTx, m *command.FormatRaise) (*command.Result, error) {
	if m.Format > command.NewestFormat {
		return nil, fmt.Errorf("%w: the log continues in format %d, this version reads up to %d", command.ErrUndecodable, m.Format, command.NewestFormat)
	}
	res := answer(tx, command.Result_OK)
	var rec record.Format
	if _, err := tx.read(keys.FormatKey(), &rec); err != nil {
		return nil, err
	}
	have := command.Format1 + uint32(len(rec.Since))
	if m.Format <= have {
		return res, nil
	}
	for range m.Format - have {
		rec.Since = append(rec.Since, tx.Index())
	}
	tx.formats.set(slices.Clone(rec.Since))
	return res, setRecord(tx, keys.FormatKey(), &rec)
}

// Format returns the format of the next entry, as far as this node has applied the log.
func (f *FSM) Format() uint32 { return f.formats.at(f.db.Published() + 1) }

// load reads the formats from the engine, at the start and after the state was replaced.
func (f *formats) load(db *mvcc.DB) error {
	view, err := db.View()
	if err != nil {
		return fmt.Errorf("reading the log's format: %w", err)
	}
	defer view.Close()
	var rec record.Format
	if _, err := keys.Read(view, keys.FormatKey(), &rec); err != nil {
		return err
	}
	f.set(rec.Since)
	return nil
}
