package registry

import (
	"iter"
	"sort"
	"strings"

	"github.com/tidwall/btree"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// sep separates the parts of a key in a tree. Names and ids never contain it, and it sorts before
// all of their characters.
const sep = "\x00"

// afterSep is the byte that follows sep.
const afterSep = "\x01"

// under returns the prefix of the keys that belong to a service or a node.
func under(name string) string { return keys.Fold(name) + sep }

// tree is an ordered map. A copy shares all nodes with the original until one of them changes.
type tree[V any] struct{ *btree.Map[string, V] }

// treeDegree keeps nodes small, because each change copies the nodes on its path.
const treeDegree = 12

func newTree[V any]() tree[V] { return tree[V]{btree.NewMap[string, V](treeDegree)} }

func (t tree[V]) copy() tree[V] { return tree[V]{t.Copy()} }

// at returns the value of a key, or the zero value.
func (t tree[V]) at(key string) V {
	v, _ := t.Get(key)
	return v
}

// prefix returns the entries whose keys have a prefix, in order. It cuts the prefix from the keys.
func (t tree[V]) prefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.Ascend(prefix, func(key string, v V) bool {
			rest, ok := strings.CutPrefix(key, prefix)
			return ok && yield(rest, v)
		})
	}
}

// first returns the first entry of prefix.
func (t tree[V]) first(prefix string) (rest string, v V, ok bool) {
	for rest, v := range t.prefix(prefix) {
		return rest, v, true
	}
	return "", v, false
}

// rank returns the number of keys before key.
func (t tree[V]) rank(key string) int {
	return sort.Search(t.Len(), func(i int) bool {
		at, _, _ := t.GetAt(i)
		return at >= key
	})
}

// count adds n to a counter, and deletes it at 0. It reports whether that has added or deleted the
// key.
func count(t tree[int], key string, n int) bool {
	before := t.at(key)
	if before+n == 0 {
		t.Delete(key)
	} else {
		t.Set(key, before+n)
	}
	return before == 0 || before+n == 0
}
