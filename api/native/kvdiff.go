package native

import (
	"cmp"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

var applyLimits = jsonbody.Limits{Subject: "request", Bytes: wire.MaxApplyBytes, Elements: wire.MaxApplyKeys}

// diff handles GET /diff.
func (h kvHandlers) diff(r *api.Request) error {
	read := readConsistency(r)
	o := kv.DiffOptions{
		Prefix: []byte(r.Query.Text("prefix")),
		After:  fromCursor(r.Query.Text("after")),
		From:   r.Query.Point("from"),
		To:     r.Query.Point("to"),
		Limit:  readLimit(r, 1000, 10_000),
	}
	values := r.Query.Flag("values")
	if err := r.Query.Done(); err != nil {
		return err
	}
	out := beginDifferences(r, values, values)
	page, err := h.keys.Diff(r.Context(), r.Caller(), read, o, out.push)
	if err != nil {
		return err
	}
	return endDifferences(r, struct {
		From uint64  `json:"from"`
		To   uint64  `json:"to"`
		Next *string `json:"next"`
	}{page.From, page.To, cursorOrNil(page.Next)})
}

// apply handles POST /apply.
func (h kvHandlers) apply(r *api.Request) error {
	o, err := readApply(r)
	if err != nil {
		return err
	}
	out := beginDifferences(r, true, false) // the client has the new values
	result, err := h.keys.Apply(r.Context(), r.Caller(), o, out.push)
	return respondApplied(r, o.DryRun, result, err)
}

// respondApplied ends the response to an apply or a copy.
func respondApplied(r *api.Request, dryRun bool, result wire.Applied, err error) error {
	switch {
	case err != nil:
		return err
	case !dryRun && result.WroteNothing():
		return jsonbody.SendWithheld(r, result)
	}
	return endDifferences(r, result)
}

// beginDifferences begins a response with the array of differences.
func beginDifferences(r *api.Request, before, after bool) *differenceWriter {
	r.Out = append(r.Out, `{"differences":[`...)
	return &differenceWriter{r: r, before: before, after: after}
}

// endDifferences closes the array that begins a response, and adds the fields of result.
func endDifferences(r *api.Request, result any) error {
	r.Out = jsonwire.Close(append(r.Out, ']'), result)
	return r.End()
}

func readApplyMode(r *api.Request) kv.ApplyMode {
	return kv.ApplyMode{
		From:    r.Query.Point("from"),
		Prune:   r.Query.Flag("prune"),
		Partial: r.Query.Flag("partial"),
		DryRun:  r.Query.Flag("dry_run"),
	}
}

func readApply(r *api.Request) (kv.ApplyOptions, error) {
	o := kv.ApplyOptions{
		Prefix:    []byte(r.Query.Text("prefix")),
		ApplyMode: readApplyMode(r),
		After:     []byte(r.Query.Text("keys_after")),
		Until:     []byte(r.Query.Text("keys_until")),
		More:      r.Query.Flag("more"),
		Items:     map[string][]byte{},
		TTLs:      map[string]time.Duration{},
	}
	o.Change, _ = r.Query.Number("change")
	var in wire.ApplyItems[batchItem]
	if err := readBody(r, applyLimits, &in); err != nil {
		return o, err
	}
	if in.Flags != nil {
		o.Flags = map[string]uint64{}
	}
	for name, item := range in.Items {
		key, errKey := decodeKey(wire.EncodedKey{Key: wire.Text(name), KeyEncoding: in.KeysEncoding})
		value, errValue := decodeValue(wire.EncodedValue(item))
		if err := cmp.Or(errKey, errValue); err != nil {
			return o, err
		}
		o.Items[string(key)] = value
		if flags, ok := in.Flags[name]; ok {
			o.Flags[string(key)] = flags
		}
		if ttl, ok := in.TTLs[name]; ok {
			o.TTLs[string(key)] = time.Duration(ttl)
		}
	}
	if len(o.Items) < len(in.Items) {
		return o, apierror.BadRequest("items has two encodings of the same key")
	}
	if len(o.Flags) < len(in.Flags) || len(o.TTLs) < len(in.TTLs) {
		return o, apierror.BadRequest("flags or ttls has a key that items lacks")
	}
	return o, nil
}

// differenceHead has the fields of a difference that precede its entries.
type differenceHead struct {
	wire.EncodedKey
	Kind  string `json:"kind"`
	Index uint64 `json:"index,omitzero"`
	kvjson.Change
}

// differenceWriter streams the elements of an array of differences.
type differenceWriter struct {
	r             *api.Request
	before, after bool // which entries are sent
	count         int
}

func (w *differenceWriter) push(d kv.Difference) error {
	r := w.r
	r.Out = append(r.Out, jsonwire.Comma(w.count)...)
	w.count++
	head := differenceHead{EncodedKey: wire.KeyOf(d.Key), Kind: d.Kind(), Index: d.Last.Index}
	if d.Last.Index > 0 {
		head.Change = kvjson.ChangeOf(d.Last.Time, d.Last.Author)
	}
	r.Out = jsonwire.Open(r.Out, &head)
	if w.before && d.Before != nil {
		r.Out = append(r.Out, `,"before":`...)
		if err := kvjson.Entry(r, d.Key, d.Before, r.Push); err != nil {
			return err
		}
	}
	if w.after && d.After != nil {
		r.Out = append(r.Out, `,"after":`...)
		if err := kvjson.Entry(r, d.Key, d.After, r.Push); err != nil {
			return err
		}
	}
	r.Out = append(r.Out, '}')
	return r.Push()
}
