package kvdir

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Hash identifies the content of a file or the value of a key. The zero Hash stands for neither.
type Hash [16]byte

// HashOf returns the Hash of a content.
func HashOf(content []byte) Hash {
	sum := sha256.Sum256(content)
	return Hash(sum[:len(Hash{})])
}

// Base has, by the name of a file, the content in which the file and its key last agreed. So it
// tells which of the two has changed since. A nil Base is unknown.
type Base map[string]Hash

// Set gives a name a Hash, or removes it for the zero Hash.
func (b Base) Set(name string, hash Hash) {
	if hash == (Hash{}) {
		delete(b, name)
	} else {
		b[name] = hash
	}
}

// A line of baseFile has one of these signs, a Hash in hex, and a quoted name. Later lines win.
const (
	agreed = '='
	// planned precedes a commit. It counts only if the file has that content.
	planned = '?'
)

// spareLines is the number of outdated lines that even a small baseFile may have.
const spareLines = 1000

var errBadLine = errors.New("it is damaged; remove it and pull again, which overwrites your edits")

func baseLines(sign byte, hashes map[string]Hash) (lines []byte) {
	for _, name := range slices.Sorted(maps.Keys(hashes)) {
		hash := hashes[name]
		lines = hex.AppendEncode(append(lines, sign), hash[:])
		lines = append(strconv.AppendQuote(append(lines, ' '), name), '\n')
	}
	return lines
}

func parseBaseLine(line string) (sign byte, name string, hash Hash, _ error) {
	digits, quoted, _ := strings.Cut(strings.TrimSuffix(line[1:], "\n"), " ")
	decoded, errHash := hex.DecodeString(digits)
	name, errName := strconv.Unquote(quoted)
	if errHash != nil || errName != nil || len(decoded) != len(hash) || (line[0] != agreed && line[0] != planned) {
		return 0, "", hash, errBadLine
	}
	return line[0], name, Hash(decoded), nil
}

// readBase returns the Base in baseFile, including the files that a killed pull has written.
func (d *Dir) readBase() (Base, error) {
	content, _, err := d.meta.readFile(baseFile, maxMetaSize, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, d.failure("reading", path.Join(metaDir, baseFile), err)
	}
	base, open := Base{}, map[string]Hash{}
	for line := range strings.Lines(string(content)) {
		if !strings.HasSuffix(line, "\n") {
			break // an interrupted append
		}
		sign, name, hash, err := parseBaseLine(line)
		switch {
		case err != nil:
			return nil, d.failure("reading", path.Join(metaDir, baseFile), err)
		case sign == planned:
			open[name] = hash
		default:
			base.Set(name, hash)
			delete(open, name)
		}
	}
	dirs := newCursor(d.root)
	defer dirs.close()
	for _, name := range slices.Sorted(maps.Keys(open)) {
		if d.checkName(name) != nil {
			continue
		}
		dirName, file := split(name)
		dir, err := dirs.at(dirName)
		if err == nil && hashOfFile(dir, file) == open[name] {
			base.Set(name, open[name])
		}
	}
	return base, nil
}

// baseWriter keeps baseFile equal to a Base. It appends, so that a change costs a watch the same in
// a directory of any size.
type baseWriter struct {
	file  *os.File // nil until this process has written the file
	lines int
}

func (w *baseWriter) close() {
	if w.file != nil {
		_ = w.file.Close() // each write was synced
	}
	*w = baseWriter{}
}

// appendBase adds lines to baseFile. It first writes the file anew if that has become too long, or
// is not open.
func (d *Dir) appendBase(sign byte, hashes map[string]Hash) (err error) {
	w := &d.baseWriter
	if w.file == nil || w.lines > 2*len(d.base)+spareLines {
		w.close()
		w.lines = len(d.base)
		w.file, err = d.replaceMeta(baseFile, slices.Concat(baseLines(agreed, d.base), baseLines(sign, hashes)))
	} else {
		_, err = w.file.Write(baseLines(sign, hashes))
		err = cmp.Or(err, w.file.Sync())
	}
	w.lines += len(hashes)
	if err != nil {
		return d.failure("writing", path.Join(metaDir, baseFile), err)
	}
	return nil
}

// rewriteBase replaces baseFile with one that has no outdated lines.
func (d *Dir) rewriteBase() error {
	d.baseWriter.close()
	return d.appendBase(agreed, nil)
}

// planBase finds the entries of the Base that the update changes, and announces them.
func (u *update) planBase() error {
	u.agreed = map[string]Hash{}
	for name, value := range u.wanted {
		hash := HashOf(value)
		if hash != u.base[name] && !u.edited[name] {
			u.agreed[name] = hash
		}
	}
	if u.base == nil || len(u.agreed) == 0 {
		return nil
	}
	return u.appendBase(planned, u.agreed)
}

// commitBase records the files as the commit has left them. A file that has outlived its key keeps
// its entry, so that it does not look new.
func (u *update) commitBase() error {
	maps.DeleteFunc(u.agreed, func(name string, _ Hash) bool { return u.skipped[name] != nil })
	forget := func(name string) {
		_, hasFile := u.found[name]
		_, isDeleted := slices.BinarySearch(u.deletes, name)
		if u.base[name] != (Hash{}) && (isDeleted || (!hasFile && !u.hasKey(name))) {
			u.agreed[name] = Hash{}
		}
	}
	if u.scannedAll {
		for name := range u.base {
			forget(name)
		}
	} else {
		for key := range u.changed {
			forget(strings.TrimPrefix(key, u.options.Prefix))
		}
	}
	if u.base == nil {
		u.base = u.agreed
		return u.rewriteBase()
	}
	for name, hash := range u.agreed {
		u.base.Set(name, hash)
	}
	switch {
	case len(u.agreed) == 0:
		return nil
	case u.options.Follow:
		return u.appendBase(agreed, u.agreed)
	}
	return u.rewriteBase()
}

// RecordApplied sets entries of the Base of a pulled directory, after its files have become the
// values of their keys. It returns ErrBusy while a pull runs, which records them itself.
func RecordApplied(dir string, hashes map[string]Hash) error {
	d := &Dir{path: dir}
	defer d.Close()
	if err := d.open(); err != nil {
		return err
	}
	if d.base == nil {
		d.base = Base{}
	}
	for name, hash := range hashes {
		d.base.Set(name, hash)
	}
	return d.rewriteBase()
}
