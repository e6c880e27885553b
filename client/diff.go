package client

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Difference is a key that differs between two states: in its existence, its value, its flags, in
// whether it expires, or by an earlier deadline. A renewed or longer TTL is no difference.
type Difference struct {
	Key string
	// Kind is "created", "updated" or "deleted".
	Kind string
	// Index, Time and Author describe the key's last change. They are zero if it is unknown, and in
	// ApplyResult.Differences.
	Index  uint64
	Time   time.Time
	Author string
	// Message and Undoes are those of that change, as in [LogEntry]. Diff does not set them.
	Message string
	Undoes  uint64
	// Before and After are nil if the key does not exist in that state, or without values.
	Before, After *Entry
	// Merged reports that an undo keeps the later edits of the key; see [UndoOptions]. NotMerged
	// is the reason why it has refused to merge a conflict.
	Merged    bool
	NotMerged string
}

type differenceJSON struct {
	wire.EncodedKey
	Kind    string     `json:"kind"`
	Index   uint64     `json:"index,omitzero"`
	Time    time.Time  `json:"time,omitzero"`
	Author  string     `json:"author,omitempty"`
	Message string     `json:"message,omitempty"`
	Undoes  uint64     `json:"undoes,omitzero"`
	Before  *entryJSON `json:"before,omitempty"`
	After   *entryJSON `json:"after,omitempty"`

	Merged    bool   `json:"merged,omitzero"`
	NotMerged string `json:"not_merged,omitzero"`
}

// MarshalJSON encodes the difference as the HTTP API does.
func (d Difference) MarshalJSON() ([]byte, error) {
	return marshalPlain(differenceJSON{
		EncodedKey: wire.KeyOf([]byte(d.Key)),
		Kind:       d.Kind,
		Index:      d.Index,
		Time:       d.Time,
		Author:     d.Author,
		Message:    d.Message,
		Undoes:     d.Undoes,
		Before:     d.Before.toJSON(),
		After:      d.After.toJSON(),
		Merged:     d.Merged,
		NotMerged:  d.NotMerged,
	})
}

// UnmarshalJSON reads what MarshalJSON writes.
func (d *Difference) UnmarshalJSON(b []byte) error {
	var j differenceJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	return d.fromJSON(&j)
}

func (d *Difference) fromJSON(j *differenceJSON) error {
	key, err := j.DecodeKey()
	if err != nil {
		return fmt.Errorf("decoding the key: %w", err)
	}
	before, errBefore := j.Before.entry()
	after, errAfter := j.After.entry()
	if err := cmp.Or(errBefore, errAfter); err != nil {
		return err
	}
	*d = Difference{
		Key:       string(key),
		Kind:      j.Kind,
		Index:     j.Index,
		Time:      j.Time,
		Author:    j.Author,
		Message:   j.Message,
		Undoes:    j.Undoes,
		Before:    before,
		After:     after,
		Merged:    j.Merged,
		NotMerged: j.NotMerged,
	}
	return nil
}

// differenceList decodes its elements in one pass. UnmarshalJSON would parse each of them twice.
type differenceList []Difference

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *differenceList) UnmarshalJSONFrom(decoder *jsontext.Decoder) error {
	var list []differenceJSON
	if err := jsonv2.UnmarshalDecode(decoder, &list); err != nil {
		return err
	}
	*l = make(differenceList, len(list))
	for i := range list {
		if err := (*l)[i].fromJSON(&list[i]); err != nil {
			return err
		}
	}
	return nil
}

// DiffOptions select the keys and the two states of a diff.
type DiffOptions struct {
	// Prefix of the keys; empty = all keys.
	Prefix string
	// From is the earlier state, and is required. To is the later one; zero = the newest.
	From, To Point
	// Values also returns the entries.
	Values bool
}

// DiffPage is a part of a diff. It may have no differences.
type DiffPage struct {
	// From and To are the indexes of the states. They are the same on all pages.
	From        uint64       `json:"from"`
	To          uint64       `json:"to"`
	Differences []Difference `json:"differences"`
}

// diffPageSize is the most differences that a node puts on a page. It reads the history once for
// each page, so large pages cost less.
const diffPageSize = 10_000

// Diff calls visit with the keys that differ between two states, in byte order and in at least one
// page, until visit returns an error. It omits the keys that the token may not read. ErrCompacted
// means that the history does not reach back to From. Options: Stale, WithMeta.
func (c Changes) Diff(
	ctx context.Context, o DiffOptions, visit func(DiffPage) error, options ...ReadOption,
) error {
	var after, cluster string
	for {
		req := &request{Method: http.MethodGet, Path: "/diff", Cluster: cluster, Meta: new(apicall.Meta)}
		req.applyRead(options)
		req.set("prefix", o.Prefix)
		req.set("after", after)
		req.set("values", strconv.FormatBool(o.Values))
		req.setUint("limit", diffPageSize)
		req.setPoint("from", o.From)
		req.setPoint("to", o.To)
		var resp struct {
			DiffPage
			Differences differenceList `json:"differences"`
			Next        string         `json:"next"`
		}
		if err := c.client.call(ctx, req, &resp); err != nil {
			return err
		}
		resp.DiffPage.Differences = resp.Differences
		if err := visit(resp.DiffPage); err != nil || resp.Next == "" {
			return err
		}
		o.From = Point{Index: resp.From}
		o.To = Point{Index: resp.To}
		after = resp.Next
		cluster = req.Meta.Cluster
	}
}
