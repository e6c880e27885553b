package badgerfiles

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/y"
	"google.golang.org/protobuf/proto"
)

// Compactions finds tables that a compaction could not create, because files, inodes or memory ran
// out or the disk failed. Badger 4.9.6 ignores that error (levels.go, subcompact: `defer
// inflightBuilders.Done(err)` evaluates err while it is nil), leaves the table out of the MANIFEST,
// and removes its source tables. The remaining tables are readable and consistent.
//
// So Compactions compares the number of tables that each compaction has begun, which Badger logs,
// with the number in the MANIFEST. A missing table makes the engine corrupt, and the node rebuilds
// it from the snapshot and the log. If the process is killed between the two, the loss is not
// noticed.
type Compactions struct {
	dir     string
	damaged func(error)

	mu sync.Mutex
	// begun counts the tables of compactions in progress, by compactor. ended has the number of
	// tables of each compaction that has ended and was not found in the MANIFEST yet.
	begun map[int]int
	ended []int
	// unseen has the compactors that were running when Badger rewrote the MANIFEST, which it does
	// from time to time: the new MANIFEST does not show which tables they created.
	unseen map[int]bool
	// manifest stays open, so that it can be read when the process has no more files; read is the
	// offset.
	manifest *os.File
	read     int64
	opened   bool
	// made has the number of tables of each compaction in the MANIFEST that has not ended yet.
	made []int
	// disordered has the tables of level zero whose number does not show their age. A start put
	// them in the wrong order, or they were merged from such tables. unsure is true while the set
	// is unknown.
	disordered map[uint64]bool
	unsure     bool
}

// NewCompactions returns the Compactions of the engine in dir. It calls damaged if a table is
// missing.
func NewCompactions(dir string, damaged func(error)) *Compactions {
	return &Compactions{
		dir:        dir,
		damaged:    damaged,
		begun:      map[int]int{},
		unseen:     map[int]bool{},
		disordered: map[uint64]bool{},
	}
}

// manifestHead is the length of the header of a MANIFEST.
const manifestHead = 8

// Open starts to follow the MANIFEST at its end. Call it before Badger opens the engine, and again
// afterwards, because a new engine has no MANIFEST at first.
func (c *Compactions) Open() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.manifest != nil {
		return nil
	}
	again := c.opened
	c.opened = true
	if err := c.reopen(); err != nil {
		return err
	}
	if again {
		c.read = manifestHead
	}
	return nil
}

// reopen opens the current MANIFEST, if there is one, and goes to its end.
func (c *Compactions) reopen() error {
	f, err := os.Open(filepath.Join(c.dir, badger.ManifestFilename))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	c.closeFile()
	c.manifest, c.read = f, info.Size()
	return nil
}

// Close closes the MANIFEST.
func (c *Compactions) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeFile()
}

func (c *Compactions) closeFile() {
	if c.manifest != nil {
		_ = c.manifest.Close() // only read
		c.manifest = nil
	}
}

// beginTable counts a table that a compactor is about to create.
func (c *Compactions) beginTable(id int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun[id]++
}

// fail discards the count of a compaction that has ended without a change.
func (c *Compactions) fail(id int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.begun, id)
	delete(c.unseen, id)
}

// end compares a compaction that has ended with the MANIFEST.
func (c *Compactions) end(id int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	followed, tables := c.follow(), c.begun[id]
	delete(c.begun, id)
	if c.unseen[id] {
		delete(c.unseen, id)
	} else {
		c.ended = append(c.ended, tables)
	}
	if !followed {
		return // it is compared when the next one ends
	}
	for _, tables := range c.ended {
		if i := slices.Index(c.made, tables); i >= 0 {
			c.made = slices.Delete(c.made, i, i+1)
		} else if tables > 0 {
			c.damaged(fmt.Errorf("%w: %s: a compaction created fewer than its %d tables, "+
				"because file descriptors, inodes or memory ran out, or because the disk failed",
				ErrCorrupt, c.dir, tables))
		}
	}
	c.ended = c.ended[:0]
	if len(c.begun) == 0 {
		c.made = nil // of compactions that failed, or were unseen
	}
}

// follow reads the new entries of the MANIFEST. It returns false if the file cannot be read now.
func (c *Compactions) follow() bool {
	path := filepath.Join(c.dir, badger.ManifestFilename)
	now, err := os.Stat(path)
	if err != nil || c.manifest == nil {
		return false
	}
	if info, err := c.manifest.Stat(); err != nil || !os.SameFile(info, now) {
		if c.reopen() != nil {
			return false
		}
		for id := range c.begun {
			c.unseen[id] = true
		}
		c.made, c.ended = nil, nil
		if c.mayBeDisordered() {
			c.assumeDisorder()
		}
		return true
	}
	b := make([]byte, max(now.Size()-c.read, 0))
	n, err := c.manifest.ReadAt(b, c.read)
	if n < len(b) && err != nil {
		return false
	}
	for {
		set, size := nextChanges(b)
		if set == nil {
			return true // the rest is still being written, so its compaction has not ended
		}
		b, c.read = b[size:], c.read+int64(size)
		c.apply(set)
	}
}

// apply processes the changes of one compaction, or of one flushed memtable.
func (c *Compactions) apply(set *pb.ManifestChangeSet) {
	var created []*pb.ManifestChange
	deleted := 0
	disordered := false
	for _, change := range set.GetChanges() {
		if change.GetOp() == pb.ManifestChange_DELETE {
			deleted++
			disordered = disordered || c.disordered[change.GetId()]
			delete(c.disordered, change.GetId())
		} else {
			created = append(created, change)
		}
	}
	for _, change := range created {
		if disordered && change.GetLevel() == 0 {
			c.disordered[change.GetId()] = true
		}
	}
	if deleted > 0 { // not the table of a memtable
		c.made = append(c.made, len(created))
	}
}

// disorder reports whether level zero has a table whose number does not show its age.
func (c *Compactions) disorder() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mayBeDisordered() {
		return false
	}
	if !c.follow() {
		return true
	}
	if c.unsure {
		c.assumeDisorder()
	}
	return c.mayBeDisordered()
}

func (c *Compactions) mayBeDisordered() bool { return c.unsure || len(c.disordered) > 0 }

// assumeDisorder marks all tables of level zero as disordered, because it is not known which are: a
// rewritten MANIFEST does not show which tables were merged into which.
func (c *Compactions) assumeDisorder() {
	files, err := readManifest(c.dir)
	// It may be half written. Then the next call reads it again.
	c.unsure = err != nil
	if c.unsure {
		return
	}
	clear(c.disordered)
	for _, f := range files {
		if f.level == 0 {
			c.disordered[f.id] = true
		}
	}
}

// nextChanges returns the change set at the beginning of b: length, checksum, set.
func nextChanges(b []byte) (set *pb.ManifestChangeSet, size int) {
	const head = 8
	if len(b) < head {
		return nil, 0
	}
	length := int64(binary.BigEndian.Uint32(b))
	if int64(len(b)-head) < length {
		return nil, 0
	}
	body := b[head : head+length]
	if crc32.Checksum(body, y.CastagnoliCrcTable) != binary.BigEndian.Uint32(b[4:]) {
		return nil, 0
	}
	set = &pb.ManifestChangeSet{}
	if proto.Unmarshal(body, set) != nil {
		return nil, 0
	}
	return set, head + int(length)
}
