package native

import (
	"errors"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/service/apierror"
)

// protobufRequest is a *kvproto.Bulk or a *kvproto.Txn.
type protobufRequest interface {
	proto.Message
	UnmarshalVT([]byte) error
}

// readOperations decodes a bulk request or a transaction. It converts protobuf to the types of the
// JSON, so that both encodings pass the same validation.
func readOperations[M protobufRequest, T any](r *api.Request, message M, convert func(M) *T) (*T, error) {
	if !r.HasProtobuf() {
		in := new(T)
		return in, readBody(r, txnLimits, in)
	}
	if err := r.Query.Done(); err != nil {
		return nil, err
	}
	check := func(body []byte) (int, error) {
		fields, err := checkProtobuf(body, message.ProtoReflect().Descriptor(), false)
		return fields, explainProtobuf(err)
	}
	if err := r.ReadProtobuf(txnLimits.Subject, txnLimits.Bytes, check); err != nil {
		return nil, err
	}
	if err := message.UnmarshalVT(r.Body); err != nil {
		return nil, explainProtobuf(err)
	}
	return convert(message), nil
}

// explainProtobuf turns an error of decoding into one for the client. It returns nil for nil.
func explainProtobuf(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*apierror.Error](err); ok {
		return e
	}
	return apierror.BadRequest("malformed protobuf: %v", err)
}

func bulkFromProtobuf(m *kvproto.Bulk) *wire.Bulk {
	bulk := &wire.Bulk{Ops: make([]wire.BulkOp, len(m.Ops)), IdempotencyKey: m.IdempotencyKey}
	for i, op := range m.Ops {
		bulk.Ops[i] = wire.BulkOp{Op: opFromProtobuf(op), IdempotencyKey: op.IdempotencyKey}
		if op.Txn != nil {
			bulk.Ops[i].Txn = txnFromProtobuf(op.Txn)
		}
	}
	return bulk
}

func txnFromProtobuf(m *kvproto.Txn) *wire.Txn {
	txn := &wire.Txn{Message: m.Message}
	for _, c := range m.Compare {
		txn.Compare = append(txn.Compare, compareFromProtobuf(c))
	}
	for _, op := range m.Then {
		txn.Then = append(txn.Then, opFromProtobuf(op))
	}
	for _, op := range m.Else {
		txn.Else = append(txn.Else, opFromProtobuf(op))
	}
	return txn
}

func opFromProtobuf(m *kvproto.Op) wire.Op {
	return wire.Op{
		Op:           m.Op,
		EncodedKey:   wire.EncodedKey{Key: m.Key},
		EncodedValue: wire.EncodedValue{Value: m.Value},
		CAS:          m.Cas,
		Flags:        m.Flags,
		TTL:          wire.Duration(m.TtlNanos),
		Session:      m.Session,
		Delta:        m.Delta,
	}
}

func compareFromProtobuf(m *kvproto.Compare) wire.Compare {
	c := wire.Compare{EncodedKey: wire.EncodedKey{Key: m.Key}, Target: m.Target, Op: m.Op}
	switch operand := m.Operand.(type) {
	case *kvproto.Compare_Value:
		c.Bytes = operand.Value
	case *kvproto.Compare_Index:
		c.Value = strconv.AppendUint(nil, operand.Index, 10)
	case *kvproto.Compare_Exists:
		c.Value = strconv.AppendBool(nil, operand.Exists)
	}
	return c
}
