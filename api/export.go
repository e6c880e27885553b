package api

import (
	"cmp"
	"context"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The document of /export and /import:
//
//	{"kv":{KEY:VALUE,...},"kv_base64":{KEY:VALUE,...},"services":{...}}
//
// VALUE is a string, or an object with "value" and the optional fields "encoding":"base64", "flags" and
// "ttl". Names in JSON are text, so keys that are not UTF-8 are in base64 in kv_base64, which is left
// out if it is empty. With a separate object, a key cannot be confused with the base64 of another one.

// maxTransfers bounds the concurrent exports and imports: each takes some megabytes, and an export
// prevents the compaction of the history.
const maxTransfers = 4

// maxExport bounds one export: while it runs, the history after its index cannot be compacted.
const maxExport = time.Hour

var errTooManyTransfers = &failure{status: http.StatusTooManyRequests, code: "overloaded",
	text: "too many exports and imports at the same time", retryAfter: 5}

var errPoliciesChanged = &failure{status: http.StatusServiceUnavailable, code: "not_ready", retryAfter: retrySoon,
	text: "the policies of the token have changed during the export: try again"}

// enterTransfer takes one of the places for exports and imports.
func (c *call) enterTransfer() (leave func(), err error) {
	if c.s.draining() {
		return nil, errDraining
	}
	leave, ok := c.s.data.transfers.enter(c)
	if !ok {
		return nil, errTooManyTransfers
	}
	return leave, nil
}

// export handles GET /export: all keys, or those with a prefix, and without one all
// services, at one version.
func (c *call) export() error {
	rr, err := c.readRequest()
	if err != nil {
		return err
	}
	if rr.blocking {
		return badRequest("parameter index is not for this endpoint")
	}
	prefix, _ := c.query.text("prefix")
	if err := checkKeyLen("parameter prefix", len(prefix)); err != nil {
		return err
	}
	if err := c.query.done(); err != nil {
		return err
	}
	if prefix != "" {
		if err := c.require(onEach(acl.Read, acl.Keys).to([]byte(prefix))); err != nil {
			return err
		}
	}
	leave, err := c.enterTransfer()
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := c.waitContext()
	defer cancel()
	ctx, stop := context.WithTimeout(ctx, maxExport)
	defer stop()
	v, err := c.view(&rr, fsm.Filter{})
	if err != nil {
		return err
	}
	defer v.Close()
	x := exporter{c: c, ctx: ctx, v: v, prefix: []byte(prefix), allowed: c.who.Permissions}
	return x.run(prefix == "")
}

type exporter struct {
	c      *call
	ctx    context.Context
	v      View
	prefix []byte
	first  bool // of the object being written
	// allowed is what the token allows at the beginning, and must allow until the end: otherwise a part of
	// the data would be missing in a valid document.
	allowed *acl.Permissions
}

func (x *exporter) run(services bool) error {
	c := x.c
	c.out = append(c.out[:0], `{"kv":{`...)
	odd, err := x.keys(true)
	if err != nil {
		return err
	}
	if odd {
		c.out = append(c.out, "\n},\"kv_base64\":{"...)
		if _, err := x.keys(false); err != nil {
			return err
		}
	}
	c.out = append(c.out, "\n},\"services\":{"...)
	read := keys.KVKey(x.prefix)
	if services {
		if err := x.services(); err != nil {
			return err
		}
		read = nil // everything
	}
	// An iterator of the engine ends without an error at data that it cannot read. Without its last
	// brace the document is invalid, so a client notices.
	if err := x.v.VerifyTables(x.ctx, read); err != nil {
		return err
	}
	c.out = append(c.out, "\n}}"...)
	return c.endJSON()
}

// keys writes the keys that are text, or the others; odd reports whether there were keys of the other
// kind.
func (x *exporter) keys(text bool) (odd bool, err error) {
	x.first = true
	n := 0
	err = x.v.Scan(keys.KVKey(x.prefix), nil, func(stored, value []byte) error {
		// Check here, too, because nothing is sent if all keys are of the other kind.
		if n++; n%exportCheckEvery == 0 {
			if err := x.ended(); err != nil {
				return err
			}
		}
		key, ok := keys.UserKey(stored)
		if !ok {
			return nil
		}
		if utf8.Valid(key) != text {
			odd = true
			return nil
		}
		var kv record.KV
		if err := keys.DecodeRecord(value, &kv); err != nil {
			return err
		}
		return x.key(key, &kv, text)
	})
	return odd, err
}

// name starts a member of the current object.
func (x *exporter) name(b []byte, text bool) {
	c := x.c
	if !x.first {
		c.out = append(c.out, ',')
	}
	x.first = false
	c.out = append(c.out, '\n')
	if text {
		c.out = jsonwire.AppendString(c.out, b)
	} else {
		c.out = jsonwire.AppendBase64(c.out, b)
	}
	c.out = append(c.out, ':')
}

func (x *exporter) key(key []byte, kv *record.KV, text bool) error {
	c := x.c
	x.name(key, text)
	ttl := x.ttl(kv)
	if utf8.Valid(kv.Value) && kv.Flags == 0 && ttl == 0 {
		if _, err := c.text(kv.Value, c.pushJSON); err != nil {
			return err
		}
		return x.push()
	}
	c.out = append(c.out, `{"value":`...)
	coded, err := c.text(kv.Value, c.pushJSON)
	if err != nil {
		return err
	}
	if coded {
		c.out = append(c.out, `,"encoding":"base64"`...)
	}
	if kv.Flags != 0 {
		c.out = appendUint(c.out, `,"flags":`, kv.Flags)
	}
	c.out = append(appendTTL(c.out, int64(ttl)), '}')
	return x.push()
}

// push sends the buffer if it is full, and returns an error if the transfer must end.
func (x *exporter) push() error {
	if err := x.ended(); err != nil {
		return err
	}
	return x.c.pushJSON()
}

// exportCheckEvery is how many keys are read between checks whether the client is still there.
const exportCheckEvery = 256

// ended returns an error if the client has gone, the time is over or the node stops.
func (x *exporter) ended() error {
	if err := x.ctx.Err(); err != nil {
		return cmp.Or(ended(x.ctx), err)
	}
	if err := x.c.renewed(); err != nil {
		return err
	}
	if !x.c.who.Equal(x.allowed) {
		return errPoliciesChanged
	}
	return nil
}

// ttl returns the rest of a key's TTL, as a valid TTL; 0 = it has none.
func (x *exporter) ttl(kv *record.KV) time.Duration {
	if kv.Deadline == 0 {
		return 0
	}
	now := x.c.now // with the parameter at: the rest at that index
	if !x.c.nowKnown {
		now = x.c.s.node.ClusterTime()
	}
	left := time.Duration(kv.Deadline - now).Truncate(time.Millisecond)
	return min(max(left, command.MinTTL), command.MaxTTL)
}
