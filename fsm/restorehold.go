package fsm

import (
	"context"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/snapshot"
)

// WithHold makes a restore hold the state that it replaces (store.Store.Hold), so that the restore
// can be taken back. The caller saves and removes these states.
func WithHold() Option {
	return func(f *FSM) { f.holds = true }
}

// hold holds the state before c, which the state at the index restore is about to replace.
func (f *FSM) hold(c *restoreCommit, restore uint64) error {
	if !f.holds {
		return nil
	}
	id, err := clusterID(c.view)
	if err != nil {
		return err
	}
	counts := f.db.Counts()
	h, err := f.backupHeader(snapshot.Header{
		ClusterID: id,
		Index:     c.view.Index(),
		CreatedAt: time.Now().UnixNano(), //nolint:forbidigo // a date
		Keys:      counts.Keys,
		Services:  counts.Services,
		Format:    c.format,
	}, 0)
	if err == nil {
		err = f.db.Store().Hold(context.Background(), restore, h)
	}
	if err != nil {
		return fmt.Errorf("keeping the replaced state: %w", err)
	}
	return nil
}
