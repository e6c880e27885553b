package v1

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// kvGet is GET /v1/kv/{key}.
func (c serverCall) kvGet() error {
	switch {
	case c.has("keys"):
		return c.kvKeys()
	case c.has("recurse"):
		return c.kvRecurse()
	case len(c.Key) == 0:
		return refuse("Missing key name")
	}
	if err := c.checkIndex(); err != nil {
		return err
	}
	v, err := c.svc.KV.Open(c.Context(), c.Caller(), c.read, c.Key)
	if err != nil {
		return err
	}
	defer v.Close()
	rec, err := v.KV(c.Key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		return c.kvMissing(v)
	}
	if err != nil {
		return err
	}
	c.describe(rec.ModifyIndex)
	if c.has("raw") {
		return c.Send(http.StatusOK, api.ContentType{"text/plain"}, rec.Value)
	}
	l := c.list()
	if err := l.add(c.appendEntry(nil, c.Key, rec, rec.Value)); err != nil {
		return err
	}
	return l.end()
}

// kvMissing responds to the read of a key that does not exist.
func (c serverCall) kvMissing(v service.View) error {
	index, err := kv.KeyIndex(v, c.Key)
	if err != nil {
		return err
	}
	c.describe(index)
	return c.Send(http.StatusNotFound, api.ContentType{"text/plain"}, nil)
}

// openPrefix opens the version to read a list of keys from, and sets the headers. The caller closes
// the view.
func (c serverCall) openPrefix(o kv.ListOptions) (service.View, error) {
	if err := c.checkIndex(); err != nil {
		return nil, err
	}
	v, err := c.svc.KV.OpenPrefix(c.Context(), c.Caller(), c.read, o)
	if err != nil {
		return nil, err
	}
	index, err := kv.PrefixIndex(v, o.Prefix, o.Separator)
	if err != nil {
		v.Close()
		return nil, err
	}
	c.describe(index)
	return v, nil
}

// kvRecurse responds with all entries under a prefix.
func (c serverCall) kvRecurse() error {
	prefix := c.Key
	o := kv.ListOptions{Prefix: prefix, Values: true, Copies: 3} // the record, element and c.Out
	v, err := c.openPrefix(o)
	if err != nil {
		return err
	}
	defer v.Close()
	l := c.list()
	var element []byte
	_, err = kv.Walk(c.Caller(), v, o, func(key []byte, rec *record.KV) error {
		element = c.appendEntry(element[:0], key, rec, rec.Value)
		return l.add(element)
	})
	if err != nil {
		return err
	}
	if l.n == 0 {
		return c.Send(http.StatusNotFound, api.ContentType{"text/plain"}, nil)
	}
	return l.end()
}

// eachEntry calls fn for the keys under a prefix, in order.
func (c serverCall) eachEntry(v service.View, prefix []byte, fn kv.ListFunc) error {
	_, err := kv.Walk(c.Caller(), v, kv.ListOptions{Prefix: prefix, Values: true}, fn)
	return err
}

// kvKeys responds with the keys under a prefix, each cut after the first separator behind the
// prefix.
func (c serverCall) kvKeys() error {
	prefix := c.Key
	separator := cmp.Or(c.query.Get("separator"), c.query.Get("seperator")) //nolint:misspell // old clients send this
	o := kv.ListOptions{Prefix: prefix, Separator: []byte(separator)}
	v, err := c.openPrefix(o)
	if err != nil {
		return err
	}
	defer v.Close()
	l := c.list()
	var element []byte
	_, err = kv.Walk(c.Caller(), v, o, func(name []byte, _ *record.KV) error {
		element = jsonwire.AppendString(element[:0], name)
		return l.add(element)
	})
	if err != nil {
		return err
	}
	if l.n == 0 && len(prefix) > 0 {
		return c.Send(http.StatusNotFound, api.ContentType{"text/plain"}, nil)
	}
	return l.end()
}

// keyed is a record of a key: *record.KV, or the result of an operation.
type keyed interface {
	GetFlags() uint64
	GetLockCount() uint64
	GetSession() string
	GetCreateIndex() uint64
	GetModifyIndex() uint64
}

