package sim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// Bucket is the destination of the nodes' continuous backups, in memory. It implements
// backup.Store.
type Bucket struct {
	// outages counts the active faults that make requests slow, and let them fail.
	outages atomic.Int64
	// damaged counts the files that a fault has cut or removed.
	damaged atomic.Int64

	mu    sync.Mutex
	files map[string][]byte
}

var errOutage = errors.New("the bucket has an outage")

// request runs do. During an outage the request or its response may be lost.
func (b *Bucket) request(ctx context.Context, do func()) error {
	outage := b.outages.Load() > 0
	if outage {
		_ = sleep.For(ctx, rand.N(2*time.Second)) // ctx is checked next
	}
	if ctx.Err() != nil || (outage && rand.IntN(3) == 0) {
		return errOutage
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
	if outage && rand.IntN(2) == 0 {
		return errOutage
	}
	return nil
}

func (*Bucket) String() string { return "bucket" }

// List implements backup.Store.
func (b *Bucket) List(ctx context.Context, prefix string) (found []backup.Info, err error) {
	err = b.request(ctx, func() {
		for name, data := range b.files {
			rest, matches := strings.CutPrefix(name, prefix)
			if matches && !strings.Contains(rest, "/") {
				found = append(found, backup.Info{Name: name, Size: int64(len(data))})
			}
		}
	})
	return found, err
}

// Open implements backup.Store.
func (b *Bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	var data []byte
	err := b.request(ctx, func() { data = b.files[name] })
	if err == nil && data == nil {
		err = backup.ErrNotFound
	}
	return io.NopCloser(bytes.NewReader(data)), err
}

// Put implements backup.Store.
func (b *Bucket) Put(ctx context.Context, name string, r io.Reader) error {
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return b.request(ctx, func() { b.files[name] = data })
}

// Remove implements backup.Store.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	return b.request(ctx, func() { delete(b.files, name) })
}

// Sweep implements backup.Store.
func (*Bucket) Sweep(context.Context, hclog.Logger) {}

// frozen returns a bucket with the present files, and without faults.
func (b *Bucket) frozen() *Bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Bucket{files: maps.Clone(b.files)}
}

// damage cuts or removes one of the newest files, and returns its name.
func (b *Bucket) damage(rnd *rand.Rand) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	names := slices.Sorted(maps.Keys(b.files))
	if len(names) == 0 {
		return "nothing"
	}
	b.damaged.Add(1)
	name := pick(rnd, names[max(len(names)-5, 0):]...)
	if rnd.IntN(2) == 0 {
		delete(b.files, name)
	} else {
		b.files[name] = b.files[name][:len(b.files[name])/2]
	}
	return name
}
