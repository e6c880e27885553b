// Package history records the changes of each commit, and reads the past from them: earlier states,
// the changes for a watch, the log for people, and the index of a time. It decides which records
// have a history and how long it stays. Package changelog has its files, and a Storage the recent
// states.
package history

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/noise"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// Dir is the name of the directory with the change logs, inside Options.Root.
const Dir = "history"

// Storage has the recent states, from its GC watermark on. Any goroutine may call its methods.
type Storage interface {
	// Published returns the newest index that readers may see.
	Published() uint64
	// Watermark returns the GC watermark: the oldest index whose state the engine has. It never
	// passes the index of the last Sync.
	Watermark() uint64
	// TemporaryBytes returns how much disk the engine uses only for a while; 0 if that is unknown.
	TemporaryBytes() int64
	// Newest opens the published state.
	Newest() (State, error)
	// Record reads a stored key at an index, which need not be published yet. It returns nil if the
	// key is absent.
	Record(index uint64, key []byte) (record []byte, version uint64, err error)
	// Records is Record for the wanted keys with a prefix, in order. It stops at an error of fn.
	Records(index uint64, prefix []byte, wanted func(key []byte) bool, fn func(key, record []byte) error) error
}

// Options configures Open.
type Options struct {
	Limits
	// Root is the directory that contains Dir. If it is empty, the history is in memory.
	Root string
	// EncryptionKey is the engine's; nil for none.
	EncryptionKey []byte
	// Start is the index of the last restore or drop; see History.Start.
	Start uint64
	// Logger must not be nil.
	Logger hclog.Logger
	// Observe, if not nil, is called at the end of Backlog.Next and Reader.Log, for metrics.
	Observe func(begin time.Time, err error)
}

// History has the past of a Storage. Any goroutine may read it. Only the one that writes to the
// engine may call Add, Drop, DropPrefixes and Replaced.
type History struct {
	opts    Options
	log     hclog.Logger
	engine  Storage
	closing context.Context

	// The registry has its own log, so that flapping checks do not push out the changes of keys.
	keys, registry namedLog
	recorder       recorder
	noise          *noise.Detector
	// logScans bounds how many calls of Reader.Log run at a time.
	logScans *fair.Pool

	start atomic.Uint64             // see Start
	kept  atomic.Pointer[keptIndex] // see Keep
	// fetching is Report.Fetching.
	fetching atomic.Bool
	copy     copyState
	// report is the last result of Report.
	report atomic.Pointer[Report]
}

// namedLog is one of the two change logs.
type namedLog struct {
	*changelog.Log
	name    string
	eighths int64 // its part of the limits in bytes
	asked   attempts
	turns   turns
}

func sealer(key []byte) *encryption.Sealer { return encryption.DeriveSealer(key, "history") }

// IsEarly is changelog.IsEarly for the history with this Options.Root and Options.EncryptionKey.
func IsEarly(root string, key []byte) bool {
	return changelog.IsEarly(changelog.Options{Dir: filepath.Join(root, Dir, "keys"), Sealer: sealer(key)})
}

// Open opens the logs, and continues after the engine's published index. The logs may be ahead of
// it; the first commit cuts them.
//
// Recording stops when closing ends, and calls that wait then return its cause. The engine must
// stay readable until then.
func Open(closing context.Context, engine Storage, o Options) (_ *History, err error) {
	o.Limits = o.WithDefaults()
	h := &History{opts: o, log: o.Logger, engine: engine, closing: closing, logScans: fair.NewPool(maxLogScans)}
	h.keys = namedLog{name: "keys", eighths: 7}
	h.registry = namedLog{name: "registry", eighths: 1}
	for _, l := range h.logs() {
		files := changelog.Options{
			Logger: h.log,
			Limits: func(size int64) changelog.Limits { return h.limits(size, l.eighths) },
		}
		if o.Root != "" && !o.Off {
			files.Dir = filepath.Join(o.Root, Dir, l.name)
			files.Sealer = sealer(o.EncryptionKey)
		}
		if l == &h.keys {
			files.HasBecomeNoise = h.hasBecomeNoise
			files.WholeAfter = h.wholeAfter
			files.ShortLived = o.ShortLived
		}
		l.Log, err = changelog.Open(files)
		if err != nil {
			return nil, fmt.Errorf("opening the history: %w", err)
		}
	}
	h.loadBusyStreaks()
	h.recorder.init(h)
	h.continueAfter(o.Start, engine.Published())
	h.recorder.running.Go(h.recorder.run)
	return h, nil
}

// Close closes the files. The context of Open must have ended.
func (h *History) Close() {
	h.recorder.running.Wait()
	h.saveBusyStreaks()
	for _, l := range h.logs() {
		if err := l.Close(); err != nil {
			h.log.Warn("cannot close a file of the history; the next start completes it", "error", err)
		}
	}
}

// Sync makes the history up to index durable, because no replay will write it again. A
// failure of the history's files must not stop the node, so the errors are those of Wait.
func (h *History) Sync(ctx context.Context, index uint64) error {
	if err := h.Wait(ctx, index); err != nil {
		return err
	}
	for _, l := range h.logs() {
		if err := l.Sync(); err != nil {
			h.log.Warn("cannot sync the history, so a crash would leave a gap in it", "error", err)
		}
	}
	h.saveBusyStreaks()
	return nil
}

