package keys

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// MaxHead is the largest record of a user's key without its value, in bytes.
const MaxHead = 8 << 10

// KVBounds reads the deadline and the session of a stored record.KV, which have stored keys of
// their own. That is cheaper than decoding the record.
func KVBounds(b []byte) (deadline int64, session string, err error) {
	f, err := ReadKV(b)
	return f.Deadline, string(f.Session), err
}

// KVFields is a record.KV whose value was not copied.
type KVFields struct {
	CreateIndex, ModifyIndex, LockIndex uint64
	Flags, LockCount                    uint64
	Deadline, Time                      int64
	Counter                             bool
	// Value, Session and Author share memory with the stored value.
	Value, Session, Author []byte
	// unknown means that the record has fields that KVFields lacks.
	unknown bool
	// Headless means that the value is not where EncodeRecord puts it, or the rest is larger than
	// MaxHead. The state machine could not read the record without its value (DecodeHead).
	Headless bool
}

// ReadKV reads a stored record.KV. It accepts the same input as DecodeRecord, without allocating.
func ReadKV(b []byte) (f KVFields, err error) {
	if len(b) == 0 || b[0] != recordFormat {
		return f, DecodeRecord(b, new(record.KV))
	}
	whole, head := len(b), len(b) // head is the length without the value
	for b = b[1:]; len(b) > 0; {
		at := whole - len(b)
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 || num > protowire.MaxValidNumber {
			return KVFields{}, badWire(min(n, -1))
		}
		tag := n
		b = b[n:]
		switch typ {
		case protowire.VarintType:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			f.setNumber(num, v)
		case protowire.BytesType:
			var v []byte
			v, n = protowire.ConsumeBytes(b)
			switch num {
			case kvValueField:
				f.Value = slices.Clip(v)
				// EncodeRecord puts the value first, with the shortest tag and length.
				canonical := at == 1 && tag == 1 && n == protowire.SizeBytes(len(v))
				f.Headless = f.Headless || !canonical
				head -= tag + n
			case kvSessionField:
				f.Session = v
			case kvAuthorField:
				f.Author = v
			default:
				f.unknown = true
			}
			isText := num == kvSessionField || num == kvAuthorField
			if isText && !utf8.Valid(v) {
				return KVFields{}, fmt.Errorf("decoding record: %w: field %d is not UTF-8", errRecord, num)
			}
		default:
			f.unknown = true
			n = protowire.ConsumeFieldValue(num, typ, b)
		}
		if n < 0 {
			return KVFields{}, badWire(n)
		}
		b = b[n:]
	}
	f.Headless = f.Headless || head > MaxHead
	return f, nil
}

func (f *KVFields) setNumber(num protowire.Number, v uint64) {
	switch num {
	case kvCreateField:
		f.CreateIndex = v
	case kvModifyField:
		f.ModifyIndex = v
	case kvLockField:
		f.LockIndex = v
	case kvDeadlineField:
		f.Deadline = int64(v)
	case kvFlagsField:
		f.Flags = v
	case kvLockCountField:
		f.LockCount = v
	case kvTimeField:
		f.Time = int64(v)
	case kvCounterField:
		f.Counter = v != 0
	default:
		f.unknown = true
	}
}

// CutValue splits a stored record.KV into its head, which is the record without its value, and the
// field with the value. The value is the first field: EncodeRecord writes them in order. The head
// is a copy.
func CutValue(b []byte) (head, field []byte) {
	if len(b) < 2 || b[0] != recordFormat || b[1] != kvValueTag {
		return b, nil
	}
	n := protowire.ConsumeFieldValue(1, protowire.BytesType, b[2:])
	if n < 0 {
		return b, nil // the decoder reports it
	}
	end := 2 + n
	return append(append(make([]byte, 0, 1+len(b)-end), b[0]), b[end:]...), b[1:end]
}

// DecodeKV reads a stored record.KV whose value then shares memory with b.
func DecodeKV(b []byte) (*record.KV, error) {
	f, err := ReadKV(b)
	if err != nil {
		return nil, err
	}
	if f.unknown {
		kv := new(record.KV)
		return kv, DecodeRecord(b, kv)
	}
	return &record.KV{
		Value: f.Value, Flags: f.Flags, CreateIndex: f.CreateIndex, ModifyIndex: f.ModifyIndex,
		LockIndex: f.LockIndex, LockCount: f.LockCount, Session: string(f.Session),
		Deadline: f.Deadline, Time: f.Time, Author: string(f.Author), Counter: f.Counter,
	}, nil
}

// JoinValue is the inverse of CutValue.
func JoinValue(head, field []byte) []byte {
	b := append(make([]byte, 0, len(head)+len(field)), head[0])
	return append(append(b, field...), head[1:]...)
}

// kvValueTag is the tag of the field value of a record.KV: number 1, with a length.
const kvValueTag = 1<<3 | byte(protowire.BytesType)

// valueLen returns the length of the value in a field of n bytes, tag and length included.
func valueLen(n int) int {
	for prefix := 2; prefix <= 1+binary.MaxVarintLen64; prefix++ {
		if v := n - prefix; v >= 0 && 1+protowire.SizeVarint(uint64(v)) == prefix {
			return v
		}
	}
	return 0
}

// DecodeHead reads the head of a record.KV, or a complete one, and the length of its value. The
// value is not copied. cut is the length of the field that CutValue has cut off, 0 if the record is
// complete.
func DecodeHead(b []byte, cut int) (kv *record.KV, length int, err error) {
	if len(b) == 0 || b[0] != recordFormat {
		return nil, 0, DecodeRecord(b, new(record.KV))
	}
	b = b[1:]
	if cut > 0 {
		length = valueLen(cut)
	} else if len(b) > 0 && b[0] == kvValueTag {
		value, n := protowire.ConsumeBytes(b[1:])
		if n < 0 {
			return nil, 0, badWire(n)
		}
		length, b = len(value), b[1+n:]
	}
	kv = new(record.KV)
	if err := proto.Unmarshal(b, kv); err != nil {
		return nil, 0, fmt.Errorf("decoding record: %w: %w", errRecord, err)
	}
	if kv.Value != nil {
		return nil, 0, ErrNoHead
	}
	return kv, length, nil
}

// ErrNoHead means that the value of a record.KV is not where EncodeRecord puts it.
var ErrNoHead = fmt.Errorf("decoding record: %w: the value is not its first field", errRecord)

// The numbers of fields in record.proto.
const (
	kvValueField     = 1
	kvFlagsField     = 2
	kvCreateField    = 3
	kvModifyField    = 4
	kvLockField      = 5
	kvSessionField   = 6
	kvDeadlineField  = 7
	kvLockCountField = 8
	kvTimeField      = 9
	kvAuthorField    = 10
	kvCounterField   = 11
)
