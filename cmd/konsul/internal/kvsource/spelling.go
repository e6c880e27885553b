package kvsource

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
)

// Unicode spells é as one character (composed, NFC) or as e and an accent (decomposed, NFD). macOS
// changes the spelling of file names, but keys are bytes, so one file could become two keys.

func hasSpellings(name string) bool {
	return !norm.NFC.IsNormalString(name) || !norm.NFD.IsNormalString(name)
}

// spellings chooses the keys of files. Its names lack the prefix.
type spellings struct {
	// stored has the spellings of keys and of their folders, by the composed one.
	stored map[string][]string
	pulled kvdir.Base
}

// of prefers a stored spelling, then that of the pull, and then the composed one.
func (s spellings) of(name string) string {
	composed := norm.NFC.String(name)
	stored := s.stored[composed]
	folder, base, isNested := strings.CutLast(name, "/")
	switch {
	case slices.Contains(stored, name), len(stored) == 0 && s.pulled[name] != kvdir.Hash{}:
		return name
	case len(stored) > 0:
		return slices.Max(stored) // any, but always the same
	case isNested:
		return s.of(folder) + "/" + norm.NFC.String(base)
	}
	return composed
}

// Respell gives the files of a directory the stored keys that differ from their names only in
// Unicode's spelling, and composes the names of new keys. Two files for one key are an error.
func (k *Keys) Respell(stored map[string]client.Entry) error {
	if !k.hasSpellings {
		return nil
	}
	s := spellings{stored: map[string][]string{}}
	if k.Pulled != nil {
		s.pulled = k.Pulled.Base
	}
	for key := range stored {
		name := strings.TrimPrefix(key, k.prefix)
		for more := true; more && hasSpellings(name); name, _, more = strings.CutLast(name, "/") {
			composed := norm.NFC.String(name)
			if !slices.Contains(s.stored[composed], name) {
				s.stored[composed] = append(s.stored[composed], name)
			}
		}
	}
	items, ttls, files := map[string][]byte{}, map[string]time.Duration{}, map[string]string{}
	for _, old := range slices.Sorted(maps.Keys(k.Items)) {
		name := strings.TrimPrefix(old, k.prefix)
		key := k.prefix + s.of(name)
		if other, isTaken := files[key]; isTaken {
			return fmt.Errorf("the files %+q and %+q have the same name in two Unicode forms; remove or rename one",
				other, name)
		}
		files[key], items[key] = name, k.Items[old]
		if ttl, expires := k.TTLs[old]; expires {
			ttls[key] = ttl
		}
		if key != old {
			k.Respelled = append(k.Respelled, key)
		}
	}
	k.Items, k.TTLs = items, ttls
	return nil
}
