//go:build unix

package badgerfiles

import (
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// makePrivate replaces the pages of data, a memory map of f, by private copies, from the page with
// offset on. Later changes of the file do not reach them. Other goroutines may read data meanwhile:
// a table never changes, so they see the same bytes at the same addresses. The copies end with the
// map.
func makePrivate(f *os.File, data []byte, offset int) error {
	page := os.Getpagesize()
	offset -= offset % page
	_, err := unix.MmapPtr(int(f.Fd()), int64(offset), unsafe.Pointer(&data[offset]), uintptr(len(data)-offset),
		unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_FIXED)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	for ; offset < len(data); offset += page {
		atomic.AddUint32((*uint32)(unsafe.Pointer(&data[offset])), 0) // the kernel copies a page at the first write
	}
	return nil
}

// releasePages removes the whole pages of data, the start of a shared memory map, from the process.
// They stay in the page cache, and the next access maps them again.
func releasePages(data []byte) {
	whole := len(data) - len(data)%os.Getpagesize()
	_ = unix.Madvise(data[:whole], unix.MADV_DONTNEED) // after an error they only stay mapped
}

// requestPages starts to read the bytes from one offset of a memory map up to another into the page
// cache, unless they are there.
func requestPages(data []byte, from, to int) {
	from -= from % os.Getpagesize()
	_ = unix.Madvise(data[from:to], unix.MADV_WILLNEED) // after an error the first access reads them
}
