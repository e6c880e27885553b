package backup

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/neogan74/konsul/internal/snapshot"
)

const (
	// streamTimeout ends a backup of which the store reads nothing more. A bucket reads one part at
	// a time, which takes less than half of this at minDrainRate.
	streamTimeout = 10 * time.Minute
	costlyBytes   = 2 * partSize
)

var errStalled = fmt.Errorf("the backup made no progress for %v", streamTimeout)

// costlyError is the failure of a backup or of its check after more than costlyBytes. The usual
// cause is a full disk, which each try fills again, or a link that ends long transfers.
type costlyError struct{ error }

// saveNewest stores a backup of the node's newest state. Only SaveLast sets o.Stale.
func (s *Schedule) saveNewest(ctx context.Context, o Options) (Info, error) {
	o.Continuous = s.Increment > 0
	return s.save(ctx, o.Stale, func(ctx context.Context, w io.Writer, begin func(snapshot.Header)) error {
		o.Begin = begin
		_, _, err := s.Node.Backup(ctx, w, o)
		return err
	})
}

// saveAsFull stores a full backup of the state that an increment of saveNewest leads to.
func (s *Schedule) saveAsFull(ctx context.Context, increment Info) (Info, error) {
	h := increment.Header
	h.Since, h.SinceMarker = 0, 0
	return s.save(ctx, false, func(ctx context.Context, w io.Writer, begin func(snapshot.Header)) error {
		begin(h)
		return s.Node.BackupAt(ctx, w, h)
	})
}

// save streams the output of write into the store. write calls begin before its first byte, because
// the header decides the name.
//
// The stream pins old versions, and a write to a file system that hangs cannot be cancelled. So the
// stream ends, without waiting for Put, if ctx ends or the store reads nothing.
func (s *Schedule) save(
	ctx context.Context, atStop bool, write func(ctx context.Context, w io.Writer, begin func(snapshot.Header)) error,
) (Info, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(streamTimeout, func() { cancel(errStalled) })
	saved := Info{atStop: atStop}
	stream, stop := Pipe(func(w io.Writer) error {
		defer stalled.Stop()
		sealed := Seal(progressWriter{w, stalled}, s.Keys)
		if err := write(ctx, sealed, func(h snapshot.Header) { saved.Header = h }); err != nil {
			return err
		}
		return sealed.Close()
	})
	defer stop()
	defer context.AfterFunc(ctx, stop)()
	r := bufio.NewReader(&countingReader{r: stream, n: &saved.Size})
	_, err := r.Peek(1) // waits for begin
	if err == nil {
		saved.Name = saved.scheduledName()
		err = s.Store.Put(ctx, saved.Name, r)
	}
	if err == nil {
		return saved, nil
	}
	err = cmp.Or(context.Cause(ctx), err)
	if saved.Size > costlyBytes {
		err = costlyError{err}
	}
	return Info{}, err
}

// progressWriter restarts the timer of a stream with each write.
type progressWriter struct {
	w       io.Writer
	stalled *time.Timer
}

func (p progressWriter) Write(b []byte) (int, error) {
	p.stalled.Reset(streamTimeout)
	return p.w.Write(b)
}
