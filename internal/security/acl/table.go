package acl

import (
	"cmp"
	"iter"
	"strings"

	"github.com/tidwall/btree"
)

// table is an ordered map. A copy shares all nodes with the original until one of them changes.
//
// It is an interface to keep the build fast: Go compiles the methods of a generic type again in
// each package that can reach the type through fields.
type table[K cmp.Ordered, V any] interface {
	Get(key K) (value V, ok bool)
	Set(key K, value V) (previous V, replaced bool)
	Delete(key K) (previous V, deleted bool)
	Len() int
	Ascend(from K, yield func(K, V) bool)
	copy() table[K, V]
}

type bTree[K cmp.Ordered, V any] struct{ *btree.Map[K, V] }

// tableDegree keeps nodes small, because each change copies the nodes on its path.
const tableDegree = 12

func newTable[K cmp.Ordered, V any]() table[K, V] {
	return bTree[K, V]{btree.NewMap[K, V](tableDegree)}
}

func (t bTree[K, V]) copy() table[K, V] { return bTree[K, V]{t.Copy()} }

// below returns the values whose keys have a prefix, in the order of the keys.
func below[V any](t table[string, V], prefix string) iter.Seq[V] {
	return func(yield func(V) bool) {
		t.Ascend(prefix, func(key string, v V) bool { return strings.HasPrefix(key, prefix) && yield(v) })
	}
}
