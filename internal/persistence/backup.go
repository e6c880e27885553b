package persistence

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Backup implements Engine.
func (s *standalone) Backup(path string) error {
	dir, name, err := backup.Locate(s.backupDir, path)
	if err != nil {
		return err
	}
	if s.db.Closed() {
		return mvcc.ErrClosed
	}
	_, err = dir.Save(s.stream, backup.Name{Path: name, Replace: true})
	return err
}

func (s *standalone) stream(w io.Writer) (h snapshot.Header, f snapshot.Footer, err error) {
	s.mu.Lock() // so that counts and index match
	index := s.db.Published()
	view, err := s.db.Snapshot(index)
	counts := s.db.Counts()
	s.mu.Unlock()
	if err != nil {
		return h, f, err
	}
	defer view.Close()
	h = snapshot.Header{Index: index, CreatedAt: time.Now().UnixNano(), Keys: counts.Keys, Services: counts.Services} //nolint:forbidigo // a date
	f, err = view.WriteTo(context.Background(), w, h)
	return h, f, err
}

// Restore implements Engine.
func (s *standalone) Restore(path string) error {
	dir, name, err := backup.Locate(s.backupDir, path)
	if err != nil {
		return err
	}
	if s.db.Closed() {
		return mvcc.ErrClosed
	}
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	ctx := context.Background()
	chain, err := backup.NewChain(ctx, nil, []backup.File{f}, []string{path}, nil)
	if err != nil {
		return err
	}
	src, err := chain.Source(ctx, nil)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.db.Closed() {
		return mvcc.ErrClosed
	}
	// Versions continue above those of the backup's source and of this engine.
	h := chain.Header
	next, err := snapshot.NextIndex(h, time.Now(), s.log.Warn)
	if err != nil {
		return fmt.Errorf("restoring %s: %w", path, err)
	}
	h.ClusterID, h.Index = "", max(next, s.next)
	if err := s.db.ReplaceFrom(ctx, mvcc.NewRestored(readable{src}, h, nil, false)); err != nil {
		return fmt.Errorf("restoring %s: %w", path, err)
	}
	s.next = h.Index + 1
	return s.restartServices()
}

// restartServices continues from the time stored in a restored state; mu is held.
func (s *standalone) restartServices() error {
	v, err := s.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	s.base, err = v.Time()
	if err != nil {
		return err
	}
	s.opened = time.Now()
	s.keepTidy() // there may be deadlines
	return nil
}

// readable checks the records of a backup for an engine that has no state machine.
type readable struct{ snapshot.Source }

// Next implements snapshot.Source. It returns snapshot.ErrCorrupt for a record that cannot be read.
func (s readable) Next() (snapshot.Record, error) {
	r, err := s.Source.Next()
	if err != nil {
		return r, err
	}
	kind, _ := keys.KindOf(r.Key)
	if err := keys.CheckSize(r); err != nil {
		return r, err
	}
	if kind == keys.KindNone {
		return r, fmt.Errorf("%w: record %q is of a kind that this version does not know", snapshot.ErrCorrupt, r.Key)
	}
	if m := kind.Record(); m != nil {
		if err := keys.DecodeRecord(r.Value, m); err != nil {
			return r, fmt.Errorf("%w: record %q: %w", snapshot.ErrCorrupt, r.Key, err)
		}
	}
	return r, nil
}
