//go:build e2e

package fault

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/test/harness"
)

// The device refuses the beginning of a backup, and works again long before the final fsync.
func TestABackupReportsAFailedWriteback(t *testing.T) {
	harness.Parallel(t)
	host := filepath.Dir(newMemoryDir(t, 8)) // the device fails while this file system is full
	d := newDiskIn(t, host, "ext4 -O ^has_journal -b 4096", 128)
	path := filepath.Join(d.mount, "backups")
	dir, err := backup.New(path)
	must(t, err)
	_, err = dir.Save(func(w io.Writer) (h snapshot.Header, f snapshot.Footer, err error) {
		_, err = w.Write(make([]byte, 24<<20))
		must(t, sh("mount -o remount,size=200M %s", host))
		if err == nil {
			_, err = w.Write(make([]byte, 16<<20))
		}
		return h, f, err
	}, backup.Name{Path: "a.snap"})
	require.ErrorContains(t, err, "write back")
	left, err := os.ReadDir(path)
	must(t, err)
	require.Empty(t, left)
}
