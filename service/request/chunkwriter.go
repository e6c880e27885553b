package request

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// retryTimeout bounds the retries of a chunk that was not applied. An election or a full queue
	// may last as long.
	retryTimeout = 30 * time.Second
	retryPause   = 100 * time.Millisecond
)

// ChunkWriter proposes the entries of a job that has many: an import or a rollback. It checks no
// permission and does not filter its views, so the operation must require all that it needs first.
type ChunkWriter struct {
	backend *Backend
	c       *Caller
	// ctx is the job's context, see BeginJob. request is the context from which it derives.
	ctx, request context.Context
	// index is that of the last applied entry; 0 = none.
	index uint64
	// unfinished names the large change that the next part continues; 0 = none.
	unfinished uint64
}

// NewChunkWriter returns a writer for the request with the context ctx. job derives from ctx; see
// BeginJob.
func NewChunkWriter(ctx, job context.Context, b *Backend, c *Caller) *ChunkWriter {
	return &ChunkWriter{backend: b, c: c, ctx: job, request: ctx}
}

// LastIndex returns the index of the last applied entry; 0 = none.
func (w *ChunkWriter) LastIndex() uint64 { return w.index }

// View opens the newest version. It retries while the node is not ready.
func (w *ChunkWriter) View() (v StateView, err error) {
	err = w.retry(func() error {
		ctx, cancel := context.WithTimeout(w.ctx, w.backend.cfg.ReadTimeout)
		defer cancel()
		v, _, err = w.backend.node.View(ctx, raftstore.ReadOptions{})
		return err
	})
	return v, err
}

// State returns the registry after all acknowledged writes, unfiltered.
func (w *ChunkWriter) State() (*registry.State, error) {
	v, err := w.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.State(w.ctx, "")
}

// Apply proposes one entry, notes its names for the audit log, and sets the caller's position. It
// proposes the entry again only if it was certainly not applied. The caller must check the code of
// the result.
func (w *ChunkWriter) Apply(m proto.Message) (res *command.Result, err error) {
	b := w.backend
	if err := b.MayWrite(); err != nil {
		return nil, err
	}
	NoteNames(w.c, m)
	if err := w.c.auditAhead(w.ctx, m); err != nil {
		return nil, err
	}
	err = w.retry(func() error {
		// w.ctx ends when the node drains, which would leave the outcome of this entry unknown.
		ctx, cancel := context.WithTimeout(w.request, b.cfg.WriteTimeout)
		defer cancel()
		res, err = b.submit(ctx, w.c, raftstore.Proposal{Command: m}, nil)
		return err
	})
	if err != nil {
		return nil, apierror.OfWrite(err)
	}
	w.index = res.Index
	leader, _, _ := b.node.Leader()
	SetPosition(w.c, Position{Index: res.Index, Leader: leader})
	return res, nil
}

// ApplyPart is Apply for the next transaction of one change. more says that others may follow, and
// the last one must then be applied even if it is empty. change names the change. Until the log has
// the format for that, each part is a change of its own.
func (w *ChunkWriter) ApplyPart(txn *command.Txn, more bool) (res *command.Result, change uint64, err error) {
	txn.Change, txn.More = w.unfinished, more && w.backend.node.Format() >= logformat.V7
	res, err = w.Apply(txn)
	if err != nil || res.Code != command.Result_OK {
		return res, 0, err
	}
	change = cmp.Or(txn.Change, res.Index)
	w.unfinished = 0
	if txn.More {
		w.unfinished = change
		failpoint.Hit("change.after-part")
	}
	return res, change, nil
}

// Unfinished returns the name of the change that still lacks its last part; 0 = none.
func (w *ChunkWriter) Unfinished() uint64 { return w.unfinished }

// NameUnfinished adds that change to the error of the job, if there is one.
func (w *ChunkWriter) NameUnfinished(e *apierror.Error) {
	if w.unfinished > 0 {
		e.Index = new(w.unfinished)
		e.Text += fmt.Sprintf("; change %d is unfinished", w.unfinished)
	}
}

// Continue makes the next parts belong to an unfinished change of an earlier request.
func (w *ChunkWriter) Continue(change uint64) { w.unfinished = change }

// retry repeats do for up to retryTimeout, as long as it certainly had no effect.
func (w *ChunkWriter) retry(do func() error) error {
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
