package badgerfiles

import (
	"encoding/binary"
	"os"
	"testing"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/stretchr/testify/require"
)

// isMapped reports whether the page of b counts as resident memory of this process.
func isMapped(t *testing.T, b *byte) bool {
	t.Helper()
	f, err := os.Open("/proc/self/pagemap")
	require.NoError(t, err)
	defer f.Close()
	var entry [8]byte
	page := int64(uintptr(unsafe.Pointer(b))) / int64(os.Getpagesize())
	_, err = f.ReadAt(entry[:], page*int64(len(entry)))
	require.NoError(t, err)
	const present = 1 << 63
	return binary.NativeEndian.Uint64(entry[:])&present != 0
}

func TestPagesOfTablesAreReleased(t *testing.T) {
	t.Parallel()
	db := openLayered(t, badger.DefaultOptions("").WithCompression(options.None), 0)
	gd := NewGuard(db.Opts().Dir, nil, func(err error) { t.Error(err) })
	require.NoError(t, gd.Opened(db))
	txn := db.NewTransactionAt(3, false)
	defer txn.Discard()
	tbl := (*gd.tree.Load().levels[0].value)[0]
	if indexStart(tbl) < os.Getpagesize() {
		t.Skip("the table is smaller than a page")
	}
	// From now on only the private copy has the index.
	_, err := tbl.Fd.WriteAt(make([]byte, tbl.IndexSize()), tbl.Size()-int64(tbl.IndexSize()))
	require.NoError(t, err)

	require.NoError(t, getLayered(t, gd, txn, "at first"))
	gd.ReleaseNewPages()
	require.False(t, isMapped(t, &tbl.Data[0]), "a new table")

	require.NoError(t, getLayered(t, gd, txn, "after a release"))
	gd.ReleaseNewPages()
	require.True(t, isMapped(t, &tbl.Data[0]), "a page that a reader has used")

	gd.ReleaseAllPages()
	require.False(t, isMapped(t, &tbl.Data[0]), "all tables")
}
