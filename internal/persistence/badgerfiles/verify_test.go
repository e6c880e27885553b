package badgerfiles

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/dgraph-io/badger/v4"
)

// A process that cannot open more files cannot read KEYREGISTRY or a log. It also cannot see in the
// MANIFEST whether a table ends early because a compaction has removed it. The engine is not
// damaged then.
func TestOutOfFilesIsNoDamage(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	dir := t.TempDir()
	bdb, err := badger.OpenManaged(
		badger.DefaultOptions(dir).WithEncryptionKey(key).WithIndexCacheSize(1 << 20).WithLogger(nil))
	if err != nil {
		t.Fatal(err)
	}
	if err := bdb.Close(); err != nil {
		t.Fatal(err)
	}
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	anyFile := tableFile{path: filepath.Join(dir, badger.ManifestFilename)}
	tableErr := verifyTables(t.Context(), dir, []tableFile{anyFile}, nil, true, func(*tableReader) error {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 0, Max: was.Max}); err != nil {
			t.Error(err)
		}
		return io.EOF
	})
	_, err = openKeyRegistry(dir, key)
	logErr := NewLogs(dir, key, LogState{Logs: map[string]int64{"00001.mem": 1}}).verify()
	if rerr := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was); rerr != nil {
		t.Fatal(rerr)
	}
	for _, err := range []error{err, logErr, tableErr} {
		if err == nil || errors.Is(err, ErrCorrupt) {
			t.Errorf("%v (corrupt: %v)", err, errors.Is(err, ErrCorrupt))
		}
	}
}
