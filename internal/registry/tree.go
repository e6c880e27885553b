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
//
// It is an interface to keep the build fast. Go compiles the methods of a generic type again in
// each package that can reach the type through fields, even private ones. Most packages of a node
// can reach State, and B-trees in its fields would add seconds to the compilation of each.
type tree[V any] interface {
	Get(key string) (value V, ok bool)
	GetAt(position int) (key string, value V, ok bool)
	Set(key string, value V) (previous V, replaced bool)
	Delete(key string) (previous V, deleted bool)
	Len() int
	Keys() []string
	Scan(yield func(string, V) bool)
	Ascend(from string, yield func(string, V) bool)

	copy() tree[V]
	at(key string) V
	prefix(prefix string) iter.Seq2[string, V]
	first(prefix string) (rest string, value V, ok bool)
	rank(key string) int
}

// bTree is the only implementation of tree.
type bTree[V any] struct{ *btree.Map[string, V] }

// treeDegree keeps nodes small, because each change copies the nodes on its path.
const treeDegree = 12

func newTree[V any]() tree[V] { return bTree[V]{btree.NewMap[string, V](treeDegree)} }

func (t bTree[V]) copy() tree[V] { return bTree[V]{t.Copy()} }

// at returns the value of a key, or the zero value.
func (t bTree[V]) at(key string) V {
	v, _ := t.Get(key)
	return v
}

// prefix returns the entries whose keys have a prefix, in order. It cuts the prefix from the keys.
func (t bTree[V]) prefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.Ascend(prefix, func(key string, v V) bool {
			rest, ok := strings.CutPrefix(key, prefix)
			return ok && yield(rest, v)
		})
	}
}

// first returns the first entry of prefix.
func (t bTree[V]) first(prefix string) (rest string, v V, ok bool) {
	for rest, v := range t.prefix(prefix) {
		return rest, v, true
	}
	return "", v, false
}

// rank returns the number of keys before key.
func (t bTree[V]) rank(key string) int {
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
