package keys

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// deletionState is the records of deletions.
type deletionState map[string][]byte

func (s deletionState) Get(stored []byte) ([]byte, bool, error) {
	value, found := s[string(stored)]
	return value, found, nil
}

func (s deletionState) add(t *testing.T, list ...Deletion) {
	t.Helper()
	require.NoError(t, AddDeletions(s, func(stored, value []byte) {
		require.LessOrEqual(t, len(value), MaxDeletionsLen)
		s[string(stored)] = value
	}, list))
}

// last returns the index of the newest deletion below a prefix.
func (s deletionState) last(t *testing.T, prefix string) (index uint64) {
	t.Helper()
	from := KVKey([]byte(prefix))
	to := PrefixEnd(from)
	require.NoError(t, ReadDeletions(s, func(d Deletion) {
		if d.Overlaps(from, to) {
			index = max(index, d.Index)
		}
	}))
	return index
}

func TestDeletionsAreBoundedAndNeverForgotten(t *testing.T) {
	s, random := deletionState{}, rand.New(rand.NewPCG(1, 2))
	s.add(t, NewDeletion(KVKey([]byte("config/a")), false, 1), NewDeletion(KVKey([]byte("config/c/")), true, 1))
	sample := map[string]uint64{}
	for index := uint64(2); index < 1000; index++ {
		var list []Deletion
		var key string
		for range 1 + random.IntN(8) {
			folder := []string{"c/", "config/b/", "z/" + strings.Repeat("x", maxDeletionKey)}[random.IntN(3)]
			key = fmt.Sprintf("%s%016x", folder, random.Uint64())
			list = append(list, NewDeletion(KVKey([]byte(key)), random.IntN(4) == 0, index))
		}
		s.add(t, list...)
		if index%10 == 0 {
			sample[key] = index
		}
	}
	for key, index := range sample {
		require.GreaterOrEqual(t, s.last(t, key), index, key)
	}
	for prefix, want := range map[string]uint64{"config/a": 1, "config/aa": 0, "config/c/d": 1, "config/d": 0, "d": 0} {
		require.Equal(t, want, s.last(t, prefix), prefix)
	}
}
