package statecheck

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// The internal records.

func checkCluster(c *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	rec := m.(*record.Cluster)
	if rec.Id != c.header.ClusterID {
		return fmt.Errorf("it belongs to cluster %q, but the header names cluster %q", rec.Id, c.header.ClusterID)
	}
	return checkIndexes(r, rec.CreateIndex, rec.CreateIndex)
}

func checkFormat(_ *checker, _ snapshot.Record, _ []byte, m proto.Message) error {
	return command.Validate(command.Type_TYPE_FORMAT_RAISE, &command.FormatRaise{Format: m.(*record.Format).Format})
}

func checkMember(_ *checker, r snapshot.Record, id []byte, m proto.Message) error {
	rec := m.(*record.Member)
	set := &command.MemberSet{
		Id:          rec.Id,
		RaftAddress: rec.RaftAddress,
		ApiAddress:  rec.ApiAddress,
		Incarnation: rec.Incarnation,
	}
	if err := command.Validate(command.Type_TYPE_MEMBER_SET, set); err != nil {
		return err
	}
	if rec.Id != string(id) {
		return errOtherKey
	}
	return checkIndexes(r, rec.ModifyIndex, rec.ModifyIndex)
}

// checkQueue checks that the numbers of the queue have no gaps: the oldest
// entry is found by its number.
func checkQueue(c *checker, _ snapshot.Record, rest []byte, m proto.Message) error {
	rec := m.(*record.IdempotencyQueue)
	if len(rest) != 8 {
		return errors.New("its key is not a sequence number of the queue")
	}
	seq := binary.BigEndian.Uint64(rest)
	if c.idempotency.queue.Count == 0 {
		c.idempotency.queue.First = seq
	}
	if want := c.idempotency.queue.First + c.idempotency.queue.Count; seq != want {
		return fmt.Errorf("number %d is followed by %d", want-1, seq)
	}
	if rec.Bytes > command.MaxIdempotencyBytes || rec.Deadline <= 0 {
		return fmt.Errorf("invalid idempotency result of %d bytes with deadline %d; the limit is %d bytes in total",
			rec.Bytes, rec.Deadline, command.MaxIdempotencyBytes)
	}
	c.idempotency.queue.Count++
	c.idempotency.queue.Bytes += rec.Bytes
	size := rec.Bytes - uint64(len(rec.Key)+len(rec.Client)+command.IdempotencyOverhead)
	c.deadlines.latest = max(c.deadlines.latest, rec.Deadline)
	c.idempotency.shares += rec.Bytes * maphash.String(c.seed, rec.Client)
	c.take(&c.idempotency.balance, c.item(size, []byte(rec.Key)))
	return nil
}

func checkShare(c *checker, _ snapshot.Record, client []byte, m proto.Message) error {
	c.idempotency.shares -= m.(*record.IdempotencyShare).Bytes * maphash.Bytes(c.seed, client)
	return nil
}

func checkBackups(_ *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	if m.(*record.Backups).Full > r.Version {
		return errors.New("it names a backup with a later index than its own")
	}
	return nil
}

func checkWindow(c *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	rec := m.(*record.IdempotencyWindow)
	c.idempotency.window = true
	if rec.Due != 0 {
		c.take(&c.deadlines.balance, c.item(uint64(rec.Due), r.Key))
	}
	if c.header.Since != 0 { // an increment has only the changed entries of the queue
		return nil
	}
	queue := &c.idempotency.queue
	first := rec.Count == 0 || rec.First == queue.First
	if rec.Count != queue.Count || rec.Bytes != queue.Bytes || !first {
		return fmt.Errorf("it counts %d results with %d bytes from number %d, "+
			"but the queue has %d with %d bytes from number %d",
			rec.Count, rec.Bytes, rec.First, queue.Count, queue.Bytes, queue.First)
	}
	const (
		maxCount = command.MaxIdempotencyBytes / command.IdempotencyOverhead
		maxBytes = command.MaxIdempotencyBytes + keys.MaxRecordLen
	)
	if rec.First > r.Version || rec.Count > maxCount || rec.Bytes > maxBytes {
		return fmt.Errorf("%d results with %d bytes from number %d on exceed the bounds",
			rec.Count, rec.Bytes, rec.First)
	}
	return nil
}

