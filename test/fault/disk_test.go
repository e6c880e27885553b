//go:build e2e

package fault

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// disk is a separate file system in a file. It can lose its power or run full without an effect
// on others.
type disk struct {
	t     testing.TB
	image string
	mount string
}

// newDisk creates and mounts a file system ("xfs", "ext4").
func newDisk(t testing.TB, kind string, megabytes int) *disk {
	t.Helper()
	return newDiskIn(t, t.TempDir(), kind, megabytes)
}

// newMemoryDisk is a newDisk in memory: what one node writes to it does not slow down the disks of
// others, as it would if all were files on one disk.
func newMemoryDisk(t testing.TB, kind string, megabytes int) *disk {
	t.Helper()
	dir := t.TempDir()
	must(t, sh("mount -t tmpfs -o size=%dM tmpfs %s", megabytes+1, dir))
	t.Cleanup(func() { must(t, sh("umount %s", dir)) })
	// The kernel charges memory to the process that writes first, which must not be the node.
	must(t, sh("dd if=/dev/zero of=%s bs=1M count=%d status=none", filepath.Join(dir, "image"), megabytes))
	return newDiskIn(t, dir, kind+" -E nodiscard", megabytes)
}

func newDiskIn(t testing.TB, dir, kind string, megabytes int) *disk {
	t.Helper()
	d := &disk{t: t, image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "mnt")}
	must(t, os.Mkdir(d.mount, 0o700))
	must(t, sh("truncate -s %dM %s && mkfs.%s -q %s", megabytes, d.image, kind, d.image))
	must(t, d.attach())
	t.Cleanup(func() {
		if err := d.detach(); err != nil {
			t.Errorf("cleaning up: %v", err)
			_ = sh("umount -l %s", d.mount)
		}
	})
	return d
}

// attach mounts the disk; unmounting also releases the loop device.
func (d *disk) attach() error { return sh("mount -o loop,noatime %s %s", d.image, d.mount) }

// detach unmounts the disk. A program that another test starts has the open files of this process
// until its exec, so the disk can be busy for a moment.
func (d *disk) detach() error {
	return testkit.Poll(testkit.Timeout, func() error { return sh("umount %s", d.mount) })
}

// This ioctl shuts down xfs and ext4 at once: nothing reaches the device afterwards, and
// unsynced data is lost (as with `xfs_io -x -c shutdown`).
const (
	iocGoingDown = 0x8004587d // _IOR('X', 125, uint32)
	noLogFlush   = 2
)

// cutPower shuts down the file system; processes that use it then get I/O errors.
func (d *disk) cutPower() error {
	f, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer f.Close()
	flags := uint32(noLogFlush)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), iocGoingDown, uintptr(unsafe.Pointer(&flags)))
	if errno != 0 {
		return fmt.Errorf("shutting down %s: %w", d.mount, errno)
	}
	return nil
}

// A node uses a read to check whether it can rely on a successful sync.
func TestAFileSystemThatHasShutDownRefusesReads(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range []string{"xfs", "ext4"} {
		d := newDisk(t, kind, 512)
		f, err := os.Create(filepath.Join(d.mount, "f"))
		must(t, err)
		defer f.Close()
		_, err = f.WriteString("in the page cache")
		must(t, err)
		must(t, f.Sync())
		b := make([]byte, 1)
		_, err = f.ReadAt(b, 0)
		must(t, err)
		must(t, d.cutPower())
		if _, err := f.ReadAt(b, 0); !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: reading after it has shut down: %v, want EIO", kind, err)
		}
		must(t, f.Close())
	}
}

// flush writes all cached data to the device.
func (d *disk) flush() error { return sh("sync -f %s", d.mount) }

// replug unmounts and mounts the disk: that drops the page cache and replays the journal.
func (d *disk) replug() error {
	if err := d.detach(); err != nil {
		return err
	}
	return d.attach()
}

// atOnce is the free space that fill leaves at first: more than a node's min_free_space.
const atOnce = 300 << 20

// settle waits until the space of removed files is free. XFS frees it in the background; a freeze
// waits for that, but a sync does not.
func (d *disk) settle() error { return sh("fsfreeze -f %s && fsfreeze -u %s", d.mount, d.mount) }

// leave allocates all but free bytes at once and returns the file that occupies the space.
func (d *disk) leave(free int64) (string, error) {
	path := filepath.Join(d.mount, "ballast")
	var fs syscall.Statfs_t
	if err := syscall.Statfs(d.mount, &fs); err != nil {
		return "", err
	}
	var taken int64 // by earlier calls
	if info, err := os.Stat(path); err == nil {
		taken = info.Size()
	}
	if rest := int64(fs.Bfree)*fs.Bsize - free; rest > 0 {
		return path, sh("fallocate -o %d -l %d %s", taken, rest, path)
	}
	return path, nil
}

// fill uses up all space and returns the file that occupies it. It writes the last part as fast
// as the disk allows, like another program that fills the disk.
func (d *disk) fill() (string, error) {
	path, err := d.leave(atOnce)
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return "", err
	}
	defer f.Close()
	buf := make([]byte, 1<<20)
	for size := len(buf); size > 0; {
		_, err := f.Write(buf[:size])
		if err == nil {
			err = f.Sync() // because of delayed allocation ENOSPC may show only here
		}
		switch {
		case errors.Is(err, syscall.ENOSPC):
			size /= 16
		case err != nil:
			return "", err
		}
	}
	return path, nil
}
