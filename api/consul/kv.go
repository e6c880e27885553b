package consul

import (
	"encoding/base64"
	"errors"
	"net/http"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// kvGet is GET /v1/kv/{key}.
func (c *call) kvGet() error {
	switch {
	case c.has("keys"):
		return c.kvKeys()
	case c.has("recurse"):
		return c.kvRecurse()
	case len(c.Key()) == 0:
		return refuse("Missing key name")
	}
	if err := c.Require(api.OnNamed(acl.Keys, acl.Read, string(c.Key()))); err != nil {
		return err
	}
	v, err := c.openKey()
	if err != nil {
		return err
	}
	defer v.Close()
	kv, err := c.Value(v)
	if errors.Is(err, mvcc.ErrKeyNotFound) {
		return c.Send(http.StatusNotFound, "text/plain", nil)
	}
	if err != nil {
		return err
	}
	c.describe(kv.ModifyIndex)
	if c.has("raw") {
		c.Header().Set("X-Content-Type-Options", "nosniff")
		c.Header().Set("Content-Security-Policy", "sandbox")
		return c.Send(http.StatusOK, "text/plain", kv.Value)
	}
	l := c.list()
	if err := l.add(c.appendEntry(nil, c.Key(), kv, kv.Value)); err != nil {
		return err
	}
	return l.end()
}

// openKey is open for one key. The index of a key is that of its last change, which can be older than the history. So
// openKey reads the key first. If it is unchanged, openKey waits for changes after the current index.
func (c *call) openKey() (api.View, error) {
	if err := c.checkIndex(); err != nil || c.read.Wait == 0 {
		return c.openNow(err)
	}
	now := c.read
	now.Wait = 0
	v, _, err := c.Read(now)
	if err != nil {
		return nil, err
	}
	kv, err := v.KV(c.Key())
	switch {
	case err == nil && kv.ModifyIndex > c.read.After:
		return v, nil
	case err == nil && kv.ModifyIndex == c.read.After: // a lower one may come from a restore, which the wait detects
		c.read.After = v.Index()
	case err != nil && !errors.Is(err, mvcc.ErrKeyNotFound):
		v.Close()
		return nil, err
	}
	v.Close()
	return c.open(fsm.Filter{Key: c.Key()})
}

func (c *call) openNow(err error) (api.View, error) {
	if err != nil {
		return nil, err
	}
	return c.open()
}

// kvRecurse answers with all entries under a prefix.
func (c *call) kvRecurse() error {
	prefix := c.Key()
	if err := c.Require(api.OnEach(acl.Read, acl.Keys)); err != nil {
		return err
	}
	v, err := c.open(fsm.Filter{Prefix: prefix})
	if err != nil {
		return err
	}
	defer v.Close()
	l, element := c.list(), []byte(nil)
	err = eachEntry(v, prefix, func(key []byte, kv *record.KV) error {
		element = c.appendEntry(element[:0], key, kv, kv.Value)
		return l.add(element)
	})
	if err != nil {
		return err
	}
	if l.n == 0 {
		return c.Send(http.StatusNotFound, "text/plain", nil)
	}
	return l.end()
}

// kvKeys answers with the keys under a prefix, each cut after the first separator behind the prefix.
func (c *call) kvKeys() error {
	prefix := c.Key()
	v, err := c.open(fsm.Filter{Prefix: prefix})
	if err != nil {
		return err
	}
	defer v.Close()
	l, element := c.list(), []byte(nil)
	err = eachName(v, prefix, []byte(c.query.Get("separator")), func(name []byte) error {
		element = appendText(element[:0], name)
		return l.add(element)
	})
	if err != nil {
		return err
	}
	if l.n == 0 && len(prefix) > 0 {
		return c.Send(http.StatusNotFound, "text/plain", nil)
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

// appendEntry appends an entry as Consul writes it.
func (c *call) appendEntry(dst, key []byte, kv keyed, value []byte) []byte {
	dst = strconv.AppendUint(append(dst, `{"LockIndex":`...), kv.GetLockCount(), 10)
	dst = appendText(append(dst, `,"Key":`...), key)
	dst = strconv.AppendUint(append(dst, `,"Flags":`...), kv.GetFlags(), 10)
	dst = append(dst, `,"Value":`...)
	if len(value) == 0 {
		dst = append(dst, "null"...)
	} else {
		dst = append(base64.StdEncoding.AppendEncode(append(dst, '"'), value), '"')
	}
	if s := kv.GetSession(); s != "" {
		dst = appendText(append(dst, `,"Session":`...), []byte(c.shownSession(s)))
	}
	dst = strconv.AppendUint(append(dst, `,"CreateIndex":`...), kv.GetCreateIndex(), 10)
	dst = strconv.AppendUint(append(dst, `,"ModifyIndex":`...), kv.GetModifyIndex(), 10)
	return append(dst, '}')
}

// appendText appends a string. Consul's JSON has no way to write a key that is not UTF-8.
func appendText(dst, text []byte) []byte { return jsonwire.AppendString(dst, validUTF8(text)) }

// write is a put, an acquisition or a release.
type write struct {
	op  command.Op
	cas uint64
}

// readWrite reads the parameters of PUT /v1/kv/{key}.
func (c *call) readWrite() (*write, error) {
	w := &write{op: command.Op{Kind: command.Op_SET, Key: c.Key(), UnlessSame: true}}
	given := 0
	for _, name := range [...]string{"cas", "acquire", "release"} {
		if c.has(name) {
			given++
		}
	}
	if given > 1 {
		return nil, refuse("Conflicting flags: only one of cas, acquire and release is allowed")
	}
	var err error
	if v := c.query.Get("flags"); v != "" {
		if w.op.Flags, err = strconv.ParseUint(v, 10, 64); err != nil {
			return nil, refuse("Invalid flags value %q", v)
		}
	}
	switch {
	case c.has("cas"):
		w.op.Cas = &w.cas
		if w.cas, err = strconv.ParseUint(c.query.Get("cas"), 10, 64); err != nil {
			return nil, refuse("Invalid cas value %q", c.query.Get("cas"))
		}
	case c.has("acquire"):
		w.op.Kind, w.op.Session = command.Op_ACQUIRE, c.query.Get("acquire")
	case c.has("release"):
		w.op.Kind, w.op.Session, w.op.HasValue, w.op.UnlessSame = command.Op_RELEASE, c.query.Get("release"), true, false
	}
	if w.op.Kind != command.Op_SET && w.op.Session == "" {
		return nil, refuse("Missing session")
	}
	return w, nil
}

// kvPut is PUT /v1/kv/{key}.
func (c *call) kvPut() error {
	if len(c.Key()) == 0 {
		return refuse("Missing key name")
	}
	w, err := c.readWrite()
	if err != nil {
		return err
	}
	if w.op.Value, err = c.Body("Value", command.MaxValueLen); err != nil {
		return err
	}
	return c.applyOne(&w.op)
}

// kvDelete is DELETE /v1/kv/{key}.
func (c *call) kvDelete() error {
	op := &command.Op{Kind: command.Op_DELETE, Key: c.Key()}
	switch {
	case c.has("recurse"):
		if c.has("cas") {
			return refuse("Conflicting flags: only one of cas and recurse is allowed")
		}
		op.Kind = command.Op_DELETE_PREFIX
	case len(op.Key) == 0:
		return refuse("Missing key name")
	case c.has("cas"):
		cas, err := strconv.ParseUint(c.query.Get("cas"), 10, 64)
		if err != nil {
			return refuse("Invalid cas value %q", c.query.Get("cas"))
		}
		op.Cas = &cas
	}
	return c.applyOne(op)
}

// applyOne applies a single operation and answers true, or false if its condition does not hold.
func (c *call) applyOne(op *command.Op) error {
	res, err := c.Apply(command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{op}})
	switch res.GetCode() {
	case command.Result_CAS_CONFLICT:
		done := op.Kind == command.Op_DELETE && !res.Exists
		return c.answer(done)
	case command.Result_LOCK_HELD, command.Result_LOCK_DELAY, command.Result_NOT_HOLDER:
		return c.answer(false)
	case command.Result_SESSION_NOT_FOUND:
		return refuse500("invalid session %q", op.Session)
	}
	if err != nil {
		return err
	}
	return c.answer(true)
}

// answer sends true or false.
func (c *call) answer(done bool) error {
	return c.Send(http.StatusOK, mediaJSON, strconv.AppendBool(c.Buffer(), done))
}
