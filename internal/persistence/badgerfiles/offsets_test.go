package badgerfiles

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// Badger truncates a log that it has flushed, and then removes it. In between the log has no
// records, which is no error.
func TestALogThatIsBeingRemoved(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, LogName(7))
	for _, left := range []int64{0, logHeaderLen - 1} {
		if err := os.WriteFile(path, make([]byte, left), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := findOffset(path, logHeaderLen, 1, nil); !errors.Is(err, errLogEmpty) {
			t.Errorf("a log of %d bytes: %v", left, err)
		}
	}
	st, err := NewLogs(dir, nil, LogState{}).DurableOffsets(1)
	if err != nil || len(st.Logs) != 0 {
		t.Errorf("offsets %v, %v", st.Logs, err)
	}
}