// appendEntry appends an entry as Consul writes it, which has no form for a key that is not UTF-8.
// It encodes by hand. With the JSON library, a node serves a third fewer lists:
//
//	make bench ARGS='-systems konsul-v1 -workloads list'
func (c serverCall) appendEntry(dst, key []byte, rec keyed, value []byte) []byte {
	dst = jsonwire.AppendUintField(dst, `{"LockIndex":`, rec.GetLockCount())
	dst = jsonwire.AppendString(append(dst, `,"Key":`...), key)
	dst = jsonwire.AppendUintField(dst, `,"Flags":`, rec.GetFlags())
	dst = append(dst, `,"Value":`...)
	if len(value) == 0 {
		dst = append(dst, "null"...)
	} else {
		dst = jsonwire.AppendBase64(dst, value)
	}
	if s := rec.GetSession(); s != "" {
		dst = jsonwire.AppendStringField(dst, `,"Session":`, s)
	}
	return appendIndexes(dst, rec.GetCreateIndex(), rec.GetModifyIndex())
}

// readPut reads the parameters of PUT /v1/kv/{key}.
func (c serverCall) readPut() (p kv.Put, err error) {
	p = kv.Put{Kind: kv.OpSet, Key: c.Key, UnlessSame: true}
	given := 0
	for _, name := range [...]string{"cas", "acquire", "release"} {
		if c.has(name) {
			given++
		}
	}
	if given > 1 {
		return p, refuse("Conflicting flags: only one of cas, acquire and release is allowed")
	}
	if v := c.query.Get("flags"); v != "" {
		p.Flags, err = strconv.ParseUint(v, 10, 64)
		if err != nil {
			return p, refuse("Invalid flags value %q", v)
		}
	}
	switch {
	case c.has("acquire"):
		p.Kind = kv.OpAcquire
		p.Session = c.query.Get("acquire")
	case c.has("release"):
		p.Kind = kv.OpRelease
		p.Session = c.query.Get("release")
	}
	if p.Kind != kv.OpSet && p.Session == "" {
		return p, refuse("Missing session")
	}
	p.CAS, err = c.readCAS()
	return p, err
}

func (c serverCall) readCAS() (kv.CAS, error) {
	if !c.has("cas") {
		return kv.CAS{}, nil
	}
	index, err := strconv.ParseUint(c.query.Get("cas"), 10, 64)
	if err != nil {
		return kv.CAS{}, refuse("Invalid cas value %q", c.query.Get("cas"))
	}
	return kv.CAS{Index: index, Given: true}, nil
}

// kvPut is PUT /v1/kv/{key}. It responds with false if the condition does not hold.
func (c serverCall) kvPut() error {
	if len(c.Key) == 0 {
		return refuse("Missing key name")
	}
	p, err := c.readPut()
	if err != nil {
		return err
	}
	p.Value, err = c.body("Value", keys.MaxValueLen)
	if err != nil {
		return err
	}
	_, err = c.svc.KV.Put(c.Context(), c.Caller(), p)
	switch c.codeOf(err) {
	case "cas_conflict", "exists", "lock_held", "lock_delay", "not_holder":
		return c.sendBool(false)
	case "session_not_found":
		return refuse500("invalid session %q", p.Session)
	case "":
		return c.sendBool(true)
	}
	return err
}

// kvDelete is DELETE /v1/kv/{key}. It responds with false if the key has another index than cas.
func (c serverCall) kvDelete() error {
	switch {
	case enabled(c.query, "recurse"):
		return c.kvDeleteTree()
	case len(c.Key) == 0:
		return refuse("Missing key name")
	}
	cas, err := c.readCAS()
	if err != nil {
		return err
	}
	existed, err := c.svc.KV.Delete(c.Context(), c.Caller(), c.Key, cas)
	switch c.codeOf(err) {
	case "cas_conflict", "exists":
		return c.sendBool(!existed)
	case "":
		return c.sendBool(true)
	}
	return err
}

func (c serverCall) kvDeleteTree() error {
	if c.has("cas") {
		return refuse("Conflicting flags: only one of cas and recurse is allowed")
	}
	if _, err := c.svc.KV.DeletePrefix(c.Context(), c.Caller(), c.Key); err != nil {
		return err
	}
	return c.sendBool(true)
}

// codeOf returns the code of an error; "" for nil.
func (c serverCall) codeOf(err error) string {
	if err == nil {
		return ""
	}
	return apierror.Of(c.Context(), err).Code
}

func (c serverCall) sendBool(done bool) error {
	return c.Send(http.StatusOK, api.JSON, strconv.AppendBool(c.Out[:0], done))
}
