package api

import (
	"cmp"
	"errors"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Bounds of one page of a key's history.
const (
	defaultVersions = 20
	maxVersions     = 1000
	maxVersionBytes = 2 << 20 // of values; the version that reaches it is the last
)

// version is a write of a key, or its deletion if kv is nil. Index 0 means that there is none.
type version struct {
	index uint64
	kv    *record.KV
}

// keyHistory handles GET /kv/{key}?history=true. The route has checked the permission to read.
func (c *call) keyHistory(rr *readRequest) error {
	limit, given, err := c.query.number("limit")
	if err := cmp.Or(err, c.query.done()); err != nil {
		return err
	}
	if given && (limit < 1 || limit > maxVersions) {
		return badRequest("parameter limit must be 1 to %d", maxVersions)
	}
	v, err := c.view(rr, fsm.Filter{Key: c.key})
	if err != nil {
		return err
	}
	defer v.Close()
	if err := c.take(maxVersionBytes); err != nil {
		return err
	}
	page, next, err := c.versions(v, int(cmp.Or(limit, defaultVersions)))
	if err != nil {
		return err
	}
	return c.sendVersions(v, page, next)
}

// versions returns the newest versions up to v, and the index at which the next page is read; 0 = there is none.
func (c *call) versions(v View, limit int) (page []version, next uint64, err error) {
	one, err := c.newestVersion(v)
	for size := 0; err == nil && one.index > 0; one, err = c.versionBefore(one.index) {
		if len(page) == limit || size >= maxVersionBytes {
			return page, page[len(page)-1].index - 1, nil
		}
		page, size = append(page, one), size+len(one.kv.GetValue())
	}
	return page, 0, err
}

// newestVersion returns the last change of the key up to v.
func (c *call) newestVersion(v View) (version, error) {
	kv, err := v.KV(c.key)
	if errors.Is(err, mvcc.ErrKeyNotFound) {
		index, err := v.DeletedAt(c.key)
		return version{index: index}, err
	}
	return version{kv.GetModifyIndex(), kv}, err
}

// versionBefore returns the last change of the key before index, if the history has it.
func (c *call) versionBefore(index uint64) (version, error) {
	if index <= 1 {
		return version{}, nil
	}
	v, err := c.s.node.ViewAt(index - 1)
	if errors.Is(err, mvcc.ErrCompacted) {
		return version{}, nil
	}
	if err != nil {
		return version{}, err
	}
	defer v.Close()
	return c.newestVersion(v)
}

func (c *call) sendVersions(v View, page []version, next uint64) error {
	past, err := c.s.node.History()
	if err != nil {
		return err
	}
	c.out = append(c.out[:0], `{"versions":[`...)
	for i, one := range page {
		c.out = append(c.out, comma(i)...)
		if err := c.appendVersion(one, v.AppliedAt(one.index)); err != nil {
			return err
		}
	}
	c.out = appendUint(c.out, `],"oldest_index":`, past.Oldest)
	if next > 0 {
		c.out = appendUint(c.out, `,"next":`, next)
	}
	c.out = append(c.out, '}')
	return c.endJSON()
}

func (c *call) appendVersion(one version, applied time.Time) error {
	c.out = appendUint(c.out, `{"index":`, one.index)
	if !applied.IsZero() {
		c.out = appendString(c.out, `,"time":`, applied.UTC().Format(time.RFC3339))
	}
	if one.kv == nil {
		c.out = append(c.out, `,"deleted":true}`...)
		return nil
	}
	c.out = append(c.out, `,"entry":`...)
	one.kv.Deadline = 0 // a version that was replaced does not expire
	if err := c.entry(c.key, one.kv, c.pushJSON); err != nil {
		return err
	}
	c.out = append(c.out, '}')
	return c.pushJSON()
}
