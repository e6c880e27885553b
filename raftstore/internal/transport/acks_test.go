package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestAcks(t *testing.T) {
	a := NewAcks()
	voters := []raft.ServerID{"me", "b", "c"}
	confirmed := func(term, number uint64) bool {
		ok, _ := a.Confirmed("me", voters, term, number)
		return ok
	}
	before := a.sending()
	number := a.Begin()
	a.received("b", 7, before)
	if confirmed(7, number) {
		t.Error("an acknowledgement of a message sent before the confirmation counted")
	}
	a.received("b", 6, a.sending())
	if confirmed(7, number) || confirmed(6, number) {
		t.Error("an acknowledgement of an old term counted")
	}
	_, next := a.Confirmed("me", voters, 7, number)
	a.received("c", 7, a.sending())
	if !confirmed(7, number) {
		t.Error("a majority did not confirm")
	}
	select {
	case <-next:
	default:
		t.Error("the channel is not closed")
	}
	a.received("c", 7, before) // a late response changes nothing
	if !confirmed(7, number) {
		t.Error("a late response undid a confirmation")
	}
	if confirmed(8, number) {
		t.Error("an acknowledgement counted for a later term")
	}
	if ok, _ := a.Confirmed("me", []raft.ServerID{"me"}, 9, a.Begin()); !ok {
		t.Error("the only voter is not confirmed")
	}
	if ok, _ := a.Confirmed("me", []raft.ServerID{"b"}, 9, 1); ok {
		t.Error("a node without a vote confirmed itself")
	}
}

func TestAConfirmationAsksTheFastestMajorityFirst(t *testing.T) {
	type ids = []raft.ServerID
	a := NewAcks()
	for i, id := range (ids{"e", "d", "c", "b"}) {
		a.received(id, 7, ack{sent: time.Now().Add(-time.Duration(i) * time.Minute)})
	}
	voters := ids{"me", "b", "c", "d", "e"}
	first, others := a.Fastest("me", voters)
	require.Equal(t, ids{"e", "d"}, first)
	require.Equal(t, ids{"c", "b"}, others)

	a.received("d", 7, a.sending())
	first, _ = a.Fastest("me", voters)
	require.Equal(t, ids{"d", "c"}, first, "e has not responded")

	first, _ = a.Fastest("me", voters[:4])
	require.Len(t, first, 2)
	first, _ = a.Fastest("me", voters[1:])
	require.Len(t, first, 3, "a leader without a vote does not count")
}
