// Package command defines the entries of the Raft log: their encoding, the rules for proposing
// them, and their results.
//
// Package fsm applies them. A proposer calls Validate and Encode, the state machine calls Decode
// and Unmarshal.
//
// This package is not meant for other modules: its API may change in any release.
package command

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/internal/persistence/record"

	"github.com/neogan74/konsul/client/wire"
)

// FormatV1 is the first byte of every entry: how it is encoded. It is not the format of the log.
const FormatV1 = 1

// prefixLen is the format byte and the type byte.
const prefixLen = 2

// ErrUndecodable is wrapped by every error of Decode and Unmarshal: the bytes
// are not an entry that this version knows. A replica with such an entry in its
// log must stop: if it skipped the entry, its state would differ from the
// others'.
var ErrUndecodable = errors.New("undecodable log entry")

// ErrNoIdentity means that a command does not say who makes it, which is a bug of its proposer.
var ErrNoIdentity = errors.New("the command has no identity")

// Entry is one decoded log entry; see command.proto for its bytes.
type Entry struct {
	Type Type
	// Header is nil if the entry has none; its getters allow that. It must not be changed.
	Header *Header
	// Payload is the message named after Type, not yet decoded. It aliases the
	// bytes given to Decode.
	Payload []byte
}

// The authors of the changes that the cluster makes itself. No token has such a name: a hand-made
// name has no slash, and no login rule may be named clusterName.
const (
	clusterName = record.ClusterName
	// AuthorExpiry ends keys and sessions whose TTL has passed.
	AuthorExpiry = clusterName + "/expiry"
	// AuthorCheck ends a session whose check or node has failed or was removed.
	AuthorCheck = clusterName + "/check"
	// AuthorRevocation ends a session whose owner has lost its last token.
	AuthorRevocation = clusterName + "/revocation"
)

// DependsOnToken reports whether the entry depends on a token, or on the policy anonymous.
func (h *Header) DependsOnToken() bool { return h.GetToken() != "" || h.GetTokenVersion() != 0 }

// HasIdentity reports whether the entry says who makes it: it depends on a token, or it is an
// operator's and needs none.
func (h *Header) HasIdentity() bool { return h.DependsOnToken() || h.GetOperator() }

// unrestricted is the header of most entries that need no token. Decode recognizes its bytes, so
// that it costs a replica no more than an empty header.
var unrestricted = &Header{Operator: true}

const unrestrictedBytes = "\x38\x01"

// MustEncode encodes one of the cluster's own entries that is the same each time. It panics if that
// is not possible.
func MustEncode(t Type, m proto.Message) []byte {
	b, err := Encode(unrestricted, t, m)
	if err != nil {
		panic(err)
	}
	return b
}

// Empty returns a transaction without operations: an entry that changes nothing.
var Empty = sync.OnceValue(func() []byte { return MustEncode(Type_TYPE_TXN, &Txn{}) })

// Encode encodes an entry. It checks the header and the total size. The caller
// must have called Validate, which checks the message. Errors: *LimitError,
// *InvalidError.
func Encode(h *Header, t Type, m proto.Message) ([]byte, error) {
	var header []byte
	if h.GetIdempotencyKey() != "" || h.GetRegistryQuota() != 0 || h.HasIdentity() {
		if err := checkHeader(h); err != nil {
			return nil, err
		}
		var err error
		header, err = proto.Marshal(h)
		if err != nil {
			return nil, fmt.Errorf("encoding header: %w", err)
		}
	}
	opts := proto.MarshalOptions{Deterministic: true, UseCachedSize: true}
	size := prefixLen + protowire.SizeVarint(uint64(len(header))) + len(header) + proto.Size(m)
	if size > MaxEntryBytes {
		return nil, &LimitError{What: "entry bytes", Limit: MaxEntryBytes, Got: size}
	}
	b := make([]byte, 0, size)
	b = append(b, FormatV1, byte(t))
	b = binary.AppendUvarint(b, uint64(len(header)))
	b = append(b, header...)
	b, err := opts.MarshalAppend(b, m)
	if err != nil {
		return nil, fmt.Errorf("encoding %v: %w", t, err)
	}
	return b, nil
}

