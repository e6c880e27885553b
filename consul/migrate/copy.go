// Package migrate copies keys, nodes, services and ACLs from a running Consul to Konsul, through
// the HTTP APIs of both.
//
// A copy can be repeated, and interrupted at any time. With a state file, the next pass copies only
// the keys that have changed in Consul since, and keeps keys that programs have changed in Konsul.
//
// This package is not meant for other modules: its API may change in any release.
package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client"
)

const (
	// A batch is one transaction: one log entry, of at most 1 MiB.
	batchKeys  = 512
	batchBytes = 768 << 10
)

// Options configure a copy.
type Options struct {
	// Prefix limits the copy to keys that begin with it, and excludes services. Empty = everything.
	Prefix string
	// Catalog is Konsul, for the services; nil = they are not copied.
	Catalog *Source
	// OnConflict says what happens to keys that exist with another value. Default: the first pass
	// overwrites them, later ones keep and report them.
	OnConflict client.Conflict
	// Delete also deletes everything that an earlier pass copied and Consul no longer has. For
	// tokens and policies it needs WithACL.
	Delete bool
	// WithACL also copies the policies, and the tokens with their secrets.
	WithACL bool
	// DryRun changes nothing.
	DryRun bool
	// Message is that of each change of keys.
	Message string
	// Last reads the state file of the previous pass; nil = there was none.
	Last io.Reader
	// State receives the new state file; nil = none is written.
	State io.Writer
	// Cluster is the id of the target cluster.
	Cluster string
	// Progress, if not nil, is called with the number of keys that are done, and of all.
	Progress func(done, all uint64)
}

// Copy copies the ACLs, the keys, and then the services. If it returns an error, the report and the
// state cover the work up to the error. A first pass that fails before the keys writes no state.
func Copy(ctx context.Context, from *Source, to *client.Client, o Options) (Report, error) {
	c := &copier{from: from, to: to, o: o}
	var err error
	c.last, err = readState(o.Last, o.Cluster)
	if err != nil {
		return c.report, err
	}
	c.origin, err = from.identify(ctx, c.last.servers)
	if err == nil && o.WithACL {
		err = c.acl(ctx, c.last.acl)
	}
	if err != nil {
		return c.report, errors.Join(err, c.keepAll())
	}
	c.state, err = writeState(o.State, stateHead{Cluster: o.Cluster, Servers: c.origin.servers, ACL: c.last.acl})
	if err != nil {
		return c.report, err
	}
	err = c.keys(ctx)
	if err == nil && o.Catalog != nil && o.Prefix == "" {
		err = c.services(ctx)
		if err == nil {
			c.survey(ctx)
		}
	}
	c.report.Filtered = from.filtered
	return c.report, errors.Join(err, c.keepRest())
}

// copier compares the keys of Consul with the records of the last pass, both in order, and applies
// the differences in batches.
type copier struct {
	from   *Source
	to     *client.Client
	o      Options
	last   *stateReader
	state  *stateWriter
	report Report
	origin origin

	batch []*item
	bytes int // of the values in the batch
	done  uint64
	all   uint64
	index uint64 // the index of the newest read from Konsul
}

// item is a key that Consul has, or that the last pass copied, or both.
type item struct {
	key    string
	entry  *Entry  // nil = Consul does not have it
	last   *copied // nil = the last pass did not copy it
	record *copied // for the next pass
	ready  bool    // there is nothing left to do
	tried  bool    // this pass has tried to write it
	// overwrites means that its write replaces a value that no earlier pass has copied.
	overwrites bool
	// mayExist means that Consul does not list the key, but cannot confirm its deletion.
	mayExist bool
}

func (c *copier) keys(ctx context.Context) error {
	all, err := c.from.list(ctx, c.o.Prefix, func(name string) { c.report.unreadable(name, errNotUTF8) })
	if err != nil {
		return err
	}
	defer all.close()
	c.all = all.count
	p := &pieces{names: all, prefix: c.o.Prefix, limit: pieceKeys}
	for {
		next, err := p.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		keys, bytes := 0, 0
		err = c.read(ctx, next, func(e *Entry) error {
			keys++
			bytes += len(e.Value)
			return c.entry(ctx, e)
		})
		if err != nil {
			return err
		}
		p.adapt(keys, bytes)
	}
	if err := c.goneBefore(ctx, func(string) bool { return true }); err != nil {
		return err
	}
	return c.flush(ctx)
}

// read is Source.read, but accounts for each listed key. It asks for those by name that the
// response lacks, and reports a key that cannot be read. Consul may refuse the prefix "a/ " and
// accept the key "a/ b".
func (c *copier) read(ctx context.Context, p piece, fn func(*Entry) error) error {
	readEach := func(names []string) error {
		for _, name := range names {
			if err := c.read(ctx, piece{name: name, single: true}, fn); err != nil {
				return err
			}
		}
		return nil
	}
	rest := p.listed
	err := c.from.read(ctx, p, func(e *Entry) error {
		n, isListed := slices.BinarySearch(rest, e.Key)
		if err := readEach(rest[:n]); err != nil {
			return err
		}
		rest = rest[n:]
		if isListed {
			rest = rest[1:]
		}
		return fn(e)
	})
	switch {
	case refusesName(err) && p.single:
		c.report.unreadable(p.name, err)
		return c.keep(ctx, p.name)
	case err != nil && !refusesName(err):
		return err
	}
	return readEach(rest)
}

