//go:build unix && !linux

package filesys

import (
	"fmt"
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Allocate does nothing: if the disk becomes full while a file is mapped, the process can
// crash.
func Allocate(*os.File, int64) error { return nil }

// Space returns the size of dir's file system and the space available to ordinary users, in
// bytes; files are not counted.
func Space(dir string) (total, free, files int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, 0, fmt.Errorf("measuring free space of %s: %w", dir, err)
	}
	return int64(st.Blocks) * int64(st.Bsize), int64(st.Bavail) * int64(st.Bsize), math.MaxInt64, nil
}

// FileUsage returns the length of a file.
func FileUsage(info fs.FileInfo) int64 { return info.Size() }
