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

// keyHistory is a request for the versions of a key. The route has decided that the token may read the key.
type keyHistory struct{ *call }

// serve handles GET /kv/{key}?history=true.
func (h keyHistory) serve(rr *readRequest) error {
	limit, given, err := h.query.number("limit")
	if err := cmp.Or(err, h.query.done()); err != nil {
		return err
	}
	if given && (limit < 1 || limit > maxVersions) {
		return badRequest("parameter limit must be 1 to %d", maxVersions)
	}
	v, err := h.view(rr, fsm.Filter{Key: h.key})
	if err != nil {
		return err
	}
	defer v.Close()
	if err := h.take(maxVersionBytes); err != nil {
		return err
	}
	page, next, err := h.page(v, int(cmp.Or(limit, defaultVersions)))
	if err != nil {
		return err
	}
	return h.sendPage(v, page, next)
}

// page returns the newest versions up to v, and the index at which the next page is read; 0 = there is none.
func (h keyHistory) page(v View, limit int) (page []version, next uint64, err error) {
	one, err := h.newest(v)
	for size := 0; err == nil && one.index > 0; one, err = h.before(one.index) {
		if len(page) == limit || size >= maxVersionBytes {
			return page, page[len(page)-1].index - 1, nil
		}
		page, size = append(page, one), size+len(one.kv.GetValue())
	}
	return page, 0, err
}

// newest returns the last change of the key up to v.
func (h keyHistory) newest(v View) (version, error) {
	kv, err := v.KV(h.key)
	if errors.Is(err, mvcc.ErrKeyNotFound) {
		index, err := v.DeletedAt(h.key)
		return version{index: index}, err
	}
	return version{kv.GetModifyIndex(), kv}, err
}

// before returns the last change of the key before index, if the history has it.
func (h keyHistory) before(index uint64) (version, error) {
	if index <= 1 {
		return version{}, nil
	}
	v, err := h.s.node.ViewAt(index - 1)
	if errors.Is(err, mvcc.ErrCompacted) {
		return version{}, nil
	}
	if err != nil {
		return version{}, err
	}
	defer v.Close()
	return h.newest(v)
}

func (h keyHistory) sendPage(v View, page []version, next uint64) error {
	past, err := h.s.node.History()
	if err != nil {
		return err
	}
	h.out = append(h.out[:0], `{"versions":[`...)
	for i, one := range page {
		h.out = append(h.out, comma(i)...)
		if err := h.appendVersion(one, v.AppliedAt(one.index)); err != nil {
			return err
		}
	}
	h.out = appendUint(h.out, `],"oldest_index":`, past.Oldest)
	if next > 0 {
		h.out = appendUint(h.out, `,"next":`, next)
	}
	h.out = append(h.out, '}')
	return h.endJSON()
}

func (h keyHistory) appendVersion(one version, applied time.Time) error {
	h.out = appendUint(h.out, `{"index":`, one.index)
	if !applied.IsZero() {
		h.out = appendString(h.out, `,"time":`, applied.UTC().Format(time.RFC3339))
	}
	if one.kv == nil {
		h.out = append(h.out, `,"deleted":true}`...)
		return nil
	}
	h.out = append(h.out, `,"entry":`...)
	one.kv.Deadline = 0 // a version that was replaced does not expire
	if err := h.entry(h.key, one.kv, h.pushJSON); err != nil {
		return err
	}
	h.out = append(h.out, '}')
	return h.pushJSON()
}
