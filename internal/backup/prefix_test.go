package backup

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

func TestReadPrefix(t *testing.T) {
	t.Parallel()
	var file bytes.Buffer
	w, err := snapshot.NewWriter(&file, snapshot.Header{ClusterID: "c", Index: 1})
	require.NoError(t, err)
	write := func(key []byte, m proto.Message) {
		value, err := keys.EncodeRecord(m)
		require.NoError(t, err)
		require.NoError(t, w.Write(snapshot.Record{Key: key, Value: value, Version: 1}))
	}
	write(keys.KVKey([]byte("p")), &record.KV{Value: make([]byte, 100)})
	write(keys.KVKey([]byte("p/a")), &record.KV{Value: []byte("v"), Deadline: int64(5 * time.Hour)})
	write(keys.KVKey([]byte("p/b")), &record.KV{Deadline: int64(3 * time.Hour)})
	write(keys.TimeKey(), &record.Time{Now: int64(3 * time.Hour)})
	_, err = w.Close()
	require.NoError(t, err)
	read := func(maxKeys, maxBytes int) (map[string]Entry, error) {
		src, err := snapshot.NewReader(bytes.NewReader(file.Bytes()))
		require.NoError(t, err)
		return ReadPrefix(src, "p/", maxKeys, maxBytes)
	}

	entries, err := read(2, 7)
	require.NoError(t, err, "other keys do not count")
	require.Equal(t, map[string]Entry{"p/a": {Value: []byte("v"), TTL: 2 * time.Hour}, "p/b": {TTL: keys.MinTTL}},
		entries)
	_, err = read(1, 7)
	require.ErrorIs(t, err, ErrLargePrefix)
	_, err = read(2, 6)
	require.ErrorIs(t, err, ErrLargePrefix)
	file.Truncate(file.Len() - 1)
	_, err = read(2, 7)
	require.ErrorIs(t, err, snapshot.ErrCorrupt)
}
