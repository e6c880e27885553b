// Package statecheck checks that the records of a state are valid and consistent with each
// other. A file may have correct checksums and inconsistent records, and a state machine
// that continues from such records can stop every replica. See "Checking a state" in fsm/DESIGN.md.
//
// It reads a state once, in key order, and keeps no more than one record in memory. Records
// of two kinds that must match are compared by sums (balance).
//
// This package is not meant for other modules: its API may change in any release.
package statecheck

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Backup checks src, a backup from any source, while it is read: Next returns
// snapshot.ErrCorrupt, with the record and the problem, if the state machine could not
// continue from its records. io.EOF means that all records are consistent. The records of
// an increment are only checked one by one; check the merged state for the rest.
func Backup(src snapshot.Source) snapshot.Source {
	c := newChecker(src)
	if index := snapshot.MaxIndex(c.now); c.header.Index > index {
		c.err = fmt.Errorf("%w: its index %d is above %d, the highest index that a cluster can have reached",
			snapshot.ErrCorrupt, c.header.Index, index)
	}
	return c
}

// Replicated checks src, a state that other replicas have too. As in Backup, a record is
// an error if the state machine could not apply entries to it. Records that are only
// inconsistent with each other are reported to warn and accepted: every replica has them,
// and a follower that refused them could never catch up.
func Replicated(src snapshot.Source, warn func(error)) snapshot.Source {
	c := newChecker(src)
	c.warn = warn
	return c
}

// maxTime is above the cluster time of every cluster, in nanoseconds since it began. With the
// longest TTL on top of it, it fits into an int64 until the year 2150. It grows faster than cluster
// time, so a cluster that restored a backup at the bound writes later backups below it.
func maxTime(now time.Time) int64 {
	const year = 365 * 24 * int64(time.Hour)
	since := max(now.UnixNano(), 0) //nolint:forbidigo // a date
	return 30*year + since + since/8
}

// check checks one record. rest is its key without the prefix of its kind, m its
// message.
type check func(c *checker, r snapshot.Record, rest []byte, m proto.Message) error

// checks has one entry for each kind of record.
var checks = [keys.KindEnd]check{
	keys.KindKV:                checkKV,
	keys.KindService:           checkService,
	keys.KindCheck:             checkNodeCheck,
	keys.KindSession:           checkSession,
	keys.KindNode:              checkNode,
	keys.KindUserEvent:         checkUserEvent,
	keys.KindACL:               checkACL,
	keys.KindACLPolicy:         checkACLPolicy,
	keys.KindACLToken:          checkACLToken,
	keys.KindACLLoginRule:      checkACLLoginRule,
	keys.KindACLRevocations:    checkACLRevocations,
	keys.KindRevoked:           checkRevoked,
	keys.KindCluster:           checkCluster,
	keys.KindFormat:            checkFormat,
	keys.KindBackups:           checkBackups,
	keys.KindMember:            checkMember,
	keys.KindIdempotency:       checkIdempotencyResult,
	keys.KindIdempotencyQueue:  checkQueue,
	keys.KindIdempotencyShare:  checkShare,
	keys.KindIdempotencyWindow: checkWindow,
	keys.KindTime:              checkTime,
	keys.KindLease:             checkLease,
	keys.KindDue:               checkDue,
	keys.KindGone:              checkGone,
	keys.KindDelay:             checkDelay,
	keys.KindHeld:              checkHeld,
	keys.KindAnnotation:        checkAnnotation,
	keys.KindDropped:           checkDropped,
	keys.KindLogEvents:         checkLogEvents,
	keys.KindDeletions:         checkDeletions,
	keys.KindRestore:           checkRestore,
	keys.KindRestoreChunk:      checkRestoreChunk,
	keys.KindReset:             checkReset,
	keys.KindRegistry:          checkRegistry,
	keys.KindAccount:           checkRegistry,
}

type checker struct {
	snapshot.Source
	header   snapshot.Header
	warn     func(error) // nil: inconsistent records are an error
	err      error
	now      time.Time
	messages [keys.KindEnd]proto.Message
	seed     maphash.Seed
	buf      []byte

	// The sums over the records that were read.
	keys, services uint64
	acl            record.Acl // the number of policies and tokens in their common record, minus the number read so far
	time           record.Time
	locks          locks
	deadlines      deadlines
	leases         balance // of the records with a TTL, and those stored
	idempotency    idempotency
	restore        pieces
}

// locks are the held keys.
type locks struct {
	balance        // in the records of keys and in those of sessions
	held    uint64 // how many keys are held
	counted uint64 // the sum of the sessions' counts
}

// deadlines are those in the records that have one, and in the index of deadlines.
type deadlines struct {
	balance
	earliest [keys.DueQueues]int64 // 0 = none
	latest   int64
}

// missed reports whether a deadline is in the part of its queue that ticks no longer search.
func (d *deadlines) missed(t *record.Time) bool {
	for q := range keys.DueQueues {
		if d.earliest[q] != 0 && d.earliest[q] <= *q.Swept(t) {
			return true
		}
	}
	return false
}

// maxOverdue is far more than the time for which a deadline can be due without a tick.
const maxOverdue = 365 * 24 * time.Hour

// longOverdue reports whether a deadline is overdue by more than maxOverdue. In such a state, an
// ordinary write with a TTL can exceed limit, and the next backup would be invalid.
func (d *deadlines) longOverdue(now int64) bool {
	for _, earliest := range d.earliest {
		if earliest != 0 && now-earliest > int64(maxOverdue) {
			return true
		}
	}
	return false
}

