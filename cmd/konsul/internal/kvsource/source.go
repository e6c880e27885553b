// Package kvsource reads the keys for `konsul kv apply` from a directory, or from a YAML or JSON
// document. docs/reference/cli.md has the rules.
//
// A source may come from a pull request, and the command prints its values. So reading is bounded
// in time and memory, and stays inside the source.
package kvsource

import (
	"fmt"
	"io"
	"os"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

const (
	// maxDepth bounds nesting, and with it cycles of aliases or symbolic links.
	maxDepth = 64
	// maxSteps bounds the visited files or nodes. Aliases and links can multiply them.
	maxSteps = 500_000
)

// Read returns the keys of a source, each with the prefix, and their values. The path "-" is a
// document on stdin. A source without keys is an error. Errors name the file and the line.
func Read(path, prefix string, stdin io.Reader) (map[string][]byte, error) {
	s := source{items: map[string][]byte{}}
	var err error
	if path == "-" {
		path = "standard input"
		err = s.readDocument(path, prefix, stdin)
	} else {
		err = s.readPath(path, prefix)
	}
	if err != nil {
		return nil, err
	}
	if len(s.items) == 0 {
		return nil, fmt.Errorf("%s has no keys; to remove all keys of a prefix, use `konsul kv delete --prefix`", path)
	}
	return s.items, nil
}

// source collects the keys.
type source struct {
	items       map[string][]byte
	size, steps int
}

func (s *source) readPath(path, prefix string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return s.readDirectory(path, prefix)
	}
	return s.readDocument(path, prefix, file)
}

var (
	errLongKey   = fmt.Errorf("the key has more than %d bytes", client.MaxKeyLen)
	errLongValue = fmt.Errorf("the value has more than %d bytes", client.MaxValueLen)
)

func (s *source) add(key string, value []byte) error {
	s.size += len(key) + len(value)
	switch _, exists := s.items[key]; {
	case exists:
		return fmt.Errorf("the key %q is defined twice", key)
	case len(key) > client.MaxKeyLen:
		return errLongKey
	case len(value) > client.MaxValueLen:
		return errLongValue
	case len(s.items) == wire.MaxApplyKeys, s.size > wire.MaxApplyBytes:
		return fmt.Errorf("the source has more than %d keys or %d bytes; apply its parts to separate prefixes", wire.MaxApplyKeys, wire.MaxApplyBytes)
	}
	s.items[key] = value
	return nil
}

// step counts a visited file or node.
func (s *source) step(depth int) error {
	s.steps++
	switch {
	case depth > maxDepth:
		return fmt.Errorf("the source has a cycle, or more than %d levels", maxDepth)
	case s.steps > maxSteps:
		return fmt.Errorf("the source expands to more than %d elements", maxSteps)
	}
	return nil
}
