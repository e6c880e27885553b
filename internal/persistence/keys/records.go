package keys

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// recordFormat is the first byte of every stored value; the protobuf message follows. A change that
// new fields cannot express needs the next number.
const recordFormat = 1

// errRecord: a stored value is not a record that this version can read.
var errRecord = errors.New("bad record")

// EncodeRecord returns m as a stored value. The result is the same on every node for the same
// message.
func EncodeRecord(m proto.Message) ([]byte, error) {
	o := proto.MarshalOptions{Deterministic: true}
	b := append(make([]byte, 0, 1+o.Size(m)), recordFormat)
	b, err := o.MarshalAppend(b, m)
	if err != nil {
		return nil, fmt.Errorf("encoding record: %w", err)
	}
	return b, nil
}

// DecodeRecord reads a stored value into m. m does not share memory with b.
func DecodeRecord(b []byte, m proto.Message) error {
	if len(b) == 0 {
		return fmt.Errorf("decoding record: %w: it is empty", errRecord)
	}
	if b[0] != recordFormat {
		return fmt.Errorf("decoding record: %w: format %d, this version knows %d", errRecord, b[0], recordFormat)
	}
	if err := proto.Unmarshal(b[1:], m); err != nil {
		return fmt.Errorf("decoding record: %w: %w", errRecord, err)
	}
	return nil
}

// DecodeAt is DecodeRecord with an error that names the stored key.
func DecodeAt(stored, value []byte, m proto.Message) error {
	if err := DecodeRecord(value, m); err != nil {
		return fmt.Errorf("record %q: %w", stored, err)
	}
	return nil
}

// Getter reads stored keys: a view or a transaction.
type Getter interface {
	Get(stored []byte) (value []byte, found bool, err error)
}

// Read decodes the record under a stored key into m; false if there is none. from is a view or the
// entry being applied.
func Read(from Getter, stored []byte, m proto.Message) (found bool, err error) {
	value, found, err := from.Get(stored)
	if err != nil {
		return false, fmt.Errorf("reading %q: %w", stored, err)
	}
	if !found {
		return false, nil
	}
	err = DecodeAt(stored, value, m)
	return err == nil, err
}

// EmptyRecord returns the value of keys that have no record, such as those of the index of
// deadlines.
func EmptyRecord() []byte { return []byte{recordFormat} }

func badWire(n int) error {
	return fmt.Errorf("decoding record: %w: %w", errRecord, protowire.ParseError(n))
}

// ReadAnnotation returns the annotation of a state; nil if it has none.
func ReadAnnotation(state Getter) (*record.Annotation, error) {
	annotation := new(record.Annotation)
	found, err := Read(state, AnnotationKey(), annotation)
	if err != nil || !found {
		return nil, err
	}
	return annotation, nil
}
