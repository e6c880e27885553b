package kv

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/neogan74/konsul/client/wire"
)

const (
	// maxNoiseSources bounds Log.Noise.
	maxNoiseSources = 100
	// maxCountedSources bounds the memory of a noiseSummary.
	maxCountedSources = 1000
)

// noiseSummary collects the authors and folders of the changes that a page hides. It has one source
// for each author and each folder directly below the prefix.
type noiseSummary struct {
	prefix  []byte
	sources map[sourceID]*noiseSource
}

type sourceID struct{ author, top string }

type noiseSource struct {
	author string
	// folder is the deepest one that has all keys of the source.
	folder  []byte
	changes int
}

func (s *noiseSummary) add(author string, key []byte) {
	topEnd := len(s.prefix) + bytes.IndexByte(key[len(s.prefix):], '/') + 1
	id := sourceID{author, string(key[:topEnd])}
	source := s.sources[id]
	if source == nil {
		if len(s.sources) == maxCountedSources {
			return
		}
		source = &noiseSource{author: author, folder: bytes.Clone(parentFolder(key))}
		s.sources[id] = source
	}
	for !bytes.HasPrefix(key, source.folder) {
		source.folder = parentFolder(source.folder[:len(source.folder)-1])
	}
	source.changes++
}

func parentFolder(key []byte) []byte { return key[:bytes.LastIndexByte(key, '/')+1] }

// busiest returns the sources with the most changes first.
func (s *noiseSummary) busiest() (list []wire.NoiseSource) {
	sorted := slices.SortedFunc(maps.Values(s.sources), func(a, b *noiseSource) int {
		return cmp.Or(
			cmp.Compare(b.changes, a.changes),
			cmp.Compare(a.author, b.author),
			bytes.Compare(a.folder, b.folder),
		)
	})
	for _, source := range sorted[:min(len(sorted), maxNoiseSources)] {
		folder, encoding := wire.Encode(source.folder)
		list = append(list, wire.NoiseSource{Author: source.author, Folder: folder, FolderEncoding: encoding})
	}
	return list
}
