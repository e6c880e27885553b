package native

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

var (
	opKinds = map[string]kv.OpKind{
		"set": kv.OpSet, "get": kv.OpGet, "delete": kv.OpDelete, "delete_prefix": kv.OpDeletePrefix,
		"acquire": kv.OpAcquire, "release": kv.OpRelease, "add": kv.OpAdd,
	}
	compareTargets = map[string]kv.CompareTarget{
		"value": kv.CompareValue, "modify_index": kv.CompareModifyIndex,
		"create_index": kv.CompareCreateIndex, "exists": kv.CompareExists,
		"session": kv.CompareSession, "lock_index": kv.CompareLockIndex,
	}
	compareOperators = map[string]kv.CompareOperator{
		"=": kv.Equal, "!=": kv.NotEqual, "<": kv.Less, ">": kv.Greater,
	}
)

// txnLimits bounds the body of a transaction or a batch.
var txnLimits = jsonbody.Limits{Subject: "request", Bytes: wire.MaxTxnBytes, Elements: keys.MaxOps}

// txn handles POST /txn.
func (h kvHandlers) txn(r *api.Request) error {
	in, err := readOperations(r, new(kvproto.Txn), txnFromProtobuf)
	if err != nil {
		return err
	}
	txn, err := decodeTxn(in)
	if err != nil {
		return err
	}
	res, err := h.keys.Txn(r.Context(), r.Caller(), txn)
	if err != nil {
		return err
	}
	if err := pushTxnResult(r, in, txn, res, r.Push); err != nil {
		return err
	}
	return r.End()
}

func decodeTxn(in *wire.Txn) (txn *kv.Txn, err error) {
	txn = &kv.Txn{Message: wire.FirstLine(in.Message)}
	txn.Compare, err = decodeEach("compare", in.Compare, decodeCompare)
	if err != nil {
		return nil, err
	}
	txn.Then, err = decodeEach("then", in.Then, decodeOp)
	if err != nil {
		return nil, err
	}
	txn.Else, err = decodeEach("else", in.Else, decodeOp)
	return txn, err
}

// txnHead has the fields of the response to a transaction that precede its results.
type txnHead struct {
	Succeeded     bool    `json:"succeeded"`
	FailedCompare *uint32 `json:"failed_compare,omitzero"`
	Index         uint64  `json:"index"`
}

// getHead has the fields of the result of a get that precede its record.
type getHead struct {
	Op string `json:"op"`
	wire.EncodedKey
	Found bool `json:"found"`
}

// pushTxnResult appends the response to txn, which was decoded from in. It calls push after each
// operation.
func pushTxnResult(r *api.Request, in *wire.Txn, txn *kv.Txn, res *kv.TxnResult, push func() error) error {
	head := txnHead{Succeeded: res.Succeeded, Index: res.Index}
	ran := in.Then
	if !res.Succeeded {
		head.FailedCompare = &res.FailedCompare
		ran = in.Else
	}
	r.Out = jsonwire.Open(r.Out, &head)
	r.Out = append(r.Out, `,"results":[`...)
	for i, op := range txn.Branch(res) {
		r.Out = append(r.Out, jsonwire.Comma(i)...)
		if err := pushOpResult(r, ran[i].Op, op, res.Results[i], push); err != nil {
			return err
		}
	}
	r.Out = append(r.Out, `]}`...)
	return nil
}

// pushOpResult appends the name and the key of an operation, and the fields that its own endpoint
// returns.
func pushOpResult(r *api.Request, name string, op *kv.Op, res *kv.OpResult, push func() error) error {
	if op.Kind != kv.OpGet {
		r.Out = append(jsonwire.AppendStringField(r.Out, `{"op":`, name), ',')
		r.Out = kvjson.AppendWritten(r.Out, op.Kind, op.Key, res)
		return push()
	}
	r.Out = jsonwire.Open(r.Out, &getHead{name, wire.KeyOf(op.Key), res.GetFound()})
	if res.GetFound() {
		if err := kvjson.Fields(r, res); err != nil {
			return err
		}
	}
	r.Out = append(r.Out, '}')
	return push()
}

// decodeEach decodes the elements of a field. An error names the element.
func decodeEach[In, Out any](field string, all []In, decode func(*In) (Out, error)) ([]Out, error) {
	out := make([]Out, len(all))
	for i := range all {
		var err error
		out[i], err = decode(&all[i])
		if err != nil {
			if e, ok := errors.AsType[*apierror.Error](err); ok {
				e.Text = fmt.Sprintf("%s[%d]: %s", field, i, e.Text)
			}
			return nil, err
		}
	}
	return out, nil
}

func decodeOp(in *wire.Op) (op *kv.Op, err error) {
	kind, ok := opKinds[in.Op]
	if !ok {
		return nil, apierror.BadRequest("op must be set, get, add, delete, delete_prefix, acquire or release")
	}
	op = &kv.Op{Kind: kind, Flags: in.Flags, Cas: in.CAS, Ttl: int64(in.TTL), Session: in.Session}
	op.Key, err = decodeKey(in.EncodedKey)
	if err != nil {
		return nil, err
	}
	switch {
	case in.Delta != nil:
		op.Delta = *in.Delta
	case kind == kv.OpAdd:
		return nil, apierror.BadRequest("delta is missing: it is the integer to add")
	}
	op.HasValue = kind == kv.OpRelease && in.Value != nil
	switch {
	case kind == kv.OpSet, kind == kv.OpAcquire, op.HasValue:
		op.Value, err = decodeValue(in.EncodedValue)
	case in.Value != nil:
		err = apierror.BadRequest("value is only for set, acquire and release")
	}
	return op, err
}

func decodeCompare(in *wire.Compare) (c *kv.Compare, err error) {
	target, ok := compareTargets[in.Target]
	if !ok {
		return nil, apierror.BadRequest(
			"target must be value, modify_index, create_index, exists, session or lock_index")
	}
	operator, ok := compareOperators[in.Op]
	if !ok {
		return nil, apierror.BadRequest("op must be =, !=, < or >")
	}
	c = &kv.Compare{Target: target, Operator: operator}
	c.Key, err = decodeKey(in.EncodedKey)
	if err != nil {
		return nil, err
	}
	// A number and a boolean may also be given as a string.
	text, isString := operandOf(in)
	switch target {
	case kv.CompareValue, kv.CompareSession:
		if !isString {
			return nil, apierror.BadRequest("value must be a string")
		}
		c.Value, err = decodeValue(wire.EncodedValue{Value: text, Encoding: in.Encoding})
	case kv.CompareExists:
		c.Exists = string(text) == "true"
		if !c.Exists && string(text) != "false" {
			return nil, apierror.BadRequest("value must be true or false")
		}
	default:
		c.Number, err = strconv.ParseUint(string(text), 10, 64)
		if err != nil {
			return nil, apierror.BadRequest("value must be a whole number")
		}
	}
	return c, err
}

// operandOf returns the value of a condition: the content of a string, or any other JSON as it is.
func operandOf(in *wire.Compare) (text wire.Text, isString bool) {
	if in.Bytes != nil {
		return in.Bytes, true
	}
	if in.Value.Kind() != '"' {
		return wire.Text(in.Value), false
	}
	text, _ = jsontext.AppendUnquote([]byte{}, in.Value) // the decoder has validated it
	return text, true
}
