package changelog

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/writeback"
	"github.com/neogan74/konsul/internal/failpoint"
)

const (
	// A read decodes a whole block to find one item, so blocks are small.
	changeBlockBytes = 32 << 10
	keyBlockBytes    = 4 << 10
	// minBlockKeys keeps the directory of key blocks small if the keys are long.
	minBlockKeys = 16
	// namesBytes is the size of builder.names, of which even long keys waste little.
	namesBytes = 32 << 10
)

// builder is the part of an open segment that is not in its file yet. A failed write leaves it
// unchanged, so the write can be repeated.
type builder struct {
	file *os.File // nil in memory
	// grown is writeback.Pacer.Grown for the file, so that a sync has little left to write. It is
	// nil in memory, and after reopen, which only sealing follows.
	grown func(n int) error
	// blocks are the change blocks. Unless pending is empty, it has the changes of the last one.
	blocks  []changeBlock
	pending []byte
	// omits is set if a change of the last block has Change.Omitted.
	omits bool
	// keys numbers the keys, and newest has for each number the place in uses of its newest use.
	keys   btree.Map[string, int32]
	newest []int32
	uses   []keyUse
	// names has the bytes of the latest keys. Keys that lie together are faster to search, and are
	// one object for the garbage collector.
	names strings.Builder
	// usage has the bytes of the changes. lastGroup and lastIndex belong to the last one that is
	// not an annotation.
	usage     usage
	lastGroup group
	lastIndex uint64
	// load estimates the memory of the fields above, in bytes. It also has a part of the changes'
	// bytes, which bounds the time of a rewrite even if they compress very well.
	load  int
	since time.Time // of the first change
	buf   []byte
}

// keyUse says that a change block has a key. The uses of a key form a list, the newest first. They
// have no pointers, so they cost the garbage collector no time.
type keyUse struct {
	block    uint32
	previous int32 // the place in builder.uses; -1 for the key's first use
	created  bool  // the key is absent before the block
	noise    bool  // all changes of the key so far are noise
}

// The memory of a key in a builder, besides its bytes, and that of a keyUse.
const keyBytes, useBytes = 48, 12

// bytesPerLoad is how many bytes of changes add one to builder.load.
const bytesPerLoad = 64

func newBuilder() *builder { return &builder{usage: usage{}} }

