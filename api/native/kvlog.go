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
	read, o := readOptions(r), logOptions(r)
	if err := r.Query.Done(); err != nil {
		return err
	}
	log, err := h.keys.Log(r.Context(), r.Caller(), read, o)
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
	if len(log.Events) > 0 {
		r.Out = append(r.Out, `],"events":[`...)
	}
	for i, event := range log.Events {
		r.Out = append(r.Out, jsonwire.Comma(i)...)
		r.Out = jsonwire.Append(r.Out, &event)
		if err := r.Push(); err != nil {
			return err
		}
	}
	end := logEnd{OldestIndex: log.Oldest, Noise: log.Noise, Incomplete: log.Incomplete, Next: log.Next}
	end.Parts = log.Parts
	if !log.OldestTime.IsZero() {
		end.OldestTime = wire.FormatTime(log.OldestTime)
	}
	r.Out = jsonwire.Close(append(r.Out, ']'), &end)
	return r.End()
}

// logEnd has the fields of the response to GET /changes that follow its arrays.
type logEnd struct {
	OldestIndex uint64             `json:"oldest_index"`
	OldestTime  string             `json:"oldest_time,omitzero"`
	Noise       []wire.NoiseSource `json:"noise,omitempty"`
	Incomplete  bool               `json:"incomplete,omitzero"`
	Parts       []uint64           `json:"parts,omitempty"`
	Next        string             `json:"next,omitzero"`
}

func logOptions(r *api.Request) kv.LogOptions {
	prefix, hasPrefix := r.Query.Lookup("prefix")
	key, hasKey := r.Query.Lookup("key")
	if hasKey && hasPrefix {
		r.Query.Refuse("key and prefix exclude each other")
	}
	o := kv.LogOptions{
		Prefix:    []byte(cmp.Or(key, prefix)),
		Exact:     hasKey,
		Author:    r.Query.Text("author"),
		Since:     r.Query.Point("since"),
		After:     r.Query.Text("after"),
		Limit:     readLimit(r, kv.DefaultLogLimit, kv.MaxLogLimit),
		HideNoise: r.Query.Flag("condense"),
	}
	o.Change, _ = r.Query.Number("change")
	if r.Query.Flag("group") || o.HideNoise {
		o.PerIndex = kv.KeysPerChange
	}
	return o
}

// logEntry is an element of the response to GET /changes.
type logEntry struct {
	Index   uint64 `json:"index"`
	Time    string `json:"time,omitzero"`
	Author  string `json:"author,omitzero"`
	Message string `json:"message,omitzero"`
	Undoes  uint64 `json:"undoes,omitzero"`
	Change  uint64 `json:"change,omitzero"`
	Kind    string `json:"kind"`
	wire.EncodedKey
	Independent   bool `json:"independent,omitzero"`
	Unfinished    bool `json:"unfinished,omitzero"`
	BeforeHistory bool `json:"before_history,omitzero"`
	Omitted       int  `json:"omitted,omitzero"`
	Uncounted     bool `json:"uncounted,omitzero"`
}

func newLogEntry(e kv.LogEntry) *logEntry {
	out := &logEntry{
		Index:         e.Index,
		Author:        e.Author,
		Message:       e.Message,
		Undoes:        e.Undoes,
		Change:        e.Change,
		Unfinished:    e.Unfinished,
		Kind:          e.Kind,
		EncodedKey:    wire.KeyOf(e.Key),
		Independent:   e.Independent,
		BeforeHistory: e.BeforeHistory,
		Omitted:       e.Omitted,
		Uncounted:     e.Uncounted,
	}
	if !e.Time.IsZero() {
		out.Time = wire.FormatTime(e.Time)
	}
	return out
}
