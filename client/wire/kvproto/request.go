package kvproto

import (
	"fmt"
	"strconv"

	"github.com/neogan74/konsul/client/wire"
)

// A request is decoded into the types of its JSON, so both encodings pass the same validation. Keys
// and values are never in base64.

// The numbers of the fields of Bulk, and of other fields that contain messages.
const (
	bulkOps    = 1
	bulkKey    = 2
	opTxn      = 9
	txnCompare = 1
	txnThen    = 2
	txnElse    = 3
)

// AppendBulkOp appends an operation to a Bulk. txn is an encoded Txn, for the op txn.
// idempotencyKey may be empty.
func AppendBulkOp(dst []byte, op *wire.Op, txn []byte, idempotencyKey string) []byte {
	return appendOp(dst, bulkOps, op, txn, idempotencyKey)
}

// AppendBulkKey appends the idempotency key of a Bulk, unless it is empty.
func AppendBulkKey(dst []byte, key string) []byte { return appendNonEmpty(dst, bulkKey, key) }

// AppendThen appends an operation to the branch then of a Txn.
func AppendThen(dst []byte, op *wire.Op) []byte { return appendOp(dst, txnThen, op, nil, "") }

// AppendElse appends an operation to the branch else of a Txn.
func AppendElse(dst []byte, op *wire.Op) []byte { return appendOp(dst, txnElse, op, nil, "") }

func appendOp(dst []byte, field byte, op *wire.Op, txn []byte, idempotencyKey string) []byte {
	head := make([]byte, 0, headSize)
	head = appendBytes(head, 1, op.Op)
	if len(op.Key) > 0 {
		head = appendBytes(head, 2, op.Key)
	}
	if op.CAS != nil {
		head = appendUint(head, 4, *op.CAS)
	}
	head = appendNonZero(head, 5, op.Flags)
	head = appendNonZero(head, 6, uint64(op.TTL))
	head = appendNonEmpty(head, 7, op.Session)
	if op.Delta != nil {
		head = appendUint(head, 8, uint64(*op.Delta))
	}
	head = appendNonEmpty(head, 10, idempotencyKey)
	var tail []byte // the large field is last, so that it is copied only once
	switch {
	case txn != nil:
		tail = txn
		head = appendLength(head, opTxn, len(tail))
	case op.Value != nil:
		tail = op.Value
		head = appendLength(head, 3, len(tail))
	}
	dst = appendLength(dst, field, len(head)+len(tail))
	dst = append(dst, head...)
	return append(dst, tail...)
}

// AppendCompare appends a condition to a Txn. operand is a []byte, a uint64 or a bool.
func AppendCompare(dst []byte, key, target, op string, operand any) []byte {
	b := make([]byte, 0, headSize)
	b = appendBytes(b, 1, key)
	b = appendBytes(b, 2, target)
	b = appendBytes(b, 3, op)
	switch operand := operand.(type) {
	case []byte:
		b = appendBytes(b, 4, operand)
	case uint64:
		b = appendUint(b, 5, operand)
	case bool:
		b = appendBool(b, 6, operand)
	}
	return appendBytes(dst, txnCompare, b)
}

// CountBulk returns the number of fields in a Bulk at all depths, which bounds what DecodeBulk
// allocates. It leaves errors to DecodeBulk.
func CountBulk(b []byte) int {
	n, _ := count(b, bulkShape)
	return n
}

// CountTxn is CountBulk for a Txn.
func CountTxn(b []byte) int {
	n, _ := count(b, txnShape)
	return n
}

// shape has the shapes of the messages inside a message, by the numbers of their fields.
type shape []shape

var (
	txnShape  = shape{txnCompare: {}, txnThen: {}, txnElse: {}}
	bulkShape = shape{bulkOps: {opTxn: txnShape}}
)

// count stops at the first error, so a hostile body cannot make it format millions of errors.
func count(b []byte, s shape) (n int, err error) {
	r := reader{rest: b}
	for r.next() {
		n++
		if r.field < uint64(len(s)) && s[r.field] != nil {
			inner, err := count(r.bytes(), s[r.field])
			n += inner
			r.fail(err)
		}
	}
	return n, r.err
}

