package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/api/service/kv"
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
		r.Out = appendLogEntry(r.Out, change)
		if err := r.Push(); err != nil {
			return err
		}
	}
	r.Out = jsonwire.AppendUintField(r.Out, `],"oldest_index":`, log.Oldest)
	if !log.OldestTime.IsZero() {
		r.Out = jsonwire.AppendTimeField(r.Out, `,"oldest_time":`, log.OldestTime)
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

func appendLogEntry(dst []byte, e kv.LogEntry) []byte {
	dst = jsonwire.AppendUintField(dst, `{"index":`, e.Index)
	dst = kvjson.AppendLabel(dst, e.Time, e.Author)
	dst = appendMessage(dst, e.Message)
	dst = jsonwire.AppendStringField(dst, `,"kind":`, e.Kind)
	dst = kvjson.AppendKey(append(dst, ','), e.Key)
	return append(dst, '}')
}

func appendMessage(dst []byte, message string) []byte {
	if message == "" {
		return dst
	}
	return jsonwire.AppendStringField(dst, `,"message":`, message)
}
