package native

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/go-json-experiment/json"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/jsonbody"
	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

var (
	opKinds = map[string]service.OpKind{
		"set": service.OpSet, "get": service.OpGet, "delete": service.OpDelete, "delete_prefix": service.OpDeletePrefix,
		"acquire": service.OpAcquire, "release": service.OpRelease,
	}
	compareTargets = map[string]service.CompareTarget{
		"value": service.CompareValue, "modify_index": service.CompareModifyIndex,
		"create_index": service.CompareCreateIndex, "exists": service.CompareExists,
	}
	compareOperators = map[string]service.CompareOperator{
		"=": service.Equal, "!=": service.NotEqual, "<": service.Less, ">": service.Greater,
	}
)

// txnLimits bounds the body of a transaction or a batch.
var txnLimits = jsonbody.Limits{Subject: "request", Bytes: 8 << 20, Elements: keys.MaxOps}

// txn handles POST /txn.
func (h kv) txn(r *api.Request) (err error) {
	var in wire.Txn
	if err := readBody(r, txnLimits, &in); err != nil {
		return err
	}
	txn := new(service.Txn)
	txn.Compare, err = decodeEach("compare", in.Compare, decodeCompare)
	if err != nil {
		return err
	}
	txn.Then, err = decodeEach("then", in.Then, decodeOp)
	if err != nil {
		return err
	}
	txn.Else, err = decodeEach("else", in.Else, decodeOp)
	if err != nil {
		return err
	}
	res, err := h.keys.Txn(r.Context(), r.Caller(), txn)
	if err != nil {
		return err
	}
	ran := in.Then
	if !res.Succeeded {
		ran = in.Else
	}
	r.Out = jsonwire.AppendBoolField(r.Out, `{"succeeded":`, res.Succeeded)
	r.Out = append(jsonwire.AppendUintField(r.Out, `,"index":`, res.Index), `,"results":[`...)
	for i, op := range service.Branch(txn, res) {
		r.Out = jsonwire.AppendStringField(append(r.Out, jsonwire.Comma(i)...), `{"op":`, ran[i].Op)
		if err := pushOpResult(r, op, res.Results[i]); err != nil {
			return err
		}
	}
	r.Out = append(r.Out, `]}`...)
	return r.End()
}

// pushOpResult appends the key of an operation and the fields that its own endpoint returns, and
// ends the object.
func pushOpResult(r *api.Request, op *service.Op, res *service.OpResult) error {
	r.Out = kvjson.AppendKey(append(r.Out, ','), op.Key)
	switch op.Kind {
	case service.OpGet:
		r.Out = jsonwire.AppendBoolField(r.Out, `,"found":`, res.GetFound())
		if res.GetFound() {
			if err := kvjson.Fields(r, res); err != nil {
				return err
			}
		}
	case service.OpDelete:
		r.Out = jsonwire.AppendBoolField(r.Out, `,"deleted":`, res.GetFound())
	case service.OpDeletePrefix:
		r.Out = jsonwire.AppendUintField(r.Out, `,"deleted":`, res.GetDeleted())
	default:
		r.Out = kvjson.AppendWritten(r.Out, r.Caller(), res)
	}
	r.Out = append(r.Out, '}')
	return r.Push()
}

// decodeEach decodes the elements of a field. An error names the element.
func decodeEach[In, Out any](field string, all []In, decode func(*In) (Out, error)) ([]Out, error) {
	out := make([]Out, len(all))
	for i := range all {
		var err error
		out[i], err = decode(&all[i])
		if err != nil {
			if e, ok := errors.AsType[*service.Error](err); ok {
				e.Text = fmt.Sprintf("%s[%d]: %s", field, i, e.Text)
			}
			return nil, err
		}
	}
	return out, nil
}

func decodeOp(in *wire.Op) (op *service.Op, err error) {
	kind, ok := opKinds[in.Op]
	if !ok {
		return nil, service.BadRequest("op must be set, get, delete, delete_prefix, acquire or release")
	}
	op = &service.Op{Kind: kind, Flags: in.Flags, Cas: in.CAS, Ttl: int64(in.TTL), Session: in.Session}
	op.Key, err = decodeKey(in.EncodedKey)
	if err != nil {
		return nil, err
	}
	op.HasValue = kind == service.OpRelease && in.Value != nil
	switch {
	case kind == service.OpSet, kind == service.OpAcquire, op.HasValue:
		op.Value, err = decodeValue(in.EncodedValue)
	case in.Value != nil:
		err = service.BadRequest("value is only for set, acquire and release")
	}
	return op, err
}

func decodeCompare(in *wire.Compare) (c *service.Compare, err error) {
	target, ok := compareTargets[in.Target]
	if !ok {
		return nil, service.BadRequest("target must be value, modify_index, create_index or exists")
	}
	operator, ok := compareOperators[in.Op]
	if !ok {
		return nil, service.BadRequest("op must be =, !=, < or >")
	}
	c = &service.Compare{Target: target, Operator: operator}
	c.Key, err = decodeKey(in.EncodedKey)
	if err != nil {
		return nil, err
	}
	// A number and a boolean may also be given as a string.
	var text wire.Text
	isString := json.Unmarshal(in.Value, &text) == nil
	if !isString {
		text = wire.Text(in.Value)
	}
	switch target {
	case service.CompareValue:
		if !isString {
			return nil, service.BadRequest("value must be a string")
		}
		c.Value, err = decodeValue(wire.EncodedValue{Value: text, Encoding: in.Encoding})
	case service.CompareExists:
		c.Exists = string(text) == "true"
		if !c.Exists && string(text) != "false" {
			return nil, service.BadRequest("value must be true or false")
		}
	default:
		c.Number, err = strconv.ParseUint(string(text), 10, 64)
		if err != nil {
			return nil, service.BadRequest("value must be a whole number")
		}
	}
	return c, err
}
