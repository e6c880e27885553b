package transfer

import (
	"cmp"
	"context"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// ExportedKey is a key in an export or an import.
type ExportedKey struct {
	Key, Value []byte
	Flags      uint64
	// TTL is the remaining lifetime; 0 = unlimited.
	TTL time.Duration
}

var errPoliciesChanged = &apierror.Error{Code: "not_ready", RetryAfter: apierror.RetrySoon,
	Text: "the policies of the token have changed during the export: try again"}

// Export calls write with the data that the caller may read, at one index. With a prefix the export
// has only the keys with that prefix. It runs as a job.
//
// The data was complete only if Export returns nil. So the frontend must not finish its document
// earlier.
func (t *Transfer) Export(
	ctx context.Context, c *request.Caller, o request.ReadOptions, prefix []byte, write func(*Exporter) error,
) error {
	needed, read := permission.OnEach(acl.Read, acl.Keys, acl.Services), []byte(nil)
	if len(prefix) > 0 {
		needed, read = permission.OnEach(acl.Read, acl.Keys).For(prefix), keys.KVKey(prefix)
	}
	if err := cmp.Or(apierror.CheckPrefix("prefix", prefix), request.Require(c, needed)); err != nil {
		return err
	}
	job, end, err := request.BeginJob(ctx, c, admission.TransferJob, t.backend.JobTimeout())
	if err != nil {
		return err
	}
	defer end()
	v, _, err := request.ReadUnfiltered(ctx, t.backend, c, o, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	x := &Exporter{c: c, ctx: job, view: t.backend.Filter(v, c), prefix: prefix, allowed: c.Identity().Permissions}
	if len(prefix) == 0 {
		x.registry, err = t.registry.ViewOf(ctx, c, v, registry.Query{ReadOptions: o})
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
	c        *request.Caller
	ctx      context.Context
	view     request.View
	registry *registry.View // nil with a prefix
	prefix   []byte
	// allowed has the permissions at the start. After a change, data could be missing from a valid
	// document.
	allowed *acl.Permissions
}

// Err returns an error if the export must not continue.
func (x *Exporter) Err() error {
	if err := x.ctx.Err(); err != nil {
		return cmp.Or(apierror.Ended(x.ctx), err)
	}
	if err := request.Recheck(x.c); err != nil {
		return err
	}
	if !x.c.Identity().Equal(x.allowed) {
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
