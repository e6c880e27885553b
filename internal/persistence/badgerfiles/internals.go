package badgerfiles

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/neogan74/konsul/internal/repository"
)

// Badger detects a damaged block, but keeps the error in an unexported field of the table's
// iterator. This file has all access to such fields. The package only reads them, except that
// IterateNewest replaces the source of its own iterator. If a new version of Badger renames one or
// changes its type, CheckFields fails.

// missingFields names the fields that this version of Badger lacks. It is complete when the
// package is initialized.
var missingFields []string

// CheckFields returns an error if Badger lacks a field that this package uses. A Guard must not be
// used then.
func CheckFields() error {
	if len(missingFields) == 0 {
		return nil
	}
	return fmt.Errorf("this program has a version of Badger that Konsul cannot use, because it lacks %s: "+
		"build it with the version in "+repository.URL+"docs/embedding.md#versions-of-libraries",
		strings.Join(missingFields, ", "))
}

// field is the offset of an unexported field of type F in the struct S.
type field[S, F any] uintptr

// findField returns the field at path, for example "left.iter", or adds it to missingFields. The
// step "*" leads to the element of a pointer or a slice; the offset is useless then.
func findField[S, F any](path string) field[S, F] {
	typ, offset := follow(reflect.TypeFor[S](), path)
	if typ != reflect.TypeFor[F]() {
		missingFields = append(missingFields,
			fmt.Sprintf("%v.%s of type %v", reflect.TypeFor[S](), path, reflect.TypeFor[F]()))
	}
	return field[S, F](offset)
}

// follow returns the type and the offset of the field at path, or nil if there is none.
func follow(typ reflect.Type, path string) (reflect.Type, uintptr) {
	var offset uintptr
	for name := range strings.SplitSeq(path, ".") {
		hasElement := typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice
		if name == "*" && hasElement {
			typ = typ.Elem()
			continue
		}
		if typ.Kind() != reflect.Struct {
			return nil, 0
		}
		f, found := typ.FieldByName(name)
		if !found || len(f.Index) > 1 { // the offset of a promoted field is in another struct
			return nil, 0
		}
		typ = f.Type
		offset += f.Offset
	}
	return typ, offset
}

// of returns the address of the field in s.
func (f field[S, F]) of(s *S) *F { return (*F)(unsafe.Add(unsafe.Pointer(s), uintptr(f))) }

var (
	iteratorSource = findField[badger.Iterator, y.Iterator]("iitr")
	mergeLeft      = findField[table.MergeIterator, y.Iterator]("left.iter")
	mergeRight     = findField[table.MergeIterator, y.Iterator]("right.iter")

	concatTables    = findField[table.ConcatIterator, []*table.Table]("tables")
	concatIterators = findField[table.ConcatIterator, []*table.Iterator]("iters")
	concatPosition  = findField[table.ConcatIterator, int]("idx")

	tableIteratorTable = findField[table.Iterator, *table.Table]("t")
	tableIteratorError = findField[table.Iterator, error]("err")

	tableOptions = findField[table.Table, *table.Options]("opt")
	builderPool  = findField[badger.DB, *z.AllocatorPool]("allocPool")
)

// locked is a field of Badger with the mutex that guards it.
type locked[T any] struct {
	mu    *sync.RWMutex
	value *T
}

// findLocked returns a field of the struct s, whose type is not exported.
func findLocked[T any](s reflect.Value, name string) locked[T] {
	return locked[T]{addressOf[sync.RWMutex](s.FieldByName("RWMutex")), addressOf[T](s.FieldByName(name))}
}

func addressOf[T any](v reflect.Value) *T {
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface().(*T)
}

// tree gives access to the tables of an open Badger.
type tree struct {
	levels []locked[[]*table.Table]
	// compacting has the ids of the tables that the running compactions read.
	compacting locked[map[uint64]struct{}]
}

// These are the fields that newTree reads.
var (
	_ = findField[badger.DB, sync.RWMutex]("lc.*.cstatus.RWMutex")
	_ = findField[badger.DB, map[uint64]struct{}]("lc.*.cstatus.tables")
	_ = findField[badger.DB, sync.RWMutex]("lc.*.levels.*.*.RWMutex")
	_ = findField[badger.DB, []*table.Table]("lc.*.levels.*.*.tables")
)

func newTree(bdb *badger.DB) *tree {
	controller := reflect.ValueOf(bdb).Elem().FieldByName("lc").Elem()
	tr := &tree{compacting: findLocked[map[uint64]struct{}](controller.FieldByName("cstatus"), "tables")}
	for _, level := range controller.FieldByName("levels").Seq2() {
		tr.levels = append(tr.levels, findLocked[[]*table.Table](level.Elem(), "tables"))
	}
	return tr
}

// acquire returns those of the tables with the given ids that still exist. They stay open until the
// caller passes them to release.
func (tr *tree) acquire(ids ...uint64) []*table.Table {
	return tr.acquireFunc(func(id uint64) bool { return slices.Contains(ids, id) })
}

// acquireFunc is like acquire, for the tables for which wanted returns true.
func (tr *tree) acquireFunc(wanted func(id uint64) bool) (tables []*table.Table) {
	for _, level := range tr.levels {
		level.mu.RLock()
		for _, t := range *level.value {
			if wanted(t.ID()) {
				t.IncrRef()
				tables = append(tables, t)
			}
		}
		level.mu.RUnlock()
	}
	return tables
}

func release(tables []*table.Table) {
	for _, t := range tables {
		_ = t.DecrRef() // the next start removes a replaced table that cannot be removed now
	}
}

// compactionInputs returns the ids of the tables that the running compactions read.
func (tr *tree) compactionInputs() (ids []uint64) {
	tr.compacting.mu.RLock()
	defer tr.compacting.mu.RUnlock()
	for id := range *tr.compacting.value {
		ids = append(ids, id)
	}
	return ids
}
