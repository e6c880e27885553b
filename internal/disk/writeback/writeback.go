// Package writeback writes large files to the disk while they grow. Otherwise the kernel keeps
// gigabytes in memory and writes them all at the final fsync, which delays every fsync of the
// log and with it every write.
package writeback

import (
	"io"
	"os"
)

// step is the number of bytes whose writing is started at a time. At most two steps are in
// progress: a writer that is faster than the disk is throttled in short waits.
const step = 4 << 20

// Pacer tracks one growing file. It is not safe for concurrent use.
type Pacer struct {
	f            *os.File
	size, begun  int64
	begin, await func(f *os.File, from, n int64)
}

// NewPacer tracks a file from its start. f may be any open file handle of it.
func NewPacer(f *os.File) *Pacer { return &Pacer{f: f, begin: beginRange, await: awaitRange} }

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
	n, err := w.f.Write(b)
	w.p.Grown(n)
	return n, err
}
