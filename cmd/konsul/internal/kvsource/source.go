// Package kvsource reads the keys for `konsul kv apply` from a directory, from a YAML or JSON
// document, from an export, or from a backup. docs/cli.md has the rules.
//
// A source may come from a pull request, and the command prints its values. So reading is bounded
// in time and memory, and does not follow symbolic links to other files of the machine.
package kvsource

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
	"github.com/neogan74/konsul/internal/yamldoc"
)

const (
	// maxDepth bounds nesting, and with it cycles of aliases or symbolic links.
	maxDepth = kvdir.MaxDepth
	// maxBytes bounds the keys and values of a directory or a document, and maxDocument its text.
	maxBytes    = 64 << 20
	maxDocument = 8 << 20
	// maxSteps bounds the visited files or nodes. Aliases and links can multiply them.
	maxSteps = 500_000
	// bytesPerStep makes a long scalar count as several nodes, because each alias decodes it again.
	bytesPerStep = 256
	// maxProblems is the number of errors after which reading stops.
	maxProblems = 100
)

// Options say how a source becomes keys.
type Options struct {
	// Prefix begins every key, and ends with a slash.
	Prefix string
	// NumberedLists gives each element of a list its own key, such as ports/0. By default a list is
	// one value in JSON.
	NumberedLists bool
	// Exclude has patterns, as in .gitignore, for the keys without the prefix.
	Exclude []string
}

// Keys are the contents of a source.
type Keys struct {
	Items map[string][]byte
	// Flags and TTLs are as in client.ApplyOptions. Only a backup has flags. A backup and a
	// directory from `kv pull` have TTLs.
	Flags map[string]uint64
	TTLs  map[string]time.Duration
	// Omitted has the keys that a document names without a value. An unset variable of a template
	// also leaves such a name, so the user should see them. ReadBackup also omits keys.
	Omitted []string
	// Ignored has the keys of hidden files and of leftovers, and Excluded those that match a
	// pattern. A directory is one entry, which ends with a slash.
	Ignored, Excluded []string
	// Respelled has the keys that Respell has changed.
	Respelled []string
	// Pulled is nil unless the source is a directory from `kv pull`.
	Pulled *Pulled

	prefix   string
	patterns []pattern
	// ignored has the composed keys of all files and directories that are left out.
	ignored map[string]bool
	// hasSpellings is set if the name of a file has more than one form in Unicode.
	hasSpellings bool
}

// Read returns the keys of a source. The path "-" is a document on stdin. A source without keys is
// an error. The error has one line for each problem, with the file and the line number.
func Read(path string, stdin io.Reader, o Options) (Keys, error) {
	r := reader{Options: o, Keys: Keys{Items: map[string][]byte{}, prefix: o.Prefix}, name: path}
	for _, text := range o.Exclude {
		p, err := parsePattern(text, o.Prefix)
		if err != nil {
			return Keys{}, err
		}
		r.patterns = append(r.patterns, p)
	}
	var err error
	if path == "-" {
		r.name = "standard input"
		err = r.readDocument(stdin)
	} else {
		err = r.readPath(path)
	}
	switch {
	case err != nil:
		return Keys{}, fmt.Errorf("%s: %w", r.name, err)
	case len(r.problems) > 0:
		return Keys{}, errors.New(strings.Join(r.problems, "\n"))
	case len(r.Items) == 0 && len(r.Ignored)+len(r.Excluded) > 0:
		return Keys{}, fmt.Errorf("%s has only names that are hidden, leftovers or excluded, such as %.200q",
			r.name, slices.Concat(r.Ignored, r.Excluded)[0])
	case len(r.Items) == 0:
		return Keys{}, fmt.Errorf("%s has no keys with a value; "+
			"to remove all keys of a prefix, use `konsul kv delete --prefix`", r.name)
	}
	return r.Keys, nil
}

// reader collects the keys of a source. It continues after a problem, so that the user can correct
// all of them at once.
type reader struct {
	Options
	Keys
	yamldoc.Walker
	name        string // of the source
	size, steps int
	problems    []string
	// stopped is set when the source exceeds a bound. The rest of it is then not read.
	stopped bool
}

func (r *reader) readPath(path string) error {
	target, err := resolveSource(path)
	if err != nil {
		return err
	}
	file, err := os.Open(target)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return directory{reader: r, root: target}.read()
	}
	return r.readDocument(file)
}

var (
	errLongKey   = fmt.Errorf("the key has more than %d bytes", client.MaxKeyLen)
	errLongValue = fmt.Errorf("the value has more than %d bytes", client.MaxValueLen)
	// errTooLarge is a problem that stops the reader.
	errTooLarge = errors.New("the source exceeds a limit")
)

// report records a problem, unless err is nil. It records it once, however many aliases lead there.
func (r *reader) report(place string, err error) {
	if err == nil || r.stopped {
		return
	}
	problem := place + ": " + err.Error()
	if !slices.Contains(r.problems, problem) {
		r.problems = append(r.problems, problem)
	}
	r.stopped = errors.Is(err, errTooLarge) || errors.Is(err, errBackup)
	if len(r.problems) == maxProblems {
		r.problems = append(r.problems, "the rest of the source is not checked; correct these errors first")
		r.stopped = true
	}
}

func (r *reader) add(key string, value []byte) error {
	_, exists := r.Items[key]
	r.size += len(key) + len(value)
	switch {
	case r.excludes(key):
		r.Excluded = append(r.Excluded, key)
		return r.checkSize()
	case exists:
		return fmt.Errorf("the key %.200q is defined twice", key)
	case len(key) > client.MaxKeyLen:
		return errLongKey
	case len(value) > client.MaxValueLen:
		return errLongValue
	}
	r.Items[key] = value
	return r.checkSize()
}

func (r *reader) omit(key string) {
	r.size += len(key)
	r.Omitted = append(r.Omitted, key)
}

func (r *reader) checkSize() error {
	if r.size > maxBytes {
		return fmt.Errorf("%w: its keys and values have more than %d bytes", errTooLarge, maxBytes)
	}
	return nil
}

// step counts a visited file or node, and returns an error if the reader must not read it.
func (r *reader) step(depth int) error {
	r.steps++
	switch {
	case r.stopped:
		return errTooLarge
	case depth > maxDepth:
		return fmt.Errorf("%w: it has a cycle, or more than %d levels", errTooLarge, maxDepth)
	case r.steps > maxSteps:
		return fmt.Errorf("%w: it expands to more than %d elements", errTooLarge, maxSteps)
	}
	return r.checkSize()
}
