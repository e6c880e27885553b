package native

import (
	"errors"
	"fmt"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/apierror"
)

var errIncompleteField = errors.New("a field is incomplete, or has an invalid number")

// checkProtobuf returns the number of fields in a request at all depths. It stops soon after
// api.MaxProtobufFields. Generated code has no such limit, although an empty operation has two
// bytes and decodes into more than a hundred.
//
// It also refuses what generated code accepts: invalid UTF-8, and fields that are unknown or
// replace an earlier one, because either could hide a condition.
func checkProtobuf(b []byte, message protoreflect.MessageDescriptor, inTxn bool) (fields int, err error) {
	inTxn = inTxn || message.Name() == "Txn"
	var seen [16]int // how often each field has occurred; the messages have fewer than 16
	for len(b) > 0 && fields <= api.MaxProtobufFields {
		field, content, rest, err := cutField(b, message)
		if err != nil {
			return 0, err
		}
		b = rest
		fields++
		slot := slotOf(field)
		earlier := seen[slot]
		seen[slot]++
		switch {
		case inTxn && (field.Name() == "txn" || field.Name() == "idempotency_key"): // this bounds the depth
			return 0, fmt.Errorf("field %d is unknown in a transaction", field.Number())
		case earlier > 0 && !field.IsList():
			return 0, fmt.Errorf("field %d replaces an earlier field", field.Number())
		case earlier == txnLimits.Elements:
			return 0, apierror.TooLarge("number of elements in "+strconv.Quote(field.TextName()), txnLimits.Elements)
		case field.Kind() == protoreflect.StringKind && !utf8.Valid(content):
			return 0, fmt.Errorf("field %d must be UTF-8", field.Number())
		case field.Message() != nil:
			inner, err := checkProtobuf(content, field.Message(), inTxn)
			if err != nil {
				return 0, fmt.Errorf("%s[%d]: %w", field.Name(), earlier, err)
			}
			fields += inner
		}
	}
	return fields, nil
}

// slotOf returns the index of a field in its message. All fields of a oneof have the same slot.
func slotOf(field protoreflect.FieldDescriptor) int {
	if oneof := field.ContainingOneof(); oneof != nil {
		return oneof.Fields().Get(0).Index()
	}
	return field.Index()
}

// cutField splits off the first field of a message. content is nil for a number.
func cutField(
	b []byte, message protoreflect.MessageDescriptor,
) (field protoreflect.FieldDescriptor, content, rest []byte, err error) {
	number, wireType, n := protowire.ConsumeTag(b)
	if n < 0 {
		return nil, nil, nil, errIncompleteField
	}
	b = b[n:]
	field = message.Fields().ByNumber(number)
	if field == nil {
		return nil, nil, nil, fmt.Errorf("field %d is unknown", number)
	}
	switch field.Kind() {
	case protoreflect.MessageKind, protoreflect.StringKind, protoreflect.BytesKind:
		if wireType != protowire.BytesType {
			return nil, nil, nil, fmt.Errorf("field %d must be length-delimited", number)
		}
		content, n = protowire.ConsumeBytes(b)
	default:
		if wireType != protowire.VarintType {
			return nil, nil, nil, fmt.Errorf("field %d must be a varint", number)
		}
		var value uint64
		value, n = protowire.ConsumeVarint(b)
		if field.Name() == "ttl_nanos" && int64(value) < 0 { // as in JSON, the whole request is malformed
			return nil, nil, nil, fmt.Errorf("field %d is a negative TTL", number)
		}
	}
	if n < 0 {
		return nil, nil, nil, errIncompleteField
	}
	return field, content, b[n:], nil
}
