package migrate

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/neogan74/konsul/internal/disk/tempfile"
)

const (
	// pieceKeys and pieceBytes bound the size of one response from Consul.
	pieceKeys  = 1024
	pieceBytes = 8 << 20
)

// names are the names of all keys, in order. There can be millions, so they are in a temporary
// file. Reading them straight from Consul's response would keep it open for the whole copy.
type names struct {
	prefix string // other names in the response are dropped
	file   *tempfile.File
	in     *bufio.Reader
	count  uint64
}

// list reads the names of the keys with a prefix. Names that are not UTF-8 are passed to odd,
// because Consul's JSON cannot represent them. In place of a prefix that Consul would change or
// refuse, it asks for the longest start of it that Consul accepts.
func (s *Source) list(ctx context.Context, prefix string, odd func(name string)) (n *names, err error) {
	n = &names{prefix: prefix}
	var asked string
	for end := len(prefix); end >= 0; end-- {
		asked = prefix[:end]
		if !isClean(asked) {
			continue
		}
		err = s.get(ctx, "/v1/kv/"+asked, "keys=&consistent=", func(in io.Reader) error { return n.fill(in, odd) })
		if !refusesName(err) {
			break
		}
	}
	if errors.Is(err, errNotFound) {
		err = n.fill(strings.NewReader("[]"), odd)
	}
	if err == nil && asked != prefix && isFiltered(s.header) {
		err = fmt.Errorf("a request for the prefix %q may be changed or refused, "+
			"and the token may not read all keys that begin with %q; %s", prefix, asked, s.Advice)
	}
	if err != nil {
		n.close()
		return nil, fmt.Errorf("listing the keys of Consul: %w", err)
	}
	s.listIndex = indexOf(s.header)
	return n, nil
}

func (n *names) close() {
	if n.file != nil {
		_ = n.file.Close() // its content is no longer needed
	}
}

// fill writes the names to a new file, and may be called again after an error.
func (n *names) fill(in io.Reader, odd func(string)) (err error) {
	n.close()
	n.count = 0
	n.file, err = tempfile.Create(os.TempDir(), func(w io.Writer) error { return n.write(w, in, odd) })
	if _, ofFile := errors.AsType[*os.PathError](err); ofFile {
		return finalError{err}
	}
	if err != nil {
		return err
	}
	n.in = bufio.NewReader(n.file)
	return nil
}

// write copies the names from Consul's response to w, and counts them.
func (n *names) write(w io.Writer, in io.Reader, odd func(string)) error {
	out := bufio.NewWriter(w)
	var last string
	var odds []string
	err := eachElement(in, func(name *string) error {
		switch {
		case strings.ContainsRune(*name, utf8.RuneError):
			if strings.HasPrefix(*name, string([]rune(n.prefix))) { // replaces bytes as JSON does
				odds = append(odds, *name)
			}
			return nil
		case !strings.HasPrefix(*name, n.prefix):
			return nil
		case *name <= last:
			return fmt.Errorf("the names of the keys are not in order: %q comes after %q", *name, last)
		}
		last = *name
		n.count++
		_, err := out.Write(append(binary.AppendUvarint(nil, uint64(len(last))), last...))
		return err
	})
	if err != nil {
		return err
	}
	for _, name := range odds {
		odd(name)
	}
	return out.Flush()
}

// next returns the next name; io.EOF after the last.
func (n *names) next() (string, error) {
	size, err := binary.ReadUvarint(n.in)
	if err != nil {
		return "", err
	}
	name := make([]byte, size)
	_, err = io.ReadFull(n.in, name)
	return string(name), err
}

// piece is the range of one request: all keys with a prefix, or a single key.
type piece struct {
	name   string
	single bool
	// listed has the names that the list of all keys has for a prefix.
	listed []string
}

// has reports whether a key is in the range.
func (p piece) has(key string) bool {
	return key == p.name || (!p.single && strings.HasPrefix(key, p.name))
}

// pieces divides the keys into requests of a bounded size. Consul has no pages, but it reads any
// prefix. So each piece is the shortest prefix that has the next key, none of the keys before, and
// not more than limit keys.
type pieces struct {
	names  *names
	prefix string
	ahead  []string // the next names: one more than fits into a piece, if there are as many
	last   string   // the last name of the piece before; "" = none
	limit  int
	ended  bool
}

// next returns the next piece; io.EOF after the last.
func (p *pieces) next() (piece, error) {
	for !p.ended && len(p.ahead) <= p.limit {
		name, err := p.names.next()
		if errors.Is(err, io.EOF) {
			p.ended = true
			break
		}
		if err != nil {
			return piece{}, fmt.Errorf("reading the names of the keys: %w", err)
		}
		p.ahead = append(p.ahead, name)
	}
	if len(p.ahead) == 0 {
		return piece{}, io.EOF
	}
	first := p.ahead[0]
	length := len(p.prefix)
	if p.last != "" {
		length = max(length, common(p.last, first)+1)
	}
	if len(p.ahead) > p.limit {
		length = max(length, common(first, p.ahead[p.limit])+1)
	}
	if length > len(first) { // more than limit keys begin with this one
		p.take(1)
		return piece{name: first, single: true}, nil
	}
	for length < len(first) && !utf8.RuneStart(first[length]) {
		length++
	}
	n := 1
	for n < len(p.ahead) && strings.HasPrefix(p.ahead[n], first[:length]) {
		n++
	}
	return piece{name: first[:length], listed: p.take(n)}, nil
}

func (p *pieces) take(n int) []string {
	taken := p.ahead[:n]
	p.last = p.ahead[n-1]
	p.ahead = p.ahead[n:]
	return taken
}

// adapt sets the size of the next pieces from the total size of the last piece's values.
func (p *pieces) adapt(keys, bytes int) {
	if keys > 0 {
		p.limit = min(max(pieceBytes/(bytes/keys+1), 1), pieceKeys)
	}
}

// common returns the length of the longest common prefix.
func common(a, b string) int {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
