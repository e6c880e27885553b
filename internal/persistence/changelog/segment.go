package changelog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// segment has the changes from one position up to, but not including, another. One goroutine at a
// time writes it (builder.go), and any number read it.
//
// The file of an open segment has only change blocks, and its keys are in memory. Sealing appends
// the key blocks, which list the change blocks of each key, then a directory of each kind of block,
// the summary and the trailer.
type segment struct {
	log  *Log
	id   uint64 // for the cache
	from Position
	// rewrites counts the rewrites, and so distinguishes the file from earlier ones of its range.
	rewrites int
	summary
	// checked says which drops the file is free of. Log.mu guards it.
	checked dropCheck
	// restored is set if a rewrite restores the omitted values. Those that then remain are lost.
	restored bool
	// lost is set when the segment is damaged or removed.
	lost    atomic.Bool
	authors blockAuthors

	// mu guards the fields below. The writer needs it only to change them.
	mu   sync.RWMutex
	to   Position
	time time.Time // when to last grew
	size int64
	path string   // empty in memory
	data []byte   // the content, in memory
	open *builder // nil once the segment is sealed
}

// The extensions of the files. A start removes the temporary ones.
const (
	extSealed    = "seg"
	extOpen      = "open"
	extTemporary = "part"
)

// nameFormat has the positions from and to, the time in seconds since 1970, the size in bytes, the
// number of rewrites and the extension, as in "101.0-2501.0-1798675200-65536-0.seg".
const nameFormat = "%d.%d-%d.%d-%d-%d-%d.%s"

func (s *segment) pathWith(ext string) string {
	seconds := max(s.time.Unix(), 0) //nolint:forbidigo // a date
	name := fmt.Sprintf(nameFormat, s.from.Index, s.from.Seq, s.to.Index, s.to.Seq, seconds, s.size, s.rewrites, ext)
	return filepath.Join(s.log.opts.Dir, name)
}

// parseName returns the segment of a file, and its extension; that is empty for an unknown name.
func (l *Log) parseName(name string) (s *segment, ext string) {
	s = &segment{log: l, id: l.ids.Add(1), path: filepath.Join(l.opts.Dir, name)}
	var seconds int64
	_, err := fmt.Sscanf(name, nameFormat,
		&s.from.Index, &s.from.Seq, &s.to.Index, &s.to.Seq, &seconds, &s.size, &s.rewrites, &ext)
	if err != nil {
		return nil, ""
	}
	// With a monotonic reading, a later jump of the clock does not expire the segment.
	now := time.Now()
	s.time = now.Add(time.Unix(seconds, 0).Sub(now))
	return s, ext
}

func (s *segment) end() Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.to
}

// place identifies the block at an offset among those of all logs of a node.
func (s *segment) place(offset int64) []byte {
	place := appendPosition([]byte(filepath.Base(s.log.opts.Dir)), s.from)
	place = binary.AppendUvarint(place, uint64(s.rewrites))
	return binary.AppendUvarint(place, uint64(offset))
}

// changeBlock is an item of the directory of change blocks.
type changeBlock struct {
	first  Position
	offset int64
	noise  bool // all of its changes are noise
}

func (d *decoder) changeBlock() changeBlock {
	return changeBlock{d.position(), int64(d.number()), d.bool()}
}

// keyBlock is an item of the directory of key blocks.
type keyBlock struct {
	first  []byte
	offset int64
	kind   keyBlockKind
}

// keyBlockKind says which keys a key block has.
//
// The first blocks list all keys of the segment. If most keys have only noise, further blocks list
// the others again. For example, 1,000 settings among a million sessions with random names may be
// in 1,000 of the first blocks, but fill only a dozen of the further ones.
type keyBlockKind byte

const (
	someQuiet   keyBlockKind = iota // a key of the block has a quiet change
	onlyNoise                       // none has
	quietCopies                     // one of the further blocks
)

func (d *decoder) keyBlock() keyBlock {
	return keyBlock{d.bytes(), int64(d.number()), keyBlockKind(d.number())}
}

// shortestList returns the blocks of a key directory that a read with this filter searches.
func shortestList(directory []keyBlock, f Filter) []keyBlock {
	copies := sort.Search(len(directory), func(i int) bool { return directory[i].kind == quietCopies })
	if f.SkipNoise && copies < len(directory) {
		return directory[copies:]
	}
	return directory[:copies]
}

// keyEntry is an item of a key block.
type keyEntry struct {
	key []byte
	// blocks has the numbers of the change blocks with the key, 4 bytes each, in rising order.
	blocks []byte
	// created is set if the key is absent at the start of the segment.
	created bool
	// noise is set if all changes of the key are.
	noise bool
}

func (d *decoder) keyEntry() keyEntry { return keyEntry{d.bytes(), d.bytes(), d.bool(), d.bool()} }

// The trailer has the offsets of the two directories and the summary, 8 bytes each. These constants
// are their distances from the end of the file, and stand for these offsets in readBlock.
const (
	changeDirectory = -24
	keyDirectory    = -16
	summaryBlock    = -8
)

