package keys

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrefixesAnswerAsAListDoes(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	name := func() (b []byte) {
		for range rnd.IntN(6) {
			b = append(b, "ab\xff"[rnd.IntN(3)])
		}
		return b
	}
	for range 500 {
		var set Prefixes
		var list [][]byte
		for range 10 {
			key := name()
			covers := slices.ContainsFunc(list, func(p []byte) bool { return bytes.HasPrefix(key, p) })
			below := slices.ContainsFunc(list, func(p []byte) bool { return bytes.HasPrefix(p, key) })
			require.Equal(t, covers, set.Covers(key), "%q in %q", key, list)
			require.Equal(t, covers, set.Owns(HeldKey("session", key)), "%q in %q", key, list)
			require.Equal(t, covers || below, set.Overlaps(key), "%q in %q", key, list)
			set.Add(key)
			list = append(list, key)
		}
	}
}
