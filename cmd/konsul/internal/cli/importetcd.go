package cli

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

const (
	// etcdCommand writes the dump.
	etcdCommand = "`etcdctl get \"\" --prefix -w json`"
	// maxWithoutValue bounds the bytes of translated keys that wait for the first value of a dump.
	maxWithoutValue = 16 << 20
	// maxNamedLeases is the number of keys with a lease that the command names.
	maxNamedLeases = 10
)

// etcdFields are the fields of a dump, which is etcd's RangeResponse.
var etcdFields = []string{"header", "kvs", "more", "count"}

// etcdKey is an element of kvs. etcd omits empty fields. Its HTTP gateway puts numbers in quotes.
type etcdKey struct {
	Key                                  []byte
	Value                                *[]byte
	Lease                                jsontext.Value
	CreateRevision, ModRevision, Version jsontext.Value
}

// isSet reports whether a number or a boolean is present, and not 0 or false.
func isSet(v jsontext.Value) bool {
	return !slices.Contains([]string{"", "0", `"0"`, "false", "null"}, string(v))
}

// leasedKeys are the keys of a dump that an import leaves out. A dump does not say when a lease
// ends, and a lock or a registration without its lease would never end.
type leasedKeys struct {
	// prefix selects the keys that count.
	prefix []byte
	count  int
	names  []string
}

func (l *leasedKeys) add(key []byte) {
	if !bytes.HasPrefix(key, l.prefix) {
		return
	}
	l.count++
	if l.count <= maxNamedLeases {
		l.names = append(l.names, readable(key))
	}
}

// String is the note for the user.
func (l *leasedKeys) String() string {
	text := fmt.Sprintf("%s left out, because a dump does not say when a lease ends:\n  %s",
		plural(l.count, "key with a lease is", "keys with a lease are"), strings.Join(l.names, "\n  "))
	if l.count > len(l.names) {
		text += fmt.Sprintf("\n  and %d more", l.count-len(l.names))
	}
	return text
}

// etcdDump translates the output of etcdCommand.
type etcdDump struct {
	*translator
	leased *leasedKeys
	// matched is set if the dump says that the range has keys.
	matched bool
}

// newEtcdDump translates a dump, which begins with a brace. It records the omitted keys in leased.
func newEtcdDump(r io.Reader, leased *leasedKeys) io.Reader {
	*leased = leasedKeys{prefix: leased.prefix}
	d := &etcdDump{translator: newTranslator(r), leased: leased}
	_, _ = d.in.ReadToken() // the caller has read it once
	// A dump of --keys-only looks like one of empty values, and would empty the keys. So no key
	// goes to the node before the first value.
	d.next, d.held = d.field, true
	return d.translator
}

var errNoValues = errors.New("the dump has no values, as with --keys-only or --count-only; make it with " +
	etcdCommand + ", or give one key \"value\":\"\" if all values are empty")

// field reads a field of the dump, or its end.
func (d *etcdDump) field() error {
	const incomplete = "the dump of etcd is not complete"
	token, err := d.in.ReadToken()
	if err != nil {
		return malformed(incomplete, err)
	}
	name := token.String()
	switch {
	case token.Kind() == '}' && d.held && (d.matched || d.count > 0):
		return errNoValues
	case token.Kind() == '}':
		return d.end()
	case !slices.Contains(etcdFields, name):
		return fmt.Errorf("unknown field %.100q: a dump must be the output of %s", name, etcdCommand)
	case name == "kvs" && d.in.PeekKind() == '[':
		d.next = d.key
		_, err = d.in.ReadToken()
		return err
	}
	value, err := d.in.ReadValue()
	switch {
	case err != nil:
		return malformed(incomplete, err)
	case name == "kvs":
		return fmt.Errorf("kvs is not an array: a dump must be the output of %s", etcdCommand)
	case name == "more" && isSet(value):
		return errors.New(incomplete + ": etcd has more keys; make it without --limit")
	}
	d.matched = d.matched || (name == "count" && isSet(value))
	return nil
}

// key reads an element of kvs, or its end.
func (d *etcdDump) key() error {
	var k etcdKey
	found, err := d.element(&k)
	if !found {
		d.next = d.field
		return err
	}
	var value []byte
	if k.Value != nil {
		value, d.held = *k.Value, false
	}
	switch {
	case d.held && d.out.Len() > maxWithoutValue:
		return errNoValues
	case isSet(k.Lease):
		d.leased.add(k.Key)
	default:
		d.write(k.Key, value, 0)
	}
	return nil
}
