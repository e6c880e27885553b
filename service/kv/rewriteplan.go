package kv

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

const (
	// maxChunkBytes bounds the encoded operations of one entry. The rest is for the message, and
	// for the header, which has no idempotency key.
	maxChunkBytes = command.MaxEntryBytes - 1024
	// opFraming is the most bytes that the tag and the length of an operation take.
	opFraming = 4
	// maxDeletionSearches bounds the missing keys for which a rewrite searches the history to find
	// who has deleted them.
	maxDeletionSearches = wire.MaxApplyKeys
)

// planner turns the differences of a rewrite into writes. It passes each full chunk to the
// committer, so its memory does not grow with the number of keys.
type planner struct {
	*rewriteJob
	commit committer
	chunk  []plannedWrite
	// size is the encoded size of chunk.
	size int
	// searches counts the deletions that replacedWrite has looked for.
	searches int
}

// plannedWrite is an operation of a rewrite, and the change that it replaces.
type plannedWrite struct {
	op       *command.Op
	kind     string // of the Difference
	replaced Version
	// wanted has the content that op gives the key; nil for a deletion.
	wanted *record.KV
	// from is the state that the condition of op refers to. It is nil if op has no condition, or
	// only that the key is missing now.
	from request.View
	// merged is set if the value keeps the edits of the replaced change.
	merged bool
}

// needsWrite reports whether a key differs and no session holds it. It counts the other keys.
func (p *planner) needsWrite(d Difference) bool {
	if Satisfies(d.Before, d.After) {
		p.report.unchanged++
		return false
	}
	return !p.skipsLocked(d)
}

// skipsLocked reports whether a session holds a key, and then counts it.
func (p *planner) skipsLocked(d Difference) bool {
	if d.Before.GetSession() == "" {
		return false
	}
	p.report.skipped.add(d.Key)
	p.report.locked = true
	return true
}

// add adds the write that gives a key the value and the flags of d.After, and ttl unless it is 0.
func (p *planner) add(d Difference, ttl time.Duration) error {
	return p.addWrite(d, plannedWrite{op: opOf(d, ttl), from: p.commit.from})
}

// addMerged is add for a value that was merged with that of the state from.
func (p *planner) addMerged(d Difference, from request.View) error {
	return p.addWrite(d, plannedWrite{op: opOf(d, 0), from: from, merged: true})
}

func opOf(d Difference, ttl time.Duration) *command.Op {
	op := &command.Op{Kind: command.Op_DELETE, Key: d.Key, Cas: new(d.Before.GetModifyIndex())}
	if d.After != nil {
		op.Kind = command.Op_SET
		op.Value = d.After.Value
		op.Flags = d.After.Flags
		op.Ttl = int64(ttl)
	}
	return op
}

// makeRoom begins the next chunk unless ops fit into this one. It returns their encoded size.
func (p *planner) makeRoom(ops ...*command.Op) (size int, err error) {
	for _, op := range ops {
		size += proto.Size(op) + opFraming
	}
	if len(p.chunk)+len(ops) > command.MaxOps || p.size+size > maxChunkBytes {
		err = p.flush(true)
	}
	return size, err
}

func (p *planner) addWrite(d Difference, w plannedWrite) error {
	size, err := p.makeRoom(w.op)
	if err != nil {
		return err
	}
	if len(p.chunk) == 0 {
		p.report.chunks++
	}
	w.wanted, w.kind = d.After, d.Kind()
	if !p.loads { // an import names only a few keys, and does so itself
		w.replaced, err = p.replacedWrite(d)
	}
	if err != nil {
		return err
	}
	p.chunk = append(p.chunk, w)
	p.size += size
	return nil
}

// flush passes the chunk to the committer, and begins the next if there are more.
func (p *planner) flush(more bool) error {
	chunk := p.chunk
	p.chunk, p.size = nil, 0
	return p.commit.write(chunk, more)
}

// newest returns report.newest, and opens it if necessary.
func (p *planner) newest() (request.View, error) {
	if p.report.newest == nil {
		newest, err := p.writer.View()
		if err != nil {
			return nil, err
		}
		p.report.newest = newest
	}
	return p.report.newest, nil
}

// replacedWrite returns the change that the write for d replaces, without its record. The index is
// 0 if it is unknown. That is usually the key's last change in the compared state. It is a later
// one if someone has written the same content since, which is no conflict.
func (p *planner) replacedWrite(d Difference) (Version, error) {
	newest, err := p.newest()
	if err != nil {
		return Version{}, err
	}
	state, stored := p.commit.from, d.Before
	if newest.Index() != state.Index() {
		now, err := request.OptionalKV(newest, d.Key)
		if err != nil {
			return Version{}, err
		}
		// Another content is a conflict, or the write of an earlier attempt. So is any later write
		// with a TTL; see ChangedBack.
		if Satisfies(now, d.Before) && now.GetDeadline() == 0 {
			state, stored = newest, now
		}
	}
	if stored != nil {
		return versionOf(stored), nil
	}
	if p.searches == maxDeletionSearches {
		return Version{}, nil
	}
	p.searches++
	if state.Index() == p.commit.from.Index() && d.Last.Index > 0 {
		return d.Last, nil
	}
	return lastDeletion(p.ctx, state, d.Key)
}
