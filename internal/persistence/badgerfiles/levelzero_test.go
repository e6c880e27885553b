package badgerfiles

import (
	"testing"

	"github.com/dgraph-io/badger/v4"
)

// wrongOrder has two tables of level zero, of which the second is older.
var wrongOrder = []badger.TableInfo{{ID: 1, MaxVersion: 2}, {ID: 2, MaxVersion: 1}}

func TestTablesThatAStartPutsInTheWrongOrder(t *testing.T) {
	table := func(level int, id, version uint64) badger.TableInfo {
		return badger.TableInfo{Level: level, ID: id, MaxVersion: version}
	}
	from := func(t badger.TableInfo, left, right string) badger.TableInfo {
		version := string(make([]byte, 8))
		t.Left, t.Right = []byte(left+version), []byte(right+version)
		return t
	}
	for name, c := range map[string]struct {
		tables []badger.TableInfo
		want   bool
	}{
		"none": {nil, false},
		"by age": {
			[]badger.TableInfo{table(0, 2, 20), table(0, 1, 10), table(0, 3, 20)},
			false,
		},
		"lower levels do not count": {
			[]badger.TableInfo{from(table(0, 2, 20), "c", "d"), from(table(6, 3, 10), "a", "d")},
			false,
		},
		"a merge that took its number last": {
			[]badger.TableInfo{table(0, 7, 60), table(0, 8, 70), table(0, 9, 50)},
			true,
		},
		"a newer one has gone down before": {
			[]badger.TableInfo{from(table(0, 9, 50), "a", "z"), from(table(6, 10, 60), "b", "b")},
			true,
		},
		"a newer one beside it is below": {
			[]badger.TableInfo{from(table(0, 9, 50), "a", "c"), from(table(6, 10, 60), "d", "e")},
			false,
		},
	} {
		if got := disordered(c.tables); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	var c *Compactions
	low := from(table(6, 1, 1), "a", "z")
	if !c.MayDropDeletions([]badger.TableInfo{from(table(0, 10, 50), "a", "z"), low}) {
		t.Error("not even with a table below each")
	}
	if c.MayDropDeletions([]badger.TableInfo{from(table(0, 10, 50), "zz", "zzz"), low}) {
		t.Error("with nothing below")
	}
}