func checkIdempotencyResult(c *checker, r snapshot.Record, key []byte, m proto.Message) error {
	rec := m.(*record.Idempotency)
	validKey := len(key) > 0 && len(key) <= command.MaxIdempotencyKeyLen
	if !validKey || len(rec.RequestHash) != sha256.Size || rec.Index > r.Version {
		return errors.New("it is not an idempotency result")
	}
	if err := proto.Unmarshal(rec.Result, new(command.Result)); err != nil {
		return fmt.Errorf("decoding the idempotency result: %w", err)
	}
	c.add(&c.idempotency.balance, c.item(uint64(len(key)+len(rec.Result)), key))
	return nil
}

func checkRestore(c *checker, _ snapshot.Record, _ []byte, m proto.Message) error {
	rec := m.(*record.Restore)
	c.restore.want = rec.Chunks
	return command.Validate(command.Type_TYPE_RESTORE, &command.Restore{
		Step: command.Restore_BEGIN,
		Id:   rec.Id,
		Node: rec.Node,
	})
}

func checkRestoreChunk(c *checker, r snapshot.Record, rest []byte, _ proto.Message) error {
	if c.header.Since == 0 && string(rest) != string(binary.BigEndian.AppendUint64(nil, c.restore.read)) {
		return fmt.Errorf("it is not piece %d of a restore", c.restore.read)
	}
	c.restore.read++
	if len(r.Value) == 0 || len(r.Value) > command.MaxRestoreChunk {
		return fmt.Errorf("a piece of %d bytes, must be 1 to %d", len(r.Value), command.MaxRestoreChunk)
	}
	return nil
}

func checkAnnotation(_ *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	rec := m.(*record.Annotation)
	if rec.SortedFrom > r.Version {
		return fmt.Errorf("its times are sorted from %d, and it was written at %d", rec.SortedFrom, r.Version)
	}
	if len(rec.Message) > command.MaxMessageLen {
		return fmt.Errorf("a message of more than %d bytes", command.MaxMessageLen)
	}
	if rec.DroppedAt > r.Version {
		return fmt.Errorf("the history was dropped at %d, and it was written at %d", rec.DroppedAt, r.Version)
	}
	return nil
}

func checkDropped(_ *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	list := m.(*record.Dropped).Prefixes
	if len(list) > command.MaxDroppedPrefixes {
		return fmt.Errorf("%d prefixes, at most %d", len(list), command.MaxDroppedPrefixes)
	}
	for _, d := range list {
		if len(d.Prefix) == 0 || len(d.Prefix) > command.MaxKeyLen {
			return fmt.Errorf("a prefix of %d bytes, must be 1 to %d", len(d.Prefix), command.MaxKeyLen)
		}
		if d.Index > r.Version {
			return fmt.Errorf("a prefix was dropped at %d, and it was written at %d", d.Index, r.Version)
		}
	}
	return nil
}

func checkLogEvents(_ *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	counts := map[record.LogEvent_Kind]int{}
	for _, e := range m.(*record.LogEvents).Events {
		counts[e.Kind]++
		switch {
		case counts[e.Kind] > record.MaxLogEvents:
			return fmt.Errorf("more than %d events of the kind %v", record.MaxLogEvents, e.Kind)
		case len(e.Prefix) > command.MaxKeyLen:
			return fmt.Errorf("a prefix of %d bytes, at most %d", len(e.Prefix), command.MaxKeyLen)
		case e.Index > r.Version:
			return fmt.Errorf("an event has the index %d, and it was written at %d", e.Index, r.Version)
		}
	}
	return nil
}

func checkReset(_ *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	rec := m.(*record.Reset)
	if rec.Index > r.Version || rec.Entry > rec.Index {
		return fmt.Errorf("a restore at entry %d has the index %d, and was written at %d",
			rec.Entry, rec.Index, r.Version)
	}
	return nil
}
