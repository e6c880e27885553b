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
	// get has the last result of a get in protobuf. Reusing it saves five allocations.
	get *kvproto.BulkResults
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
		return endProtobuf(out.r, &kvproto.BulkResults{Complete: true})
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
	if out.get == nil {
		body := &kvproto.BulkResult_Entry{Entry: new(kvproto.Entry)}
		out.get = &kvproto.BulkResults{Results: []*kvproto.BulkResult{{Body: body}}}
	}
	result := out.get.Results[0]
	headOf(r.Caller(), outcome).copyTo(result)
	setEntry(result.GetEntry(), r, key, rec)
	result.GetEntry().Value = rec.Value // at most wire.MaxBulkValue, so it needs no pieces
	return pushProtobuf(r, out.get)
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
		return out.pushAsProtobuf(headOf(c, outcome), body)
	}
	return out.pushAsJSON(headOf(c, outcome), body)
}

func (out *bulkResults) pushAsJSON(head resultHead, body bodyFunc) error {
	r := out.r
	r.Out = append(r.Out, jsonwire.Comma(out.count)...)
	out.count++
	r.Out = jsonwire.Open(r.Out, &head)
	r.Out = append(r.Out, `,"body":`...)
	if err := body(r.Push); err != nil {
		return err
	}
	r.Out = append(r.Out, '}')
	return r.Push()
}

// pushAsProtobuf collects the body, because its length precedes it. The body has no stored values.
func (out *bulkResults) pushAsProtobuf(head resultHead, body bodyFunc) error {
	r := out.r
	unsent := r.Out
	r.Out = out.body[:0]
	if err := body(func() error { return nil }); err != nil {
		return err
	}
	out.body = r.Out
	r.Out = unsent
	var result kvproto.BulkResult
	head.copyTo(&result)
	space := beginElement(r, result.SizeVT(), resultJSONField, len(out.body))
	if _, err := result.MarshalToSizedBufferVT(space); err != nil {
		return err
	}
	return pushContent(r, out.body)
}

// resultHead has the fields that precede the body of a result.
type resultHead struct {
	Status     int    `json:"status"`
	Index      uint64 `json:"index,omitzero"`
	RetryAfter int    `json:"retry_after,omitzero"`
}

func headOf(c *service.Caller, outcome api.Failure) resultHead {
	head := resultHead{Status: outcome.Status}
	if position, ok := c.Position(); ok {
		head.Index = position.Index
	}
	if outcome.Error != nil {
		head.RetryAfter = outcome.RetryAfter
	}
	return head
}

func (h resultHead) copyTo(result *kvproto.BulkResult) {
	result.Status = uint32(h.Status)
	result.Index = h.Index
	result.RetryAfter = uint32(h.RetryAfter)
}