// changeBlocks returns the directory of the change blocks. The caller may read changeBlock.noise
// only for a filter with SkipNoise, which gets a copy: the writer still changes that field.
func (s *segment) changeBlocks(f Filter) ([]changeBlock, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case s.open == nil:
		return s.readList(changeDirectory, (*decoder).changeBlock)
	case f.SkipNoise:
		return slices.Clone(s.open.blocks), nil
	}
	return s.open.blocks, nil
}

// changes returns the changes of the block at an offset. If they are uncached, the caller may
// modify the list.
func (s *segment) changes(offset int64, uncached bool) ([]Change, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.open != nil && offset == s.size {
		return decodeList(bytes.Clone(s.open.pending), (*decoder).change)
	}
	if uncached {
		list, _, err := s.readUncached(offset, (*decoder).change)
		return list, err
	}
	return s.readList(offset, (*decoder).change)
}

// keysFrom returns some of the next keys in order, beginning at f.From; none if there are no more.
// It may leave out keys that the filter does not match.
func (s *segment) keysFrom(f Filter) ([]keyEntry, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.open != nil {
		return s.open.keysFrom(f), nil
	}
	blocks, err := s.readList(keyDirectory, (*decoder).keyBlock)
	if err != nil {
		return nil, err
	}
	blocks = shortestList(blocks, f)
	above := sort.Search(len(blocks), func(i int) bool { return bytes.Compare(blocks[i].first, f.From) > 0 })
	for _, b := range blocks[max(above-1, 0):] {
		if f.endsBefore(b.first) {
			break
		}
		if f.SkipNoise && b.kind == onlyNoise {
			continue
		}
		entries, err := s.readList(b.offset, (*decoder).keyEntry)
		if err != nil {
			return nil, err
		}
		first := sort.Search(len(entries), func(i int) bool { return bytes.Compare(entries[i].key, f.From) >= 0 })
		if first < len(entries) {
			return entries[first:], nil
		}
	}
	return nil, nil
}

// readList returns the items of the block at an offset. The caller holds mu.
func (s *segment) readList[T any](offset int64, item func(*decoder) T) ([]T, error) {
	id := blockID{segment: s.id, offset: offset}
	if list, ok := s.log.cache.get(id).([]T); ok {
		return list, nil
	}
	list, memory, err := s.readUncached(offset, item)
	if err == nil {
		s.log.cache.put(id, cachedBlock{list, memory})
	}
	return list, err
}

// readUncached is readList without the cache. It also estimates the list's memory, in bytes.
func (s *segment) readUncached[T any](offset int64, item func(*decoder) T) (list []T, memory int, err error) {
	block, _, err := s.readBlock(offset)
	if err == nil {
		list, err = decodeList(block, item)
	}
	if err != nil {
		return nil, 0, s.readFailed(err)
	}
	return list, len(block) + itemBytes*(cap(list)+1), nil
}

// readBlock returns the content of the block at an offset, and the offset of the next one. It opens
// the file each time, so a long history needs no file descriptors.
func (s *segment) readBlock(offset int64) (plain []byte, next int64, err error) {
	var file io.ReaderAt = bytes.NewReader(s.data)
	if s.path != "" {
		f, err := os.Open(s.path)
		if err != nil {
			return nil, 0, err
		}
		defer f.Close()
		file = f
	}
	// The offset and the length have no checksum of their own. If one is wrong, so is the block's.
	read := func(offset, length int64) ([]byte, error) {
		if offset < 0 || length > maxBlock || offset > s.size-length {
			return nil, fmt.Errorf("%w: a block has %d bytes at offset %d", errDamaged, length, offset)
		}
		b := make([]byte, length)
		_, err := file.ReadAt(b, offset)
		return b, err
	}
	place := s.place(offset)
	if offset < 0 {
		field, err := read(s.size+offset, 8)
		if err != nil {
			return nil, 0, err
		}
		offset = int64(binary.BigEndian.Uint64(field))
	}
	header, err := read(offset, blockHeader)
	if err != nil {
		return nil, 0, err
	}
	block, err := read(offset, blockHeader+int64(binary.BigEndian.Uint32(header)))
	if err != nil {
		return nil, 0, err
	}
	plain, err = decodeBlock(block, place, s.log.opts.Sealer)
	return plain, offset + int64(len(block)), err
}

// isDamage reports whether a file is missing, or has a wrong content or type. Other errors, such as
// too many open files, may pass and must not cost any history.
func isDamage(err error) bool {
	causes := []error{errDamaged, io.EOF, fs.ErrNotExist, fs.ErrExist, syscall.EIO, syscall.EISDIR, syscall.ENOTDIR}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// errSegmentLost means that a segment was damaged, removed or rewritten during a read.
var errSegmentLost = errors.New("a file of the history has gone")

// readFailed returns the error of a read. Damage turns the segment into a gap.
func (s *segment) readFailed(err error) error {
	if !isDamage(err) {
		return fmt.Errorf("reading the history: %w", err)
	}
	s.lose(err)
	return errSegmentLost
}

// lose turns the segment into a gap. The next Trim removes its file.
func (s *segment) lose(cause error) {
	known := s.lost.Swap(true)
	if !known {
		s.log.opts.Logger.Error("a file of the history is damaged or missing; "+
			"its changes are lost, unless another member has them: check the disk",
			"file", s.path, "first_index", s.from.Index, "error", cause)
	}
}
