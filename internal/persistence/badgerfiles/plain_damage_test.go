package badgerfiles

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// openTwoTables returns a Badger in which "key" is "stale" in table 1 and "current" in table 2.
func openTwoTables(t *testing.T, o badger.Options) *plainDB {
	t.Helper()
	db := openPlain(t, o)
	db.writeTable(1, "key", []byte("stale"))
	db.writeTable(2, "key", []byte("current"))
	require.Equal(t, "current", db.read("key"))
	return db
}

func TestPlainBadgerSkipsADamagedBlock(t *testing.T) {
	t.Parallel()
	justifies(t, "the search for hidden errors in Guard.Get, and in Guard.Iterate if iterators report them too")
	db := openTwoTables(t, plainOptions(t.TempDir()))
	overwrite(t, db.tablePath(2), []byte("current"), []byte("damaged"))
	require.Equal(t, "stale", db.read("key"))

	it := db.NewTransactionAt(2, false).NewIterator(badger.IteratorOptions{})
	defer it.Close()
	it.Rewind()
	require.True(t, it.Valid())
	require.EqualValues(t, 1, it.Item().Version())
}

func TestPlainBadgerTrustsACachedBlock(t *testing.T) {
	t.Parallel()
	justifies(t, "SafeBlockCache")
	db := openTwoTables(t, plainOptions(t.TempDir()).WithBlockCacheSize(1<<20))
	testkit.Until(t, "a read without a cache miss", func() bool {
		misses := db.BlockCacheMetrics().Misses()
		db.read("key")
		return db.BlockCacheMetrics().Misses() == misses
	})
	overwrite(t, db.tablePath(2), []byte("current"), []byte("damaged"))
	require.Equal(t, "damaged", db.read("key"))
}

func TestPlainBadgerTrustsABloomFilter(t *testing.T) {
	t.Parallel()
	justifies(t, "Guard.secureIndexes")
	db := openTwoTables(t, plainOptions(t.TempDir()))
	bitsPerKey := y.BloomBitsPerKey(1, db.Opts().BloomFalsePositive)
	filter := y.NewFilter([]uint32{y.Hash([]byte("key"))}, bitsPerKey)
	noBits := make([]byte, len(filter)-1) // the last byte is the number of hash functions
	overwrite(t, db.tablePath(2), filter, noBits)
	require.Equal(t, "stale", db.read("key"))
}

func TestPlainBadgerCompactsADamagedTable(t *testing.T) {
	t.Parallel()
	justifies(t, "Guard.verifyCompaction")
	db := openTwoTables(t, plainOptions(t.TempDir()))
	overwrite(t, db.tablePath(2), []byte("current"), []byte("damaged"))
	db.compact(0)
	require.NoError(t, db.VerifyChecksum(), "no trace of the damage remains")
	require.Equal(t, "stale", db.read("key"))
}

func TestPlainBadgerIgnoresATableThatItCannotCreate(t *testing.T) {
	t.Parallel()
	justifies(t, "the counting of tables in Compactions")
	db := openTwoTables(t, plainOptions(t.TempDir()))
	require.NoError(t, os.Mkdir(db.tablePath(3), 0o700))
	db.compact(0)
	require.Equal(t, notFound, db.read("key"))
}

func TestPlainBadgerIgnoresALostManifest(t *testing.T) {
	t.Parallel()
	justifies(t, "CheckManifest")
	dir := openTwoTables(t, plainOptions(t.TempDir())).crash()
	require.NoError(t, os.Remove(filepath.Join(dir, badger.ManifestFilename)))
	db := openPlain(t, plainOptions(dir))
	require.Equal(t, notFound, db.read("key"))
}

func TestPlainBadgerTruncatesADamagedManifest(t *testing.T) {
	t.Parallel()
	justifies(t, "the check for unread bytes in readManifest")
	dir := openTwoTables(t, plainOptions(t.TempDir())).crash()
	path := filepath.Join(dir, badger.ManifestFilename)
	manifest, err := os.ReadFile(path)
	require.NoError(t, err)
	// With this length, the first entry ends after the end of the file.
	binary.BigEndian.PutUint32(manifest[manifestHead:], uint32(len(manifest)))
	require.NoError(t, os.WriteFile(path, manifest, 0o600))
	db := openPlain(t, plainOptions(dir))
	require.Equal(t, notFound, db.read("key"))
}

// crashWithLog returns a directory in which two synced versions of "key" are only in log 1.
func crashWithLog(t *testing.T) string {
	t.Helper()
	db := openPlain(t, plainOptions(t.TempDir()))
	db.write(1, "key", []byte("stale"))
	db.write(2, "key", []byte("current"))
	require.NoError(t, db.Sync())
	intact := openPlain(t, plainOptions(db.crash()))
	require.Equal(t, "current", intact.read("key"))
	return db.crash()
}

func TestPlainBadgerTruncatesADamagedLog(t *testing.T) {
	t.Parallel()
	justifies(t, "Logs.verify")
	dir := crashWithLog(t)
	overwrite(t, logPath(dir, 1), []byte("stale"), []byte("wrong"))
	db := openPlain(t, plainOptions(dir))
	require.Equal(t, notFound, db.read("key"))
}

func TestPlainBadgerIgnoresALostLog(t *testing.T) {
	t.Parallel()
	justifies(t, "Logs.findLost")
	dir := crashWithLog(t)
	require.NoError(t, os.Remove(logPath(dir, 1)))
	db := openPlain(t, plainOptions(dir))
	require.Equal(t, notFound, db.read("key"))
}