// Decode splits an entry into its parts. Unmarshal decodes the payload.
func Decode(b []byte) (Entry, error) {
	var e Entry
	if len(b) < prefixLen+1 {
		return e, fmt.Errorf("%w: %d bytes", ErrUndecodable, len(b))
	}
	if b[0] != FormatV1 {
		return e, fmt.Errorf("%w: format %d", ErrUndecodable, b[0])
	}
	e.Type = Type(b[1])
	if _, known := Type_name[int32(e.Type)]; !known || e.Type == Type_TYPE_UNSPECIFIED {
		return e, fmt.Errorf("%w: type %d", ErrUndecodable, b[1])
	}
	n, used := binary.Uvarint(b[prefixLen:])
	rest := b[prefixLen:]
	if used <= 0 || n > uint64(len(rest)-used) {
		return e, fmt.Errorf("%w: header length", ErrUndecodable)
	}
	header := rest[used : used+int(n)]
	e.Payload = rest[used+int(n):]
	if n == 0 {
		return e, nil
	}
	if string(header) == unrestrictedBytes {
		e.Header = unrestricted
		return e, nil
	}
	e.Header = new(Header)
	if err := Unmarshal(header, e.Header); err != nil {
		return e, fmt.Errorf("header: %w", err)
	}
	return e, nil
}

// Unmarshal decodes a payload. Unknown fields and enumeration values are errors: they may change
// the meaning of the entry, and a replica that ignored them could end up with other data than the
// others.
func Unmarshal(b []byte, m proto.Message) error {
	if err := proto.Unmarshal(b, m); err != nil {
		return fmt.Errorf("%w: %w", ErrUndecodable, err)
	}
	if unknownIn(m.ProtoReflect()) {
		return fmt.Errorf("%w: a field of %s is from a newer version", ErrUndecodable,
			m.ProtoReflect().Descriptor().FullName())
	}
	return nil
}

// unknownIn looks for unknown fields and enumeration values in a message of any kind,
// at any depth. There are no maps (their encoding has no fixed order) and no lists of
// enumerations.
func unknownIn(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return true
	}
	switch m := m.Interface().(type) { // nearly every entry has only these, and reflection is slow
	case *Header:
		return false
	case *Txn:
		return slices.ContainsFunc(m.Compare, (*Compare).hasUnknown) ||
			slices.ContainsFunc(m.Then, (*Op).hasUnknown) || slices.ContainsFunc(m.Else, (*Op).hasUnknown)
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.Enum() != nil && f.Enum().Values().ByNumber(m.Get(f).Enum()) == nil:
			return true
		case f.Message() == nil || !m.Has(f):
			continue
		}
		if !f.IsList() {
			if unknownIn(m.Get(f).Message()) {
				return true
			}
			continue
		}
		list := m.Get(f).List()
		for j := range list.Len() {
			if unknownIn(list.Get(j).Message()) {
				return true
			}
		}
	}
	return false
}

func (op *Op) hasUnknown() bool {
	return len(op.unknownFields) > 0 || Op_Kind_name[int32(op.Kind)] == ""
}

func (c *Compare) hasUnknown() bool {
	return len(c.unknownFields) > 0 || Compare_Target_name[int32(c.Target)] == "" ||
		Compare_Operator_name[int32(c.Operator)] == ""
}

func checkHeader(h *Header) error {
	if n := len(h.Request); n > sha256.Size {
		return &LimitError{What: "request", Limit: sha256.Size, Got: n}
	}
	if n := len(h.Client); n > MaxClientLen {
		return &LimitError{What: "client", Limit: MaxClientLen, Got: n}
	}
	if n := len(h.Token); n > MaxIDLen {
		return &LimitError{What: "token id", Limit: MaxIDLen, Got: n}
	}
	if err := wire.CheckAuthor(h.StatedName); err != nil {
		return &InvalidError{Field: "stated name", Problem: err.Error()}
	}
	return checkIdempotencyKey(h.IdempotencyKey)
}

func checkIdempotencyKey(key string) error {
	if len(key) > MaxIdempotencyKeyLen {
		return &LimitError{What: "idempotency key", Limit: MaxIdempotencyKeyLen, Got: len(key)}
	}
	if !utf8.ValidString(key) {
		return &InvalidError{Field: "idempotency key", Problem: "is not valid UTF-8"}
	}
	return nil
}

// Branch returns the operations of t to which a result belongs. t may be nil.
func (t *Txn) Branch(res *Result) []*Op {
	if res.Succeeded {
		return t.GetThen()
	}
	return t.GetElse()
}
