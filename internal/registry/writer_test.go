package registry

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestOnlyChangedTagsAreWrittenToTheIndex(t *testing.T) {
	var tags []string
	for i := range 1000 {
		tags = append(tags, fmt.Sprintf("t%03d", i))
	}
	w := &writer{State: newState(1)}
	round := 0
	allocations := testing.AllocsPerRun(5, func() {
		round++
		w.copy() // as for readers, so that the next change copies the nodes that it writes
		own := fmt.Sprint("version", round)
		w.setInstance("web", "web"+sep+"a", &record.Service{Name: "web", Tags: append(slices.Clone(tags), own, own)})
	})
	require.Less(t, allocations, 200.0)
	require.Equal(t, append(tags, "version6"), w.Tags("web"))
	w.setInstance("web", "web"+sep+"a", nil)
	require.Zero(t, w.tags.Len())
}
