package client

import (
	"net/url"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Meta has the information in the headers of a response.
type Meta struct {
	// Index is the index up to which the response is complete; for a write, the index of the write.
	Index uint64
	// Cluster is the id of the cluster to which Index belongs; see InCluster.
	Cluster string
	// Node is the id of the node that responded, Leader the id of the leader it knows.
	Node, Leader string
	// Staleness is how old a stale response may be.
	Staleness time.Duration
	// Permissions is, for a list of keys, a text that changes with the token's permissions; "" if
	// tokens are off.
	Permissions string
	// AtLeast reports, for DeletePrefix and DeleteAll, that the returned number is a lower bound.
	AtLeast bool
}

// ReadOption changes how something is read; see Stale, MaxStale, At, AsOf, Wait, Healthy,
// InCluster, OnDisconnect, WithMeta.
type ReadOption interface{ read(*request) }

// WriteOption changes how something is written; see CAS, Flags, TTL, Message, IdempotencyKey,
// WithMeta.
type WriteOption interface{ write(*request) }

// Option can be used for reads and writes.
type Option interface {
	ReadOption
	WriteOption
}

type readOption func(*request)

func (o readOption) read(r *request) { o(r) }

type writeOption func(*request)

func (o writeOption) write(r *request) { o(r) }

type option func(*request)

func (o option) read(r *request)  { o(r) }
func (o option) write(r *request) { o(r) }

// WithMeta stores the information of the response's headers in m, on success and for ErrNotFound.
func WithMeta(m *Meta) Option { return option(func(r *request) { r.Meta = (*apicall.Meta)(m) }) }

// InCluster makes a call fail with ErrReset in any cluster but the one with this id; "" = any.
// A cluster that is set up anew uses the same indexes for other writes. So if you keep an index for
// Wait, At or CAS, also keep Meta.Cluster and pass it here. Watches and lists do that themselves.
func InCluster(id string) Option { return option(func(r *request) { r.Cluster = id }) }

// Stale reads the node's own state, without a request to the leader.
func Stale() ReadOption {
	return readOption(func(r *request) { r.set("consistency", "stale") })
}

// MaxStale is Stale with a bound: a node whose state is older reads linearizably instead, which
// fails with ErrNoLeader if there is no leader.
func MaxStale(d time.Duration) ReadOption {
	return readOption(func(r *request) {
		r.set("consistency", "stale")
		r.set("max_stale", d.String())
	})
}

// At reads an earlier state: the one right after the entry with this index.
func At(index uint64) ReadOption {
	return readOption(func(r *request) { r.setUint("at", index) })
}

// AsOf is At for an index, a time or an age. Meta.Index has the index that p has selected: pass it
// to At for further reads of the same state. The error is ErrCompacted for a time before the
// history.
//
//	entry, err := c.Get(ctx, "app/config", client.AsOf(client.Point{Ago: 10 * time.Minute}))
func AsOf(p Point) ReadOption {
	return readOption(func(r *request) { r.setPoint("at", p) })
}

// Wait makes the read block until something that it reads has changed after index, or until wait
// has passed (0 = the server's default, 50 s; at most 10 minutes). Index is an entry's ModifyIndex
// or an earlier response's Meta.Index. Pass InCluster with it. Otherwise the read cannot tell
// whether the cluster was set up anew, and may return without a change after a retry.
func Wait(index uint64, wait time.Duration) ReadOption {
	return readOption(func(r *request) {
		r.setUint("index", index)
		if wait > 0 {
			r.set("wait", wait.String())
			r.Extra = wait
			return
		}
		r.Extra = wire.DefaultWait
	})
}

// CAS writes only if the key's ModifyIndex is index; 0 = only if the key is absent.
// Otherwise the error is ErrCASConflict. For Put, Add and Delete.
func CAS(index uint64) WriteOption {
	return writeOption(func(r *request) {
		r.setUint("cas", index)
		r.BulkOp.Cas = &index
	})
}

// Flags is a number that is stored with the entry, for the client's own use. For Put.
func Flags(flags uint64) WriteOption {
	return writeOption(func(r *request) {
		r.setUint("flags", flags)
		r.BulkOp.Flags = flags
	})
}

// TTL is how long the key exists; without it, until it is deleted. Each put sets or removes it. For
// Put and Acquire, and for Add if the key has no TTL.
func TTL(d time.Duration) WriteOption {
	return writeOption(func(r *request) {
		r.set("ttl", d.String())
		r.BulkOp.TtlNanos = int64(d)
	})
}

// Message says why keys change. The log of changes shows it to everyone who may read one of the
// keys. Only the first line of text is kept, so it can be the whole message of a commit. A blank
// text is no message.
//
// The error is ErrBadRequest unless that line is at most 256 bytes of printable UTF-8, and for a
// write of a service, a check or a session. A write with a message is never batched with others.
func Message(text string) WriteOption {
	return writeOption(func(r *request) { r.setMessage(text) })
}

// IdempotencyKey identifies the write: another write with the same key within 10 minutes has no
// effect and returns the first result. Use a new key for each write.
func IdempotencyKey(key string) WriteOption {
	return writeOption(func(r *request) { r.IdempotencyKey = key })
}

func (r *request) set(name, value string) {
	if r.Query == nil {
		r.Query = url.Values{}
	}
	r.Query.Set(name, value)
}

func (r *request) add(name, value string) {
	if r.Query == nil {
		r.Query = url.Values{}
	}
	r.Query.Add(name, value)
}

func (r *request) setUint(name string, value uint64) {
	r.set(name, strconv.FormatUint(value, 10))
}

// setPoint omits the zero Point.
func (r *request) setPoint(name string, p Point) {
	if !p.IsZero() {
		r.set(name, p.String())
	}
}

// setMessage sends only the line that the node keeps, because the length of a URL is limited.
func (r *request) setMessage(text string) {
	if line := wire.FirstLine(text); line != "" {
		r.set("message", line)
	}
}

func (r *request) applyRead(options []ReadOption) *request {
	r.Read = true
	for _, o := range options {
		o.read(r)
	}
	return r
}

// applyWrite applies the options of a write to data.
func (r *request) applyWrite(options []WriteOption) *request {
	r.Keyable = true
	for _, o := range options {
		o.write(r)
	}
	return r
}