// limit returns the latest valid deadline at the cluster time now. It counts from the earliest
// deadline if that is overdue, because a restore may add the overdue time to all deadlines, and the
// restored state must be valid, too.
func (d *deadlines) limit(now int64) int64 {
	for _, earliest := range d.earliest {
		if earliest != 0 {
			now = min(now, earliest)
		}
	}
	return now + int64(keys.MaxTTL+maxOverdue)
}

// idempotency has the sums of the idempotency results.
type idempotency struct {
	balance        // idempotency results, and their entries in the queue
	shares  uint64 // size of the clients' results in the queue minus that in their shares
	queue   record.IdempotencyWindow
	window  bool // there was a record of the queue's bounds
}

// pieces has the sums of the pieces of a restore in progress.
type pieces struct {
	read uint64
	want uint64
}

func newChecker(src snapshot.Source) *checker {
	return &checker{Source: src, header: src.Header(), seed: maphash.MakeSeed(), now: time.Now()}
}

// Next implements snapshot.Source.
func (c *checker) Next() (snapshot.Record, error) {
	if c.err != nil {
		return snapshot.Record{}, c.err
	}
	r, err := c.Source.Next()
	switch {
	case errors.Is(err, io.EOF):
		if bad := c.end(); bad != nil {
			err = bad
		}
	case err == nil:
		if bad := c.check(r); bad != nil {
			err = fmt.Errorf("%w: record %.100q: %w", snapshot.ErrCorrupt, r.Key, bad)
		}
	}
	c.err = err
	return r, err
}

func (c *checker) check(r snapshot.Record) error {
	if err := keys.CheckSize(r); err != nil {
		return err
	}
	kind, rest := keys.KindOf(r.Key)
	switch {
	case kind == keys.KindNone:
		return errors.New("this version does not know this kind of key")
	case r.Deleted:
		return nil
	case kind == keys.KindKV: // nearly all: decoded without copying the value
		return checkKV(c, r, rest, nil)
	}
	if c.messages[kind] == nil {
		c.messages[kind] = kind.Record()
	}
	m := c.messages[kind]
	if m != nil {
		if err := keys.DecodeRecord(r.Value, m); err != nil {
			return err
		}
	}
	return checks[kind](c, r, rest, m)
}

// end compares the sums.
func (c *checker) end() error {
	if c.header.Since != 0 {
		return nil
	}
	for _, problem := range []struct {
		is    bool
		fatal bool
		text  string
	}{
		{
			!c.idempotency.window && c.idempotency.queue.Count > 0, true,
			"there are idempotency results, but the record with the bounds of their queue is missing",
		},
		{c.idempotency.balance != balance{}, true, "the idempotency results do not match their queue"},
		{
			c.restore.read != c.restore.want, true,
			"the number of pieces of the restore in progress does not match its record",
		},
		{
			c.acl.Policies != 0 || c.acl.Tokens != 0 || c.acl.LoginRules != 0, false,
			"the number of policies, tokens or login rules does not match their record",
		},
		{c.deadlines.latest > c.deadlines.limit(c.time.Now), true, "a deadline is later than any TTL allows"},
		{c.deadlines.longOverdue(c.time.Now), false, "a deadline is overdue by more than a year"},
		{c.deadlines.missed(&c.time), false, "a deadline is before the time up to which everything has expired"},
		{c.locks.balance != balance{}, false, "the locked keys do not match the keys that the sessions hold"},
		{c.locks.held > c.locks.counted, false, "the sessions hold more keys than their records count"},
		{c.deadlines.balance != balance{}, false, "the index of deadlines does not match the records with a deadline"},
		{c.idempotency.shares != 0, false, "the size of the clients' idempotency results does not match their shares"},
		{c.leases != balance{}, false, "the services and sessions with a TTL do not match the leases"},
		{c.keys != c.header.Keys, false, fmt.Sprintf("the header says %d keys, there are %d", c.header.Keys, c.keys)},
		{
			c.services != c.header.Services, false,
			fmt.Sprintf("the header says %d services, there are %d", c.header.Services, c.services),
		},
	} {
		if !problem.is {
			continue
		}
		err := fmt.Errorf("%w: its records are inconsistent: %s", snapshot.ErrCorrupt, problem.text)
		if problem.fatal || c.warn == nil {
			return err
		}
		c.warn(err)
	}
	return nil
}

// balance compares two sets of any size whose items come in any order: items of one set are
// added, those of the other subtracted, as keyed hashes. The sum is zero if the sets are
// equal. With a random seed, it is zero for different sets with a probability of 2^-64.
type balance struct {
	sum uint64
	n   int64
}

func (c *checker) add(b *balance, item []byte) {
	b.sum += maphash.Bytes(c.seed, item)
	b.n++
}

func (c *checker) take(b *balance, item []byte) {
	b.sum -= maphash.Bytes(c.seed, item)
	b.n--
}

// item joins a number and some bytes in a reused buffer.
func (c *checker) item(n uint64, parts ...[]byte) []byte {
	c.buf = binary.BigEndian.AppendUint64(c.buf[:0], n)
	for _, p := range parts {
		c.buf = append(c.buf, p...)
	}
	return c.buf
}

// checkIndexes checks the create and modify index of a record.
func checkIndexes(r snapshot.Record, create, modify uint64) error {
	if create == 0 || create > modify || modify > r.Version {
		return fmt.Errorf("it was created at %d, modified at %d and written at %d", create, modify, r.Version)
	}
	return nil
}