// keep leaves the copy of a key and its record as they are.
func (c *copier) keep(ctx context.Context, key string) error {
	last, err := c.advanceTo(ctx, key)
	if err != nil {
		return err
	}
	return c.add(ctx, &item{key: key, record: last, ready: true})
}

// advanceTo handles the records of the last pass before a key that Consul has. It returns the
// record of that key, or nil.
func (c *copier) advanceTo(ctx context.Context, key string) (*copied, error) {
	if err := c.goneBefore(ctx, func(other string) bool { return other < key }); err != nil {
		return nil, err
	}
	return c.last.take(func(other string) bool { return other == key })
}

// entry handles a key of Consul.
func (c *copier) entry(ctx context.Context, e *Entry) error {
	last, err := c.advanceTo(ctx, e.Key)
	if err != nil {
		return err
	}
	if e.Session != "" {
		c.report.Locked.add(e.Key, "")
	}
	it := &item{key: e.Key, entry: e, last: last, record: last}
	reason := refusal(e)
	switch {
	case last != nil && last.From == e.ModifyIndex:
		it.ready = true
		it.entry = nil
		c.report.Unchanged++
	case reason != "":
		c.report.Refused.add(e.Key, reason)
		it.ready = true
		it.entry = nil
	}
	return c.add(ctx, it)
}

// goneBefore handles the records of the last pass whose keys Consul no longer has.
func (c *copier) goneBefore(ctx context.Context, before func(key string) bool) error {
	for {
		last, err := c.last.take(before)
		if err != nil || last == nil {
			return err
		}
		it := &item{key: last.Key, last: last, record: last}
		if strings.HasPrefix(last.Key, c.o.Prefix) {
			err = c.gone(ctx, it)
		} else {
			it.ready = true
		}
		if err != nil {
			c.batch = append(c.batch, it) // so that its record is kept
			return err
		}
		if err := c.add(ctx, it); err != nil {
			return err
		}
	}
}

// gone asks Consul for the key before it is deleted: it may have been created again, or the token
// may have lost the permission to read it.
func (c *copier) gone(ctx context.Context, it *item) error {
	switch {
	case !it.last.Own:
		it.ready = true
		it.record = nil
		return nil
	case !c.o.Delete:
		it.ready = true
		c.report.Gone++
		return nil
	}
	err := c.from.read(ctx, piece{name: it.key, single: true}, func(e *Entry) error {
		it.entry = e
		return nil
	})
	if err == nil && it.entry == nil {
		err = c.from.requireIndex(it.last.From)
	}
	if refusesName(err) {
		it.mayExist = true
		return nil
	}
	if err != nil {
		return fmt.Errorf("asking Consul whether %q is deleted: %w", it.key, err)
	}
	return nil
}

// add adds an item to the batch, even if it returns the error of the previous batch.
func (c *copier) add(ctx context.Context, it *item) (err error) {
	size := len(it.key)
	if it.entry != nil {
		size += len(it.entry.Value)
	}
	tooLarge := len(c.batch) > 0 && c.bytes+size > batchBytes
	if len(c.batch) == batchKeys || tooLarge {
		err = c.flush(ctx)
	}
	c.batch = append(c.batch, it)
	c.bytes += size
	return err
}

// flush applies the batch and records it. An interrupt takes effect between batches, so the outcome
// of every batch is known.
func (c *copier) flush(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := c.apply(ctx, c.batch); err != nil {
		return err
	}
	c.done += uint64(len(c.batch))
	if c.o.Progress != nil {
		c.o.Progress(c.done, max(c.all, c.done))
	}
	return c.record()
}

func (c *copier) record() error {
	batch := c.batch
	c.batch = c.batch[:0]
	c.bytes = 0
	for _, it := range batch {
		if err := c.state.add(it.record); err != nil {
			return err
		}
	}
	return nil
}

// keepAll writes the state of a pass that fails before the keys. It has the tokens that were copied
// so far, so that a later pass can delete them.
func (c *copier) keepAll() (err error) {
	if !c.last.exists && len(c.last.acl) == 0 {
		return nil
	}
	head := stateHead{Cluster: c.o.Cluster, Servers: c.last.servers, ACL: c.last.acl, BeforeKeys: !c.last.exists}
	c.state, err = writeState(c.o.State, head)
	if err != nil {
		return err
	}
	return c.keepRest()
}

// keepRest keeps the records of the last pass that this one did not get to.
func (c *copier) keepRest() error {
	if err := c.record(); err != nil {
		return err
	}
	for c.last.next != nil {
		if err := c.state.add(c.last.next); err != nil {
			return err
		}
		if err := c.last.advance(); err != nil {
			return err
		}
	}
	return nil
}
