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

// DecodeKV reads a stored record.KV. Its value is not copied, and shares memory with b.
func DecodeKV(b []byte) (*record.KV, error) {
	kv := new(record.KV)
	if err := DecodeKVInto(b, kv); err != nil {
		return nil, err
	}
	return kv, nil
}

// DecodeKVInto is DecodeKV that overwrites kv.
func DecodeKVInto(b []byte, kv *record.KV) error {
	if len(b) == 0 || b[0] != recordFormat {
		return DecodeRecord(b, kv)
	}
	b = b[1:]
	var value []byte
	if len(b) > 0 && b[0] == kvValueTag {
		var n int
		value, n = protowire.ConsumeBytes(b[1:])
		if n < 0 {
			return badWire(n)
		}
		b = b[1+n:]
	}
	if !decodeUsualHead(b, kv) {
		if err := proto.Unmarshal(b, kv); err != nil {
			return fmt.Errorf("decoding record: %w: %w", errRecord, err)
		}
	}
	if kv.Value != nil {
		return ErrNoHead
	}
	kv.Value = slices.Clip(value)
	return nil
}

// decodeUsualHead is proto.Unmarshal for the fields that most keys have, at a fraction of its cost.
// It reports false for any other input, also for an invalid one.
func decodeUsualHead(b []byte, kv *record.KV) bool {
	const number, text = byte(protowire.VarintType), byte(protowire.BytesType)
	author := kv.Author // the keys of a list often have the same one
	*kv = record.KV{}
	for len(b) > 0 {
		tag := b[0]
		n, size := protowire.ConsumeVarint(b[1:])
		if size < 0 {
			return false
		}
		b = b[1+size:]
		switch tag {
		case 2<<3 | number:
			kv.Flags = n
		case 3<<3 | number:
			kv.CreateIndex = n
		case 4<<3 | number:
			kv.ModifyIndex = n
		case 7<<3 | number:
			kv.Deadline = int64(n)
		case 9<<3 | number:
			kv.Time = int64(n)
		case 10<<3 | text:
			if n > uint64(len(b)) || !utf8.Valid(b[:n]) {
				return false
			}
			if author != string(b[:n]) {
				author = string(b[:n])
			}
			kv.Author, b = author, b[n:]
		default:
			return false
		}
	}
	return true
}

// DecodeHead reads the head of a record.KV, or a complete one. It returns the record without its
// value, and the length of the value. cut is the length of the field that CutValue has cut off, 0
// if the record is complete.
func DecodeHead(b []byte, cut int) (kv *record.KV, length int, err error) {
	kv, err = DecodeKV(b)
	if err != nil {
		return nil, 0, err
	}
	length = len(kv.Value)
	if cut > 0 {
		length = valueLen(cut)
	}
	kv.Value = nil
	return kv, length, nil
}

// IsCanonical reports whether b, which DecodeKV has read as kv, repeats no field, pads no number,
// and has a head of at most MaxHead. The state machine relies on that when it reads only the head,
// so a record from outside must pass this check.
func IsCanonical(b []byte, kv *record.KV) bool {
	return len(b) == 1+proto.Size(kv) && len(b)-len(kv.Value) <= MaxHead
}

// ErrNoHead means that the value of a record.KV is not where EncodeRecord puts it.
var ErrNoHead = fmt.Errorf("decoding record: %w: the value is not its first field", errRecord)

// Refs is a user's key, with its deadline and its session, which have stored keys of their own.
type Refs struct {
	Stored   []byte
	deadline int64
	session  string
}

// RefsOf decodes the record of a stored key.
func RefsOf(stored, value []byte) (Refs, error) {
	kv, err := DecodeKV(value)
	if err != nil {
		return Refs{}, fmt.Errorf("record %q: %w", stored, err)
	}
	return Refs{stored, kv.Deadline, kv.Session}, nil
}

// Others returns the stored keys of the deadline and the session.
func (refs Refs) Others() (stored [][]byte) {
	if refs.deadline != 0 {
		stored = append(stored, DueKey(refs.deadline, refs.Stored))
	}
	if refs.session != "" {
		key, _ := UserKey(refs.Stored)
		stored = append(stored, HeldKey(refs.session, key))
	}
	return stored
}
