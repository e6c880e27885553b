package admission

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestARecordCountsOnceForAllWatches(t *testing.T) {
	large := make([]byte, 60_000)
	events := []fsm.Event{
		{Record: &record.KV{Value: large}},
		{Service: &record.Service{Data: large}},
		{Key: []byte("k"), Deleted: true},
	}
	h := newEventBudget(1<<30, 0)
	first, _ := h.take(nil, fair.Tenant{}, events)
	second, _ := h.take(nil, fair.Tenant{}, events)
	require.InDelta(t, 2*len(large), h.bytes, 2000)
	first()
	second()
	require.Zero(t, h.bytes)
	require.Empty(t, h.records)
}
