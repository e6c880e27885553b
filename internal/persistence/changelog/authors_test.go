package changelog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheSearchForAnAuthorSkipsTheBlocksOfOthers(t *testing.T) {
	const count = 3000
	// The filter may take one author for another, so the program's name must not look like alice.
	program := "program"
	for i := 0; setOf("alice")&^setOf(program) == 0; i++ {
		program = fmt.Sprint("program", i)
	}
	m := &model{last: count}
	for i := range count {
		c := Change{Position: Position{Index: uint64(i + 1)}, Key: keyOf(i), After: make([]byte, 500)}
		c.Author = program
		if i%1000 == 7 {
			c.Author = "alice"
		}
		m.changes = append(m.changes, c)
	}
	n := newNode(t, m, 200_000, Options{Dir: t.TempDir()})
	n.apply(0, count)
	read := func() (all int) {
		var own []uint64
		for c, err := range n.Range(After(0), After(count)).Backward(t.Context(), Filter{Authors: []string{"alice"}}) {
			require.NoError(t, err)
			all++
			if c.Author == "alice" {
				own = append(own, c.Index)
			}
		}
		require.Equal(t, []uint64{2008, 1008, 8}, own)
		return all
	}
	require.Less(t, read(), count/10)

	require.NoError(t, n.Sync())
	n.crash()
	read()
	require.Less(t, read(), count/10, "the first search has built the filters")
}
