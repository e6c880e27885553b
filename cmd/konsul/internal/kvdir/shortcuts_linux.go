package kvdir

import (
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// noAccessTime keeps a comparison from writing the inode of each file.
const noAccessTime = unix.O_NOATIME

// renameIfFree is rename, unless the new name exists or the file system cannot tell in one step.
func (f *folder) renameIfFree(name string, to *folder, newName string) (done bool) {
	return unix.Renameat2(f.fd, name, to.fd, newName, unix.RENAME_NOREPLACE) == nil
}

// syncfsReportsErrors is true from Linux 5.8 on.
var syncfsReportsErrors = sync.OnceValue(func() bool {
	var system unix.Utsname
	var major, minor int
	_ = unix.Uname(&system) // the version is 0.0 then
	_, _ = fmt.Sscanf(unix.ByteSliceToString(system.Release[:]), "%d.%d", &major, &minor)
	return major > 5 || (major == 5 && minor >= 8)
})

// kind returns the magic number of the folder's file system; 0 if it is unknown.
func (f *folder) kind() uint32 {
	var stat unix.Statfs_t
	_ = unix.Fstatfs(f.fd, &stat)
	return uint32(stat.Type)
}

// isLocal reports whether the file system is known to be as durable after syncfs as after an fsync
// of each file, and to report each change to inotify. FUSE and network file systems are not.
func (f *folder) isLocal() bool {
	switch f.kind() {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC,
		unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false
}

// foldsCase reports whether "db" and "DB" are one name in the folder. Only its list then shows to
// which key a file belongs.
func (f *folder) foldsCase() bool {
	const casefold = 0x40000000 // FS_CASEFOLD_FL of linux/fs.h
	flags, err := unix.IoctlGetUint32(f.fd, unix.FS_IOC_GETFLAGS)
	return err == nil && flags&casefold != 0
}

// localDevice identifies the folder's file system. It returns 0 if syncFileSystem must not be used.
// That includes an overlay, whose syncfs does not report the write errors of the layer below.
func (f *folder) localDevice() uint64 {
	var stat unix.Stat_t
	usable := syncfsReportsErrors() && f.isLocal() && f.kind() != unix.OVERLAYFS_SUPER_MAGIC
	if !usable || unix.Fstat(f.fd, &stat) != nil {
		return 0
	}
	return stat.Dev
}

// syncFileSystem makes all files and names of the folder's file system durable. It fails if a write
// has failed since the folder was opened.
func (f *folder) syncFileSystem() error {
	if err := unix.Syncfs(f.fd); err != nil {
		return err
	}
	return f.sync() // without a journal, syncfs may leave its last blocks in the cache of the disk
}