// TooManyError means that a repeated field exceeds the limit.
type TooManyError struct{ Field string }

// Error implements error.
func (e *TooManyError) Error() string { return e.Field + " has too many elements" }

// DecodeBulk decodes a Bulk in which each repeated field has at most limit elements. It refuses
// unknown fields and singular fields that occur twice, because either could hide a condition.
func DecodeBulk(b []byte, limit int, bulk *wire.Bulk) error {
	decode := func(b []byte, op *wire.BulkOp) error { return decodeBulkOp(b, limit, op) }
	n, _ := count(b, nil)
	bulk.Ops = make([]wire.BulkOp, 0, min(n, limit))
	r := reader{rest: b}
	for r.next() {
		switch r.field {
		case bulkOps:
			bulk.Ops = appendDecoded(&r, "ops", bulk.Ops, limit, decode)
		case bulkKey:
			r.once(r.field)
			bulk.IdempotencyKey = new(r.string())
		default:
			r.refuse("is unknown")
		}
	}
	return r.err
}

// DecodeTxn is DecodeBulk for a Txn.
func DecodeTxn(b []byte, limit int, txn *wire.Txn) error {
	r := reader{rest: b}
	for r.next() {
		switch r.field {
		case txnCompare:
			txn.Compare = appendDecoded(&r, "compare", txn.Compare, limit, decodeCompare)
		case txnThen:
			txn.Then = appendDecoded(&r, "then", txn.Then, limit, decodeOp)
		case txnElse:
			txn.Else = appendDecoded(&r, "else", txn.Else, limit, decodeOp)
		case 4:
			r.once(r.field)
			txn.Message = r.string()
		default:
			r.refuse("is unknown")
		}
	}
	return r.err
}

// appendDecoded decodes the current field as the next element of a list.
func appendDecoded[T any](r *reader, name string, list []T, limit int, decode func([]byte, *T) error) []T {
	i := len(list)
	if i == limit {
		r.fail(&TooManyError{name})
		return list
	}
	var element T
	list = append(list, element)
	if err := decode(r.bytes(), &list[i]); err != nil {
		r.fail(fmt.Errorf("%s[%d]: %w", name, i, err))
	}
	return list
}

func decodeBulkOp(b []byte, limit int, op *wire.BulkOp) error {
	r := reader{rest: b}
	for r.next() {
		r.once(r.field)
		switch r.field {
		case opTxn:
			op.Txn = new(wire.Txn)
			r.fail(DecodeTxn(r.bytes(), limit, op.Txn))
		case 10:
			op.IdempotencyKey = new(r.string())
		default:
			decodeOpField(&r, &op.Op)
		}
	}
	return r.err
}

func decodeOp(b []byte, op *wire.Op) error {
	r := reader{rest: b}
	for r.next() {
		r.once(r.field)
		decodeOpField(&r, op)
	}
	return r.err
}

func decodeOpField(r *reader, op *wire.Op) {
	switch r.field {
	case 1:
		op.Op = r.string()
	case 2:
		op.Key = r.bytes()
	case 3:
		op.Value = r.bytes()
	case 4:
		op.CAS = new(r.uint())
	case 5:
		op.Flags = r.uint()
	case 6:
		op.TTL = wire.Duration(r.uint())
		if op.TTL < 0 {
			r.refuse("is a negative TTL")
		}
	case 7:
		op.Session = r.string()
	case 8:
		op.Delta = new(int64(r.uint()))
	default:
		r.refuse("is unknown")
	}
}

func decodeCompare(b []byte, c *wire.Compare) error {
	const operand = 0 // stands for all fields of the oneof
	r := reader{rest: b}
	for r.next() {
		r.once(r.field)
		switch r.field {
		case 1:
			c.Key = r.bytes()
		case 2:
			c.Target = r.string()
		case 3:
			c.Op = r.string()
		case 4:
			r.once(operand)
			c.Bytes = r.bytes()
		case 5:
			r.once(operand)
			c.Value = strconv.AppendUint(nil, r.uint(), 10)
		case 6:
			r.once(operand)
			c.Value = strconv.AppendBool(nil, r.uint() != 0)
		default:
			r.refuse("is unknown")
		}
	}
	return r.err
}
