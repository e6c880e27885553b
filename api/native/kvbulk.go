package native

import (
	"cmp"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// bulkEndpoints has the route that each operation of POST /bulk stands for.
var bulkEndpoints = map[string]api.Endpoint{
	"get":    {Method: http.MethodGet, Pattern: api.KeyPattern},
	"set":    {Method: http.MethodPut, Pattern: api.KeyPattern},
	"delete": {Method: http.MethodDelete, Pattern: api.KeyPattern},
	"add":    {Method: http.MethodPost, Pattern: "/add"},
	"txn":    {Method: http.MethodPost, Pattern: "/txn"},
}

// bulk handles POST /bulk.
func (h kvHandlers) bulk(r *api.Request) error {
	o := readConsistency(r)
	ops, err := readBulk(r)
	if err != nil {
		return err
	}
	if err := r.Ticket().AdmitOperations(len(ops)); err != nil {
		return err
	}
	out := beginResults(r)
	switch {
	case ops[0].Op.Op == "get":
		err = h.getEach(r, o, ops, out)
	case !r.Query.Empty(): // a host agent treats a request with consistency as a read
		err = apierror.BadRequest("parameters consistency and max_stale are only for gets")
	default:
		err = h.writeEach(r, ops, out)
	}
	if err != nil {
		return err
	}
	return out.end()
}

// readBulk returns at least one operation. They are all gets, or all writes.
func readBulk(r *api.Request) ([]wire.BulkOp, error) {
	// With the header, net/http and host agents repeat a request by themselves. The client would
	// then trust the refusal of a write that the first attempt has applied.
	if r.HTTP().Header["Idempotency-Key"] != nil {
		return nil, apierror.BadRequest("remove the Idempotency-Key header, and put idempotency_key into the body")
	}
	in, err := readOperations(r, new(kvproto.Bulk), bulkFromProtobuf)
	if err != nil {
		return nil, err
	}
	if len(in.Ops) == 0 {
		return nil, apierror.BadRequest("ops is missing or empty")
	}
	reads := in.Ops[0].Op.Op == "get"
	for i := range in.Ops {
		name := in.Ops[i].Op.Op
		if _, known := bulkEndpoints[name]; !known {
			return nil, apierror.BadRequest("ops[%d]: op must be get, set, delete, add or txn", i)
		}
		if (name == "txn") != (in.Ops[i].Txn != nil) {
			return nil, apierror.BadRequest("ops[%d]: set the field txn if op is txn, and remove it otherwise", i)
		}
		if reads != (name == "get") {
			return nil, apierror.BadRequest("ops[%d]: gets and writes cannot share a request: "+
				"send one for each, or use POST /txn", i)
		}
	}
	switch {
	case in.IdempotencyKey == nil:
		return in.Ops, nil
	case reads:
		return nil, apierror.BadRequest("idempotency_key is only for writes")
	}
	return in.Ops, r.SetIdempotencyKey(*in.IdempotencyKey)
}

// getEach reads the keys at one index, and pushes their results.
func (h kvHandlers) getEach(r *api.Request, o service.ReadOptions, ops []wire.BulkOp, out *bulkResults) error {
	reader, err := h.keys.OpenReader(r.Context(), r.Caller(), o)
	if err != nil {
		return err
	}
	defer reader.Close()
	var operation api.Operation
	for i := range ops {
		// A refused large value costs a read but sends little, so Push may miss a lost client.
		if r.Context().Err() != nil {
			return apierror.ErrClientGone
		}
		key, invalid := decodeGet(&ops[i])
		refused := r.BeginOperation(&operation, bulkEndpoints["get"], nil)
		var entry *record.KV
		err := cmp.Or(refused, invalid)
		if err == nil {
			entry, err = reader.Get(key)
		}
		outcome := r.EndOperation(&operation, key, err)
		if err := out.pushGet(outcome, key, entry); err != nil {
			return err
		}
	}
	return nil
}

// hasWriteFields reports whether an operation has a field that only the write of a key takes.
func hasWriteFields(in *wire.Op) bool {
	hasContent := in.Value != nil || in.Encoding != "" || in.Flags != 0 || in.TTL != 0 || in.Delta != nil
	return hasContent || in.CAS != nil || in.Session != ""
}

func decodeGet(in *wire.BulkOp) (key []byte, err error) {
	if hasWriteFields(&in.Op) || in.IdempotencyKey != nil {
		return nil, apierror.BadRequest("remove all fields from the get except op, key and key_encoding")
	}
	return decodeKey(in.EncodedKey)
}

// bulkWrite is a write from its decoding to its result.
type bulkWrite struct {
	kv.Write
	operation api.Operation
	outcome   api.Failure
}

func (w *bulkWrite) decode(in *wire.BulkOp) (err error) {
	switch {
	case in.Txn == nil:
		w.Op, err = decodeOp(&in.Op)
	case in.Key != nil || in.KeyEncoding != "" || hasWriteFields(&in.Op):
		err = apierror.BadRequest("remove all fields from the txn except op, txn and idempotency_key")
	default:
		w.Txn, err = decodeTxn(in.Txn)
	}
	return err
}

// writeEach applies the writes, and pushes their results.
func (h kvHandlers) writeEach(r *api.Request, ops []wire.BulkOp, out *bulkResults) error {
	all := make([]bulkWrite, len(ops))
	decoded := make([]*kv.Write, 0, len(ops))
	for i := range all {
		w, in := &all[i], &ops[i]
		refused := r.BeginOperation(&w.operation, bulkEndpoints[in.Op.Op], in.IdempotencyKey)
		w.Caller = &w.operation.Caller
		invalid := w.decode(in)
		w.Err = cmp.Or(refused, invalid)
		if invalid == nil {
			decoded = append(decoded, &w.Write)
		}
	}
	h.keys.WriteEach(r.Context(), r.Caller(), decoded)
	// The audit log gets every write before anything is sent, because sending can fail.
	for i := range all {
		w := &all[i]
		w.outcome = r.EndOperation(&w.operation, w.Op.GetKey(), w.Err)
	}
	if err := nodeFailure(all); err != nil {
		return err
	}
	for i := range all {
		w := &all[i]
		err := out.push(w.Caller, w.outcome, func(push func() error) error {
			if w.Op == nil {
				return pushTxnResult(r, ops[i].Txn, w.Txn, w.TxnResult, push)
			}
			appendWriteResponse(r, w.Op.Kind, w.Op.Key, w.Result)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// nodeFailure returns the error of the writes if all have the same one with the status 503 or 504.
// A host agent or a load balancer sees only the status of the request, and would otherwise stay
// with a node that cannot write.
func nodeFailure(all []bulkWrite) error {
	for i := range all {
		outcome := all[i].outcome
		if outcome.Status < http.StatusServiceUnavailable || outcome.Code != all[0].outcome.Code {
			return nil
		}
	}
	return all[0].Err
}
