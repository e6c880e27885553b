// Package writeback writes large files to the disk while they grow. Otherwise the kernel keeps
// gigabytes in memory and writes them all at the final fsync, which delays every fsync of the
// log and with it every write.
package writeback

import (
	"io"
	"os"
)

// step is the number of bytes that the kernel is asked to write back at a time. At most two steps
// are in progress: a writer that is faster than the disk is throttled in short waits.
const step = 4 << 20

// Pacer tracks one growing file. It is not safe for concurrent use.
type Pacer struct {
	f            *os.File
	size, begun  int64
	reserved     int64 // the size up to which Reserve has nothing to do
	begin, await func(f *os.File, from, n int64)
}

// NewPacer tracks a file from its start. f may be any writable file handle of it.
func NewPacer(f *os.File) *Pacer { return &Pacer{f: f, begin: beginRange, await: awaitRange} }

// reserveAhead is how many bytes Reserve allocates beyond a write.
const reserveAhead = 1 << 20

// Reserve allocates the space for the next n bytes of a large file. Without it, XFS reserves up to
// twice the size of a growing file, and a file that fits would make the disk look full. The write
// itself reports a lack of space.
func (p *Pacer) Reserve(n int) {
	end := p.size + int64(n)
	if end <= max(p.reserved, step) {
		return
	}
	info, err := p.f.Stat() // an encrypted file is longer than p.size
	if err != nil {
		return
	}
	allocateRange(p.f, info.Size(), int64(n)+reserveAhead)
	p.reserved = end + reserveAhead/2 // the other half covers the caller's buffers
}

// Grown records that n more bytes were appended. Nothing is durable on return: that needs
// fsync, which also reports errors.
func (p *Pacer) Grown(n int) {
	p.size += int64(n)
	for p.size-p.begun >= step {
		p.begin(p.f, p.begun, step)
		if p.begun >= step {
			p.await(p.f, p.begun-step, step)
		}
		p.begun += step
	}
}

// Writer appends to a file and writes it back as it grows.
type Writer struct {
	f *os.File
	p *Pacer
}

var _ io.Writer = (*Writer)(nil)

// NewWriter returns a Writer for f, which must be empty.
func NewWriter(f *os.File) *Writer { return &Writer{f, NewPacer(f)} }

// Write implements io.Writer.
func (w *Writer) Write(b []byte) (int, error) {
	w.p.Reserve(len(b))
	n, err := w.f.Write(b)
	w.p.Grown(n)
	return n, err
}