// Replaced continues after the index of a snapshot that has replaced the engine's state, and sets
// Start. The changes up to it are a gap; see Fill. The caller has called Sync after its last Add.
func (h *History) Replaced(start, index uint64) {
	h.continueAfter(start, index)
	h.ExpectCopy()
}

// continueAfter continues after index, at a start or after a snapshot. The recorder is idle.
func (h *History) continueAfter(start, index uint64) {
	h.start.Store(start)
	h.dropLogsUpTo(start)
	h.recorder.continueAfter(index)
}

// Drop raises Start to index, so that earlier states cannot be read any more. Call it before Add
// of that index; the recorder then removes their files.
func (h *History) Drop(index uint64) {
	if index > h.start.Load() {
		h.start.Store(index)
	}
}

// DroppedPrefix says that the users' keys with a prefix have no history up to an index.
type DroppedPrefix = changelog.DroppedPrefix

// DropPrefixes sets the list of all dropped prefixes, and keeps its slices. Their changes cannot be
// read on return. The recorder removes them from the files; Purge waits for that.
func (h *History) DropPrefixes(all []DroppedPrefix) { h.keys.DropPrefixes(all) }

// LastDrop returns Start, or the index of the last dropped prefix if that is higher.
func (h *History) LastDrop() uint64 { return max(h.Start(), h.keys.LastDrop()) }

// LastUnwanted returns an index after which no change is removed on purpose. Whoever has a copy of
// an earlier change may serve it only if the history still has it.
func (h *History) LastUnwanted() uint64 {
	if len(h.opts.ShortLived) > 0 {
		return max(h.LastDrop(), h.engine.Watermark())
	}
	return h.LastDrop()
}

// IsShortLived reports whether a user's key has a prefix of Limits.ShortLived.
func (h *History) IsShortLived(key []byte) bool {
	return slices.ContainsFunc(h.opts.ShortLived, func(prefix string) bool {
		return bytes.HasPrefix(key, []byte(prefix))
	})
}

// Purge returns when the history is within its limits, and its files have no dropped change. That
// includes the changes of Limits.ShortLived up to the watermark.
func (h *History) Purge(ctx context.Context) error {
	if err := h.Wait(ctx, h.engine.Published()); err != nil {
		return err
	}
	for _, l := range h.logs() {
		if err := l.Purge(ctx); err != nil {
			return fmt.Errorf("rewriting the history: %w", err)
		}
	}
	return nil
}

func (h *History) dropLogsUpTo(index uint64) {
	for _, l := range h.logs() {
		if err := l.DropUpTo(index); err != nil {
			h.log.Error("cannot remove the files of the dropped history; retrying", "error", err)
		}
	}
}

// Start returns the index of the last restore, or of the last entry that dropped the
// history; 0 = none. No member has an earlier state.
func (h *History) Start() uint64 { return h.start.Load() }

// Oldest returns the index after which the history has every change of the records with a stored
// prefix, which must belong to one kind that has a history. It falls when a gap is filled.
func (h *History) Oldest(prefix []byte) uint64 {
	return h.oldest(h.logOf(prefix), prefixFilter(prefix, nil))
}

// oldest returns the index after which a log has every change that matches, or will have them when
// the recorder has caught up.
func (h *History) oldest(l *namedLog, f changelog.Filter) uint64 {
	return max(l.Oldest(h.Recorded(), f), l.LastDropOf(f), h.start.Load())
}

// Size returns the size of the files, in bytes.
func (h *History) Size() int64 { return h.keys.Size() + h.registry.Size() }

// Covers reports whether the changes of a stored key belong in the history.
func (h *History) Covers(stored []byte) bool { return h.logOf(stored) != nil }

func (h *History) logs() []*namedLog { return []*namedLog{&h.keys, &h.registry} }

// logOf returns the log with the changes of a stored key, or of a prefix within one kind of record.
// It returns nil for records without a history, such as the lease that a heartbeat writes.
func (h *History) logOf(stored []byte) *namedLog {
	switch kind, _ := keys.KindOf(stored); kind {
	// A rollback needs the session of a lock, and an increment the marker of its backup.
	case keys.KindKV, keys.KindAnnotation, keys.KindSession, keys.KindHeld, keys.KindBackups:
		return &h.keys
	case keys.KindService, keys.KindCheck, keys.KindNode, keys.KindGone, keys.KindUserEvent:
		return &h.registry
	}
	return nil
}

// between returns the changes above one index and up to another, which the recorder has written.
func (l *namedLog) between(after, upTo uint64) changelog.Range {
	return l.Range(changelog.After(after), changelog.After(upTo))
}

// usersKeys selects the keys of all users.
var usersKeys = prefixFilter([]byte(keys.KVPrefix), nil)

// prefixFilter selects the stored keys with a prefix, from start on.
func prefixFilter(prefix, start []byte) changelog.Filter {
	if bytes.Compare(start, prefix) < 0 {
		start = prefix
	}
	return changelog.Filter{From: start, To: keys.PrefixEnd(prefix)}
}

// observe reports a read of changes that has ended with *err.
func (h *History) observe(begin time.Time, err *error) {
	if h.opts.Observe != nil {
		h.opts.Observe(begin, *err)
	}
}
