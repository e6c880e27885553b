package writeback

import (
	"os"

	"golang.org/x/sys/unix"
)

func beginRange(f *os.File, from, n int64) error {
	return unix.SyncFileRange(int(f.Fd()), from, n, unix.SYNC_FILE_RANGE_WRITE)
}

func awaitRange(f *os.File, from, n int64) error {
	const flags = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	return unix.SyncFileRange(int(f.Fd()), from, n, flags)
}

func allocateRange(f *os.File, from, n int64) {
	_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, from, n) // the write reports errors
}
