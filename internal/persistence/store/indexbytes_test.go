package store

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
)

// sizedRecords is a state whose keys differ at their start, so that a block cannot shorten them.
type sizedRecords struct {
	next, count    int
	padding, value []byte
}

func (r *sizedRecords) Header() snapshot.Header { return snapshot.Header{Index: 2} }

func (r *sizedRecords) Next() (snapshot.Record, error) {
	if r.next == r.count {
		return snapshot.Record{}, io.EOF
	}
	r.next++
	return snapshot.Record{Key: fmt.Appendf(nil, "kv:%08d%s", r.next, r.padding), Value: r.value, Version: 1}, nil
}

// These are the table and the rule of docs/sizing.md.
func TestTheIndexesGrowWithTheLengthOfTheKeys(t *testing.T) {
	for _, c := range []struct {
		key, value int
		percent    float64
	}{{20, 1000, 1}, {20, 20, 3}, {100, 1000, 2}, {300, 1000, 5}, {1000, 20, 15}, {1000, 3200, 25}, {4096, 20, 100}} {
		t.Run(fmt.Sprintf("keys of %d and values of %d bytes", c.key, c.value), func(t *testing.T) {
			s, err := start(Options{Dir: t.TempDir()}, nil)
			require.NoError(t, err)
			defer s.Close()
			count := (4 << 20) / (c.key + c.value)
			state := &sizedRecords{
				count: count, padding: bytes.Repeat([]byte("k"), c.key-8), value: randomBytes(1, c.value),
			}
			require.NoError(t, replace(t, s, state, accept))
			indexes, data := float64(s.IndexBytes()), float64(count*(c.key+c.value))
			t.Log(100 * indexes / data)
			require.InEpsilon(t, c.percent, 100*indexes/data, 0.2)
			require.Less(t, indexes, data*(0.01+float64(c.key)/4000)+float64(count))
		})
	}
}
