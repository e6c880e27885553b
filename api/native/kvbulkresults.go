package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

// bulkResults streams the response to POST /bulk, in JSON or protobuf.
type bulkResults struct {
	r        *api.Request
	protobuf bool
	count    int    // of the results in JSON
	body     []byte // the JSON inside the last result in protobuf
}

// bodyFunc appends the JSON of a result to the response. It calls push between its parts.
type bodyFunc func(push func() error) error

func beginResults(r *api.Request) *bulkResults {
	out := &bulkResults{r: r, protobuf: r.Negotiate()}
	if !out.protobuf {
		r.Out = append(r.Out, `{"results":[`...)
	}
	return out
}

func (out *bulkResults) end() error {
	if out.protobuf {
		return endProtobuf(out.r)
	}
	out.r.Out = append(out.r.Out, `]}`...)
	return out.r.End()
}

// pushGet appends the result of a get.
func (out *bulkResults) pushGet(outcome api.Failure, key []byte, rec *record.KV) error {
	r := out.r
	if !out.protobuf || outcome.Error != nil {
		return out.push(r.Caller(), outcome, func(push func() error) error { return kvjson.Entry(r, key, rec, push) })
	}
	entry := protobufEntry(r, key, rec)
	r.Out = kvproto.BeginEntryResult(r.Out, outcomeOf(r.Caller(), outcome), &entry)
	return pushContent(r, entry.Value)
}

// push appends a result whose body is JSON. It calls body only if the operation has succeeded.
func (out *bulkResults) push(c *service.Caller, outcome api.Failure, body bodyFunc) error {
	if outcome.Error != nil {
		body = func(func() error) error {
			appendError(out.r, outcome)
			return nil
		}
	}
	if out.protobuf {
		return out.pushAsProtobuf(outcomeOf(c, outcome), body)
	}
	return out.pushAsJSON(outcomeOf(c, outcome), body)
}

func (out *bulkResults) pushAsJSON(outcome kvproto.Outcome, body bodyFunc) error {
	r := out.r
	r.Out = append(r.Out, jsonwire.Comma(out.count)...)
	out.count++
	r.Out = jsonwire.AppendUintField(r.Out, `{"status":`, uint64(outcome.Status))
	if outcome.Index > 0 {
		r.Out = jsonwire.AppendUintField(r.Out, `,"index":`, outcome.Index)
	}
	if outcome.RetryAfter > 0 {
		r.Out = jsonwire.AppendUintField(r.Out, `,"retry_after":`, uint64(outcome.RetryAfter))
	}
	r.Out = append(r.Out, `,"body":`...)
	if err := body(r.Push); err != nil {
		return err
	}
	r.Out = append(r.Out, '}')
	return r.Push()
}

// pushAsProtobuf collects the body, because its length precedes it. The body has no stored values.
func (out *bulkResults) pushAsProtobuf(outcome kvproto.Outcome, body bodyFunc) error {
	r := out.r
	unsent := r.Out
	r.Out = out.body[:0]
	if err := body(func() error { return nil }); err != nil {
		return err
	}
	out.body = r.Out
	r.Out = kvproto.BeginJSONResult(unsent, outcome, len(out.body))
	return pushContent(r, out.body)
}

// outcomeOf returns the fields that precede the body of a result, in both encodings.
func outcomeOf(c *service.Caller, outcome api.Failure) kvproto.Outcome {
	o := kvproto.Outcome{Status: outcome.Status}
	if position, ok := c.Position(); ok {
		o.Index = position.Index
	}
	if outcome.Error != nil {
		o.RetryAfter = outcome.RetryAfter
	}
	return o
}
