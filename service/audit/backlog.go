package audit

import "github.com/neogan74/konsul/internal/fair"

// backlog counts the bytes of lines that are not in the file yet. The zero value is empty.
type backlog struct {
	size            int
	queued, writing map[string]int // by the name of the token
	lost            int            // lines that were dropped since the last write
}

// admits reports whether n more bytes are within a token's share of limit.
func (b *backlog) admits(tokenName string, n, limit int) bool {
	held := b.queued[tokenName] + b.writing[tokenName]
	return fair.MayGrow(int64(held+n), int64(limit-b.size-n))
}

func (b *backlog) add(tokenName string, n int) {
	if b.queued == nil {
		b.queued = make(map[string]int)
	}
	b.queued[tokenName] += n
	b.size += n
}

// beginWrite marks the queued lines as being written. The previous write must have ended.
func (b *backlog) beginWrite() { b.queued, b.writing = b.writing, b.queued }

// endWrite removes the lines that were written.
func (b *backlog) endWrite() {
	for _, n := range b.writing {
		b.size -= n
	}
	clear(b.writing)
	b.lost = 0
}
