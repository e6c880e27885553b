package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/service/kv"
)

// changes handles GET /changes.
func (h kvHandlers) changes(r *api.Request) error {
	read, err := readOptions(r)
	if err != nil {
		return err
	}
	prefix, _ := r.Query.Text("prefix")
	after, _ := r.Query.Text("after")
	since, sinceErr := r.Query.Point("since")
	limit, limitErr := readLimit(r, kv.DefaultLogLimit, kv.MaxLogLimit)
	if err := cmp.Or(sinceErr, limitErr, r.Query.Done()); err != nil {
		return err
	}
	log, err := h.keys.Log(r.Context(), r.Caller(), read, kv.LogOptions{Prefix: []byte(prefix), Since: since, After: after, Limit: limit})
	if err != nil {
		return err
	}
	r.Out = append(r.Out, `{"changes":[`...)
	for i, change := range log.Changes {
		r.Out = append(r.Out, jsonwire.Comma(i)...)
		r.Out = jsonwire.Append(r.Out, newLogEntry(change))
		if err := r.Push(); err != nil {
			return err
		}
	}
	r.Out = jsonwire.AppendUintField(r.Out, `],"oldest_index":`, log.Oldest)
	if !log.OldestTime.IsZero() {
		r.Out = jsonwire.AppendStringField(r.Out, `,"oldest_time":`, wire.FormatTime(log.OldestTime))
	}
	if log.Incomplete {
		r.Out = append(r.Out, `,"incomplete":true`...)
	}
	if log.Next != "" {
		r.Out = jsonwire.AppendStringField(r.Out, `,"next":`, log.Next)
	}
	r.Out = append(r.Out, '}')
	return r.End()
}

// logEntry is an element of the response to GET /changes.
type logEntry struct {
	Index   uint64 `json:"index"`
	Time    string `json:"time,omitzero"`
	Author  string `json:"author,omitzero"`
	Message string `json:"message,omitzero"`
	Kind    string `json:"kind"`
	wire.EncodedKey
	BeforeHistory bool `json:"before_history,omitzero"`
}

func newLogEntry(e kv.LogEntry) *logEntry {
	out := &logEntry{Index: e.Index, Author: e.Author, Message: e.Message, Kind: e.Kind, EncodedKey: wire.KeyOf(e.Key)}
	out.BeforeHistory = e.BeforeHistory
	if !e.Time.IsZero() {
		out.Time = wire.FormatTime(e.Time)
	}
	return out
}
