package service

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/raftstore"
)

const (
	// retryTimeout bounds the retries of a chunk that was not applied. An election or a full queue
	// may last as long.
	retryTimeout = 30 * time.Second
	retryPause   = 100 * time.Millisecond
)

// chunkWriter proposes the entries of a job that has many: an import or a rollback. It checks no
// permission and does not filter its views, so the operation must require all that it needs first.
type chunkWriter struct {
	c *Caller
	// ctx is the job's context, see Caller.beginJob. request is the context from which it derives.
	ctx, request context.Context
	// index is that of the last applied entry; 0 = none.
	index uint64
}

// view opens the newest version. It retries while the node is not ready.
func (w *chunkWriter) view() (v StateView, err error) {
	err = w.retry(func() error {
		ctx, cancel := context.WithTimeout(w.ctx, w.c.s.cfg.ReadTimeout)
		defer cancel()
		v, _, err = w.c.s.node.View(ctx, raftstore.ReadOptions{})
		return err
	})
	return v, err
}

// state returns the registry after all acknowledged writes, unfiltered.
func (w *chunkWriter) state() (*registry.State, error) {
	v, err := w.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.State(w.ctx, "")
}

// apply proposes one entry, notes its names for the audit log, and sets the caller's position. It
// proposes the entry again only if it was certainly not applied. The caller must check the code of
// the result.
func (w *chunkWriter) apply(t command.Type, m proto.Message) (res *command.Result, err error) {
	s := w.c.s
	if err := s.mayWrite(); err != nil {
		return nil, err
	}
	w.c.note(m)
	if err := w.c.auditAhead(w.ctx, t, m); err != nil {
		return nil, err
	}
	err = w.retry(func() error {
		// w.ctx ends when the node drains, which would leave the outcome of this entry unknown.
		ctx, cancel := context.WithTimeout(raftstore.WithRequestID(w.request, w.c.RequestID), s.cfg.WriteTimeout)
		defer cancel()
		res, err = w.c.submit(ctx, t, m, "", nil)
		return err
	})
	if err != nil {
		return nil, outcome(err)
	}
	w.index = res.Index
	leader, _, _ := s.node.Leader()
	w.c.setPosition(Position{Index: res.Index, Leader: leader})
	return res, nil
}

// retry repeats do for up to retryTimeout, as long as it certainly had no effect.
func (w *chunkWriter) retry(do func() error) error {
	deadline := time.Now().Add(retryTimeout)
	for {
		err := do()
		if err == nil || !raftstore.NotApplied(err) || time.Now().After(deadline) || w.ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(retryPause):
		case <-w.ctx.Done():
			return err
		}
	}
}
