package service

import (
	"cmp"
	"context"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// ExportedKey is a key in an export or an import.
type ExportedKey struct {
	Key, Value []byte
	Flags      uint64
	// TTL is the remaining lifetime; 0 = unlimited.
	TTL time.Duration
}

var errPoliciesChanged = &Error{Code: "not_ready", RetryAfter: retrySoon,
	Text: "the policies of the token have changed during the export: try again"}

// Export calls write with the data that the caller may read, at one index. With a prefix the export
// has only the keys with that prefix. It runs as a job.
//
// The data was complete only if Export returns nil. So the surface must not finish its document
// earlier.
func (s *Service) Export(ctx context.Context, c *Caller, o ReadOptions, prefix []byte, write func(*Exporter) error) error {
	permission, read := OnEach(acl.Read, acl.Keys, acl.Services), []byte(nil)
	if len(prefix) > 0 {
		permission, read = OnEach(acl.Read, acl.Keys).For(prefix), keys.KVKey(prefix)
	}
	if err := cmp.Or(checkPrefix("prefix", prefix), c.require(permission)); err != nil {
		return err
	}
	job, end, err := c.beginJob(ctx, TransferJob)
	if err != nil {
		return err
	}
	defer end()
	v, _, err := s.read(ctx, c, o, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	x := &Exporter{c: c, ctx: job, view: s.filter(v, &c.access), prefix: prefix, allowed: c.who.Permissions}
	if len(prefix) == 0 {
		x.catalog, err = s.Registry.catalog(ctx, &c.access, v, o, "")
		if err != nil {
			return err
		}
	}
	if err := write(x); err != nil {
		return err
	}
	// A block may change on disk while a slow export reads it.
	return v.VerifyTables(job, read)
}

// Exporter reads the data of one export. Its methods may be called in any order and repeatedly.
type Exporter struct {
	c       *Caller
	ctx     context.Context
	view    View
	catalog *Catalog // nil with a prefix
	prefix  []byte
	// allowed has the permissions at the start. After a change, data could be missing from a valid
	// document.
	allowed *acl.Permissions
}

// Err returns an error if the export must not continue.
func (x *Exporter) Err() error {
	if err := x.ctx.Err(); err != nil {
		return cmp.Or(Ended(x.ctx), err)
	}
	if err := x.c.recheck(); err != nil {
		return err
	}
	if !x.c.who.Equal(x.allowed) {
		return errPoliciesChanged
	}
	return nil
}

// Keys calls fn for each key, in order. The key is valid during the call.
func (x *Exporter) Keys(fn func(ExportedKey) error) error {
	return x.view.Scan(keys.KVKey(x.prefix), nil, func(stored, value []byte) error {
		var kv record.KV
		if err := cmp.Or(x.Err(), keys.DecodeAt(stored, value, &kv)); err != nil {
			return err
		}
		key, _ := keys.UserKey(stored)
		out := ExportedKey{Key: key, Value: kv.Value, Flags: kv.Flags}
		if kv.Deadline != 0 {
			left := time.Duration(kv.Deadline - x.c.Now()).Truncate(time.Millisecond)
			out.TTL = min(max(left, keys.MinTTL), keys.MaxTTL)
		}
		return fn(out)
	})
}