// createSegment returns an empty, open segment.
func (l *Log) createSegment(from Position, rewrites int) (s *segment, err error) {
	s = &segment{
		log:      l,
		id:       l.ids.Add(1),
		from:     from,
		to:       from,
		rewrites: rewrites,
		time:     time.Now(),
		open:     newBuilder(),
	}
	if l.opts.Dir == "" {
		return s, nil
	}
	if err := os.MkdirAll(l.opts.Dir, 0o700); err != nil { // it may have been deleted to free space
		return nil, err
	}
	s.path = s.pathWith(extTemporary)
	s.open.file, err = os.OpenFile(s.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	s.open.grown = writeback.NewPacer(s.open.file).Grown
	return s, err
}

// reopen reads the keys of a segment that a crash has left open.
func (s *segment) reopen() (err error) {
	s.open = newBuilder()
	for offset := int64(0); offset < s.size; {
		block, next, err := s.readBlock(offset)
		if err != nil {
			return err
		}
		changes, err := decodeList(block, (*decoder).change)
		if err != nil {
			return err
		}
		for _, c := range changes {
			s.open.index(&c, offset)
			s.count(&c)
		}
		s.authors.learn(offset, changes)
		offset = next
	}
	s.open.file, err = os.OpenFile(s.path, os.O_WRONLY, 0)
	return err
}

// add appends a change.
func (s *segment) add(c *Change) error {
	if len(s.open.pending) >= changeBlockBytes {
		if err := s.flush(); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open.index(c, s.size)
	s.count(c)
	s.authors.add(s.size, setOf(c.Author))
	s.open.pending = appendChange(s.open.pending, c)
	s.to = Position{c.Index, c.Seq + 1}
	return nil
}

// count adds a change to the usage of its group. An annotation is charged to the change that needs
// it. Otherwise long messages would not count toward their author's share.
func (s *segment) count(c *Change) {
	b := s.open
	g := b.lastGroup
	// In a thinned segment, each annotation after the first has stayed for the change before it.
	forLast := c.Index == b.lastIndex || (b.lastIndex > 0 && s.losses.thinned())
	switch {
	case !c.Kind.IsAnnotation():
		g = groupOf(c)
		b.lastGroup, b.lastIndex = g, c.Index
	case !forLast:
		g = group{kind: Annotation}
	}
	size := c.size()
	groups := len(b.usage)
	b.usage[g] += int64(size + c.Omitted)
	s.omitted += int64(c.Omitted)
	b.load += size / bytesPerLoad
	if len(b.usage) > groups {
		b.load += len(g.path) + keyBytes
	}
}

// index records that a change is in the block at an offset.
func (b *builder) index(c *Change, offset int64) {
	if len(b.blocks) == 0 {
		b.since = time.Now()
	}
	if len(b.blocks) == 0 || b.blocks[len(b.blocks)-1].offset != offset {
		b.blocks = append(b.blocks, changeBlock{first: c.Position, offset: offset, noise: true})
		b.load += itemBytes
		b.omits = false
	}
	b.omits = b.omits || c.Omitted > 0
	last := len(b.blocks) - 1
	b.blocks[last].noise = b.blocks[last].noise && !c.Kind.IsQuiet()

	number := b.numberOf(c.Key)
	previous := b.newest[number]
	noise := !c.Kind.IsQuiet() && (previous < 0 || b.uses[previous].noise)
	if previous >= 0 && b.uses[previous].block == uint32(last) { // one use for each block is enough
		b.uses[previous].noise = noise
		return
	}
	b.newest[number] = int32(len(b.uses))
	b.uses = append(b.uses, keyUse{block: uint32(last), previous: previous, created: len(c.Before) == 0, noise: noise})
	b.load += useBytes
}

// numberOf returns the number of a key. It adds a new key, without a use.
func (b *builder) numberOf(key []byte) int32 {
	number, found := b.keys.Get(string(key))
	if found {
		return number
	}
	if b.names.Len()+len(key) > b.names.Cap() {
		b.names.Reset()
		b.names.Grow(max(len(key), namesBytes))
	}
	b.names.Write(key)
	number = int32(len(b.newest))
	b.keys.Set(b.names.String()[b.names.Len()-len(key):], number)
	b.newest = append(b.newest, -1)
	b.load += len(key) + keyBytes
	return number
}

// entry returns a key with its uses, in the form of a key block.
func (b *builder) entry(key string, newest int32) keyEntry {
	e := keyEntry{key: []byte(key), noise: b.uses[newest].noise}
	var blocks []uint32
	for at := newest; at >= 0; at = b.uses[at].previous {
		blocks = append(blocks, b.uses[at].block)
		e.created = b.uses[at].created
	}
	for _, block := range slices.Backward(blocks) {
		e.blocks = binary.BigEndian.AppendUint32(e.blocks, block)
	}
	return e
}

func (b *builder) keysFrom(f Filter) (entries []keyEntry) {
	b.keys.Ascend(string(f.From), func(key string, number int32) bool {
		newest := b.newest[number]
		if f.To != nil && key >= string(f.To) {
			return false
		}
		if f.SkipNoise && b.uses[newest].noise {
			return true
		}
		entries = append(entries, b.entry(key, newest))
		return len(entries) < minBlockKeys
	})
	return entries
}

// setEnd sets the position up to which the segment is complete, and its time.
func (s *segment) setEnd(to Position, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to = to
	s.time = at
}

// flush writes the pending changes as a block.
func (s *segment) flush() error {
	b := s.open
	if len(b.pending) == 0 {
		return nil
	}
	b.buf = encodeChanges(b.buf, b.pending, s.place(s.size), s.log.opts.Sealer, b.omits)
	return s.write(b.buf, func() { b.pending = b.pending[:0] })
}

// write appends to the file. Readers see the new size and the effect of done at the same moment.
func (s *segment) write(data []byte, done func()) error {
	if s.path != "" {
		if _, err := s.open.file.WriteAt(data, s.size); err != nil {
			return err
		}
	}
	if s.open.grown != nil {
		if err := s.open.grown(len(data)); err != nil {
			s.lose(err) // earlier bytes are missing, and a sync would not report that again
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path == "" {
		s.data = append(s.data, data...)
	}
	s.size += int64(len(data))
	done()
	return nil
}

// seal completes the file and syncs it. It does not rename it.
func (s *segment) seal() error {
	if err := s.flush(); err != nil {
		return err
	}
	s.open.usage.mergeSmall()
	s.usage = maps.Collect(maps.All(s.open.usage)) // a map does not shrink
	s.load = s.open.load
	file := s.open.file
	err := s.write(s.encodeIndex(), func() { s.open = nil })
	s.measureQuiet()
	if err != nil || file == nil {
		return err
	}
	// A crash or a failed write may have left bytes beyond the end.
	return s.synced(errors.Join(file.Truncate(s.size), file.Sync(), file.Close()))
}

// synced takes the result of an fsync. After a failure the kernel may have discarded the data, and
// another fsync would succeed nevertheless.
func (s *segment) synced(err error) error {
	if err != nil {
		s.lose(err)
	}
	failpoint.Hit("history.after-sync")
	return err
}

// encodeIndex returns everything that follows the change blocks.
func (s *segment) encodeIndex() (out []byte) {
	b := s.open
	offset := func() int64 { return s.size + int64(len(out)) }
	addBlock := func(plain []byte, place int64) {
		b.buf = encodeBlock(b.buf, plain, s.place(place), s.log.opts.Sealer)
		out = append(out, b.buf...)
	}

	var keyBlocks []byte
	addKeys := func(first, entries []byte, kind keyBlockKind) {
		keyBlocks = appendBytes(keyBlocks, first)
		keyBlocks = binary.AppendUvarint(keyBlocks, uint64(offset()))
		keyBlocks = append(keyBlocks, byte(kind))
		addBlock(entries, offset())
	}
	quiet := b.encodeKeys(false, addKeys)
	if quiet < b.keys.Len()/2 {
		b.encodeKeys(true, addKeys)
	}

	var changeBlocks []byte
	for _, block := range b.blocks {
		changeBlocks = appendPosition(changeBlocks, block.first)
		changeBlocks = binary.AppendUvarint(changeBlocks, uint64(block.offset))
		changeBlocks = appendBool(changeBlocks, block.noise)
	}

	trailer := binary.BigEndian.AppendUint64(nil, uint64(offset()))
	addBlock(changeBlocks, changeDirectory)
	trailer = binary.BigEndian.AppendUint64(trailer, uint64(offset()))
	addBlock(keyBlocks, keyDirectory)
	trailer = binary.BigEndian.AppendUint64(trailer, uint64(offset()))
	addBlock(appendSummary(nil, s.summary), summaryBlock)
	return append(out, trailer...)
}

// encodeKeys passes the key blocks of all keys, or only of those with a quiet change, to add. It
// returns the number of keys with a quiet change.
func (b *builder) encodeKeys(onlyQuiet bool, add func(first, entries []byte, kind keyBlockKind)) (quiet int) {
	var first, entries []byte
	count, quietBefore := 0, 0
	endBlock := func() {
		switch {
		case onlyQuiet:
			add(first, entries, quietCopies)
		case quiet == quietBefore:
			add(first, entries, onlyNoise)
		default:
			add(first, entries, someQuiet)
		}
		entries = entries[:0]
		quietBefore = quiet
	}
	b.keys.Scan(func(key string, number int32) bool {
		newest := b.newest[number]
		if !b.uses[newest].noise {
			quiet++
		} else if onlyQuiet {
			return true
		}
		e := b.entry(key, newest)
		if len(entries) == 0 {
			first = e.key
		}
		entries = appendBytes(entries, e.key)
		entries = appendBytes(entries, e.blocks)
		entries = appendBool(entries, e.created)
		entries = appendBool(entries, e.noise)
		count++
		if count%minBlockKeys == 0 && len(entries) >= keyBlockBytes {
			endBlock()
		}
		return true
	})
	if len(entries) > 0 {
		endBlock()
	}
	return quiet
}

// sync makes the segment durable: it syncs the file, and then records the extent in its name.
func (s *segment) sync() error {
	if s.path == "" || s.lost.Load() {
		return nil
	}
	if s.open == nil {
		return s.rename(s.pathWith(extSealed))
	}
	if err := s.flush(); err != nil {
		return err
	}
	if err := s.synced(s.open.file.Sync()); err != nil {
		return err
	}
	return s.rename(s.pathWith(extOpen))
}

func (s *segment) rename(path string) error {
	s.mu.Lock()
	err := os.Rename(s.path, path)
	if err == nil {
		s.path = path
	}
	s.mu.Unlock()
	if errors.Is(err, fs.ErrNotExist) {
		s.lose(err)
	}
	if err != nil {
		return err
	}
	failpoint.Hit("history.after-rename")
	return filesys.Sync(s.log.opts.Dir)
}

// close closes the file of an open segment, which cannot be written afterwards.
func (s *segment) close() {
	if s.open != nil && s.open.file != nil {
		_ = s.open.file.Close() // everything that the name promises is synced
	}
}

// remove deletes the file. Readers get errSegmentLost for the blocks that are not in memory.
func (s *segment) remove() error {
	s.lost.Store(true)
	s.close()
	if s.path == "" {
		return nil
	}
	return os.RemoveAll(s.path) // a missing file is no error
}
