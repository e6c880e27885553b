package raftstore

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
)

// Propose hands a command to raft on this node: no other node is tried.
func (s *Store) Propose(ctx context.Context, t command.Type, m proto.Message) (*command.Result, error) {
	data, err := command.Encode(&command.Header{Operator: true}, t, m)
	if err != nil {
		return nil, err
	}
	return s.propose(ctx, data, fair.System, nil)
}

// Proposals is the number of proposals that are in flight or queued.
func (s *Store) Proposals() int64 { return s.queue.slots.inUse() }

// LimitContenders makes the leader admit n contenders with short keys from other nodes.
func (s *Store) LimitContenders(n int64) { s.contenders = fair.NewSlots(n * (contenderBytes + 64)) }

// Overlaps reports whether several batches may be in flight.
func (s *Store) Overlaps() bool { return s.queue.overlaps() }
