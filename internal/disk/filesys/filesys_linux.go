package filesys

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Allocate reserves n bytes of disk space for f without changing its length. It does nothing if
// the file system does not support that.
func Allocate(f *os.File, n int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, n)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return nil
	}
	return err
}

// Space returns the size of dir's file system and the space available to ordinary users, in
// bytes, and the number of files that can still be created; math.MaxInt64 if the file system
// has no limit.
func Space(dir string) (total, free, files int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, 0, fmt.Errorf("measuring free space of %s: %w", dir, err)
	}
	total, free, files = spaceOf(&st)
	return total, free, files, nil
}

// spaceOf counts blocks in Frsize. Bsize is the best size of a transfer, which is 256 times as
// large on a bind mount of Docker Desktop.
func spaceOf(st *unix.Statfs_t) (total, free, files int64) {
	files = math.MaxInt64
	if st.Files > 0 {
		files = int64(st.Ffree)
	}
	return int64(st.Blocks) * st.Frsize, int64(st.Bavail) * st.Frsize, files
}

// FileUsage returns the disk usage of a file in bytes: its blocks, not its length.
func FileUsage(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return info.Size()
}
