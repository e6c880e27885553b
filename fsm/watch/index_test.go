package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// indexOf returns an index with one watcher for each of a few keys and prefixes, by name.
func indexOf() (*watchIndex, map[string]*watcher) {
	index, watchers := newWatchIndex(), make(map[string]*watcher)
	for name, f := range map[string]Filter{
		"key a/1":     {Key: []byte("a/1")},
		"key a/12":    {Key: []byte("a/12")},
		"prefix a/":   {Prefix: []byte("a/")},
		"prefix a/ 2": {Prefix: []byte("a/")},
		"prefix b/":   {Prefix: []byte("b/")},
		"all keys":    {},
		"services":    {Services: true},
	} {
		watchers[name] = &watcher{target: f.target(), wake: make(chan struct{}, 1)}
		index.add(watchers[name])
	}
	return &index, watchers
}

func woken(watchers map[string]*watcher) (names []string) {
	for name, w := range watchers {
		if len(w.wake) > 0 {
			names = append(names, name)
		}
	}
	return names
}

func TestAChangeWakesOnlyItsWatchers(t *testing.T) {
	index, watchers := indexOf()
	index.notify(keys.KVKey([]byte("a/1")), 7)
	require.ElementsMatch(t, []string{"key a/1", "prefix a/", "prefix a/ 2", "all keys"}, woken(watchers))
	require.EqualValues(t, 6, watchers["key a/1"].cursor)
}

func TestTheDeletionOfAPrefixWakesWatchersAboveAndBelowIt(t *testing.T) {
	index, watchers := indexOf()
	index.notifyPrefixes(keys.Prefixes{[]byte("kv:a/0"), []byte("kv:a/12"), []byte("kv:c/")}, 7)
	require.ElementsMatch(t, []string{"key a/12", "prefix a/", "prefix a/ 2", "all keys"}, woken(watchers))
}

func TestRemovingAllWatchersEmptiesTheIndex(t *testing.T) {
	index, watchers := indexOf()
	for _, w := range watchers {
		index.remove(w)
		index.remove(w)
	}
	require.Zero(t, index.count)
	require.Empty(t, index.exact)
	require.Empty(t, index.prefixes)
	require.Empty(t, index.lengths)
}
