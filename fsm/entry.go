package fsm

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// entryTx is one entry being applied: the state that its handler reads and writes,
// and its time.
//
// The time of an entry is its own stamp, or the time in the state if that is
// later. Only entries that use the time write it, so a plain put does not.
type entryTx struct {
	*mvcc.Tx
	stamp  command.Stamp
	author string       // of the keys that the entry changes; see record.KV
	time   *record.Time // the time as this entry sees it; nil = not read yet
	work   work
	access bool   // the entry may have changed policies or tokens
	raised uint32 // the format to which the entry has raised the log; 0 = none
	// tokens outlasts the entry; see applyEntry.
	tokens *tokenIndex
	// tokenName decides which sessions the entry owns. Unlike author, no client can choose it.
	tokenName string
	// operator is set if the header lets the entry use the sessions of all owners.
	operator bool
	// message and undoes are those of the entry's transaction, for its annotation.
	message string
	undoes  uint64
	// change, more and independent are as in record.Annotation.
	change            uint64
	more, independent bool
	// droppedAt is the index of the entry if it drops the history, for its annotation.
	droppedAt uint64
	// deleted are the keys and prefixes that the entry has deleted so far.
	deleted []keys.Deletion
	// savedDeletions is the length of deleted at the savepoint; 0 if there is none.
	savedDeletions int

	// quota is that of the entry's header, and the entry may exceed it by reserve. outputs is the
	// size of the long outputs of checks in the entry so far.
	quota, reserve, outputs uint64
}

// work is the cost of an entry that its own size does not bound.
type work struct {
	records int // records that this entry has ended
	bytes   int // bytes of stored records that were read for their value or rewritten
	delayed int // bytes of the lock delays for deleted prefixes; see maxDeletedLockBytes
	// unfinished is set if the entry has reached its bound, and later entries must
	// continue.
	unfinished bool
}

func (w *work) add(records, bytes int) {
	w.records += records
	w.bytes += bytes
}

// atWorkLimit reports whether an entry that ends records has reached its bound and leaves
// the rest to the next entry.
func (tx *entryTx) atWorkLimit() bool {
	return tx.work.records >= command.MaxExpiriesPerTick || tx.work.bytes >= command.MaxStoredBytes
}

// overByteLimit reports whether a transaction has compared or rewritten more bytes
// than it may.
func (tx *entryTx) overByteLimit() bool {
	return tx.work.bytes > command.MaxStoredBytes
}

func (tx *entryTx) begin(t *mvcc.Tx, stamp command.Stamp) {
	*tx = entryTx{Tx: t, stamp: stamp, tokens: tx.tokens}
}

// Savepoint makes Rollback keep the entry's writes so far. The entry must have no message.
func (tx *entryTx) Savepoint() {
	tx.Tx.Savepoint()
	tx.savedDeletions = len(tx.deleted)
}

// ReleaseSavepoint makes Rollback undo the whole entry again.
func (tx *entryTx) ReleaseSavepoint() {
	tx.Tx.ReleaseSavepoint()
	tx.savedDeletions = 0
}

// Rollback undoes the entry's writes, or those since the savepoint.
func (tx *entryTx) Rollback() {
	tx.Tx.Rollback()
	tx.time = nil
	tx.deleted = tx.deleted[:tx.savedDeletions]
	tx.message = ""
	tx.undoes = 0
	tx.change, tx.more, tx.independent = 0, false, false
}

// end stores the entry's deletions, all in one write, and its annotation.
func (tx *entryTx) end() error {
	annotation := &record.Annotation{
		Time: tx.stamp.Wall, ClusterTime: tx.stamp.Cluster,
		Message: tx.message, Undoes: tx.undoes, DroppedAt: tx.droppedAt,
		Independent: tx.independent, Change: tx.change, More: tx.more,
	}
	// Without an author, the writes of different tokens can share an annotation.
	if len(tx.deleted) > 0 || tx.change > 0 {
		annotation.Author = tx.author
	}
	if len(tx.deleted) > 0 {
		if err := keys.AddDeletions(tx, tx.Set, tx.deleted); err != nil {
			return err
		}
	}
	return tx.Annotate(annotation)
}

// markModified records in kv that this entry is its last change.
func (tx *entryTx) markModified(kv *record.KV) {
	kv.ModifyIndex = tx.Index()
	kv.Time = tx.stamp.Wall
	kv.Author = tx.author
}

// timeRecord reads the time record, once.
func (tx *entryTx) timeRecord() (*record.Time, error) {
	if tx.time == nil {
		t, err := tx.Time()
		if err != nil {
			return nil, fmt.Errorf("reading the time: %w", err)
		}
		tx.time = t
	}
	return tx.time, nil
}

// now returns the entry's time, for comparisons only: a time that is stored must
// come from deadline.
func (tx *entryTx) now() (int64, error) {
	t, err := tx.timeRecord()
	if err != nil {
		return 0, err
	}
	return max(t.Now, tx.stamp.Cluster), nil
}

// deadline returns the entry's time plus ttl nanoseconds. It also moves the state's
// time up to the entry's, so that no later entry has an earlier time.
func (tx *entryTx) deadline(ttl int64) (int64, error) {
	now, err := tx.now()
	if err != nil {
		return 0, err
	}
	if now > tx.time.Now {
		tx.time.Now = now
		if err := tx.SetTime(tx.time); err != nil {
			return 0, fmt.Errorf("writing the time: %w", err)
		}
	}
	return now + min(ttl, math.MaxInt64-now), nil
}

// lease sets the deadline of a subject to ttl nanoseconds from now.
func (tx *entryTx) lease(subject []byte, ttl int64) error {
	deadline, err := tx.deadline(ttl)
	if err != nil {
		return err
	}
	return tx.SetLease(subject, deadline)
}

// read decodes the record under a stored key into m; false if there is none.
func (tx *entryTx) read(stored []byte, m proto.Message) (bool, error) {
	return keys.Read(tx, stored, m)
}

// setRecord encodes and writes a record.
func setRecord(tx *entryTx, stored []byte, m proto.Message) error {
	b, err := keys.EncodeRecord(m)
	if err != nil {
		return fmt.Errorf("encoding %q: %w", stored, err)
	}
	tx.Set(stored, b)
	return nil
}
