package badgerfiles

import (
	"reflect"

	"github.com/dgraph-io/badger/v4"
)

// largeValue is the size in bytes from which a copy of a value costs more than reflection.
const largeValue = 4 << 10

// TakeValue returns the value of an item from Txn.Get, which nothing else may use afterwards. The
// item has a copy of its own, and Item.Value would copy that again.
func TakeValue(item *badger.Item) (value []byte, err error) {
	if size := item.ValueSize(); size >= largeValue {
		// The field has a short pointer instead if the value is in the value log.
		if own := reflect.ValueOf(item).Elem().FieldByName("vptr"); own.Kind() == reflect.Slice && int64(own.Len()) == size {
			return own.Bytes(), nil
		}
	}
	err = item.Value(func(v []byte) error { value = v; return nil })
	return value, err
}
