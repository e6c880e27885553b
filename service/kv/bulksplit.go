package kv

import (
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
)

// maxGroupBytes bounds the transactions of a shared entry, and leaves room for its header.
const maxGroupBytes = command.MaxEntryBytes / 2

// splitter divides the writes of a request into groups, each of which can share an entry.
//
// A stored result belongs to a position in a group, and a retry may reach another node. So the
// groups must depend on the request alone. Changing the rules needs a new format of the log.
type splitter struct {
	groups []group
	keys   map[string]keyUse
}

type group struct {
	writes     []*Write
	ops, bytes int
	// closed is set if the group has one write that must be alone.
	closed bool
}

// keyUse has the first groups in which a further write may compare a key, and write it. An entry
// stores one version of a key, so a second write in it would hide the first from watches and the
// history. A compare must see the state before its entry.
type keyUse struct{ compareFrom, writeFrom int }

func newSplitter(writes int) *splitter {
	return &splitter{keys: make(map[string]keyUse, writes)}
}

func (s *splitter) add(w *Write) {
	if !w.mayShare() {
		s.groups = append(s.groups, group{writes: []*Write{w}, closed: true})
		return
	}
	ops := w.Txn.Len()
	bytes := proto.Size(w.Txn)
	i := s.firstWithoutConflict(w.Txn)
	for i < len(s.groups) && !s.groups[i].hasRoom(ops, bytes) {
		i++
	}
	if i == len(s.groups) {
		s.groups = append(s.groups, group{})
	}
	g := &s.groups[i]
	g.writes = append(g.writes, w)
	g.ops += ops
	g.bytes += bytes
	s.useKeys(w.Txn, i)
}

// mayShare is false for an invalid write, which would make the entry invalid. A write's own
// idempotency key must also hold on its own route, and so needs the same command.
func (w *Write) mayShare() bool {
	if w.Caller.IdempotencyKey != "" || w.Txn.Len() == 0 {
		return false
	}
	return command.ValidateBulkPart(w.Txn) == nil
}

func (g *group) hasRoom(ops, bytes int) bool {
	return !g.closed && g.ops+ops <= command.MaxOps && g.bytes+bytes <= maxGroupBytes
}

func (s *splitter) firstWithoutConflict(txn *Txn) (first int) {
	for _, compare := range txn.Compare {
		first = max(first, s.keys[string(compare.Key)].compareFrom)
	}
	for _, branch := range [][]*Op{txn.Then, txn.Else} {
		for _, op := range branch {
			first = max(first, s.keys[string(op.Key)].writeFrom)
		}
	}
	return first
}

// useKeys records that txn is in group i.
func (s *splitter) useKeys(txn *Txn, i int) {
	for _, compare := range txn.Compare {
		use := s.keys[string(compare.Key)]
		use.writeFrom = max(use.writeFrom, i+1)
		s.keys[string(compare.Key)] = use
	}
	for _, branch := range [][]*Op{txn.Then, txn.Else} {
		for _, op := range branch {
			s.keys[string(op.Key)] = keyUse{compareFrom: i + 1, writeFrom: i + 1}
		}
	}
}
