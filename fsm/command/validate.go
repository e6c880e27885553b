package command

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Validate checks a message and the limits of the format. Call it before
// proposing the message; every valid message can be applied. Errors:
// *LimitError, *InvalidError.
func Validate(t Type, m proto.Message) error {
	want := TypeOf(m)
	if want == Type_TYPE_UNSPECIFIED {
		return &InvalidError{Field: "command", Problem: fmt.Sprintf("%T is not a command", m)}
	}
	if t != want {
		return &InvalidError{Field: "command type", Problem: fmt.Sprintf("is %v but the message is for %v", t, want)}
	}
	var err error
	switch m := m.(type) {
	case *Tick, *BackupMarker: // every value is valid
	case *record.Service:
		err = validateService(m)
	case *record.Node:
		err = validateNode(m)
	case interface{ validate() error }:
		err = m.validate()
	default:
		err = &InvalidError{Field: "command", Problem: fmt.Sprintf("%T has no validation", m)}
	}
	if err != nil {
		return err
	}
	if size := proto.Size(m); size > MaxEntryBytes {
		return &LimitError{What: "entry bytes", Limit: MaxEntryBytes, Got: size}
	}
	return nil
}

func (m *HistoryDrop) validate() error {
	if len(m.Prefix) > MaxKeyLen {
		return &LimitError{What: "prefix", Limit: MaxKeyLen, Got: len(m.Prefix)}
	}
	return nil
}

func (m *Txn) validate() error {
	if n := len(m.Then) + len(m.Else); n > MaxOps {
		return &LimitError{What: "operations", Limit: MaxOps, Got: n}
	}
	if n := len(m.Compare); n > MaxOps {
		return &LimitError{What: "compares", Limit: MaxOps, Got: n}
	}
	for i, c := range m.Compare {
		if err := c.validate(); err != nil {
			return inList(err, "compare", i)
		}
	}
	for i, op := range m.Then {
		if err := op.validate(); err != nil {
			return inList(err, "then", i)
		}
	}
	for i, op := range m.Else {
		if err := op.validate(); err != nil {
			return inList(err, "else", i)
		}
	}
	return CheckMessage(m.Message)
}

// IsPart reports whether the transaction is a part of a large change.
func (m *Txn) IsPart() bool { return m.Change != 0 || m.More }

// CheckMessage returns an *InvalidError unless s can be the message of a transaction. Others read
// it in a list of changes, where a line break or a change of direction could forge a row.
func CheckMessage(s string) error {
	if len(s) > MaxMessageLen || !wire.Printable(s) {
		problem := fmt.Sprintf("must be at most %d bytes of printable UTF-8", MaxMessageLen)
		return &InvalidError{Field: "message", Problem: problem}
	}
	return nil
}

func (c *Compare) validate() error {
	if c == nil {
		return &InvalidError{Field: "compare", Problem: "is missing"}
	}
	if err := checkKey(c.Key); err != nil {
		return err
	}
	if len(c.Value) > MaxValueLen {
		return &LimitError{What: "value", Limit: MaxValueLen, Got: len(c.Value)}
	}
	switch c.Operator {
	case Compare_EQUAL, Compare_NOT_EQUAL:
	case Compare_LESS, Compare_GREATER:
		if c.Target == Compare_EXISTS || c.Target == Compare_SESSION {
			return &InvalidError{Field: "operator", Problem: "must be equal or not equal for exists and session"}
		}
	default:
		return &InvalidError{Field: "operator", Problem: "is missing or unknown"}
	}
	switch c.Target {
	case Compare_VALUE, Compare_MODIFY_INDEX, Compare_CREATE_INDEX, Compare_EXISTS, Compare_SESSION, Compare_LOCK_INDEX:
		return nil
	default:
		return &InvalidError{Field: "target", Problem: "is missing or unknown"}
	}
}

func (o *Op) validate() error {
	if o == nil {
		return &InvalidError{Field: "operation", Problem: "is missing"}
	}
	if o.UnlessSame && o.Kind != Op_SET && o.Kind != Op_ACQUIRE {
		return &InvalidError{Field: "unless_same", Problem: "is only for set and acquire"}
	}
	if o.Delta != 0 && o.Kind != Op_ADD {
		return &InvalidError{Field: "delta", Problem: "is only for add"}
	}
	switch o.Kind {
	case Op_SET:
		if o.Session != "" {
			return &InvalidError{Field: "session", Problem: "is only for acquire and release"}
		}
		return o.validateWrite()
	case Op_ACQUIRE:
		if err := checkSegment("session", o.Session); err != nil {
			return err
		}
		return o.validateWrite()
	case Op_RELEASE:
		return o.validateRelease()
	case Op_ADD:
		return cmp.Or(o.refuse(false), checkTTL("ttl", o.Ttl), checkKey(o.Key))
	case Op_GET, Op_DELETE:
		if err := o.refuse(o.Kind == Op_GET); err != nil {
			return err
		}
		return checkKey(o.Key)
	case Op_DELETE_PREFIX:
		if len(o.Key) > MaxKeyLen {
			return &LimitError{What: "prefix", Limit: MaxKeyLen, Got: len(o.Key)}
		}
		return o.refuse(true)
	default:
		return &InvalidError{Field: "kind", Problem: "is missing or unknown"}
	}
}

// validateWrite checks an operation that writes a value.
func (o *Op) validateWrite() error {
	if len(o.Value) > MaxValueLen {
		return &LimitError{What: "value", Limit: MaxValueLen, Got: len(o.Value)}
	}
	if o.HasValue {
		return &InvalidError{Field: "has_value", Problem: "is only for release"}
	}
	if err := checkTTL("ttl", o.Ttl); err != nil {
		return err
	}
	return checkKey(o.Key)
}

func (o *Op) validateRelease() error {
	if err := checkSegment("session", o.Session); err != nil {
		return err
	}
	switch {
	case o.Ttl != 0:
		return &InvalidError{Field: "ttl", Problem: "is only for set, acquire and add"}
	case len(o.Value) > MaxValueLen:
		return &LimitError{What: "value", Limit: MaxValueLen, Got: len(o.Value)}
	case !o.HasValue && (len(o.Value) > 0 || o.Flags != 0):
		return &InvalidError{Field: "value or flags", Problem: "require has_value in a release"}
	}
	return checkKey(o.Key)
}

// refuse returns an error if fields are set that the operation would ignore,
// because the client expects an effect that they do not have.
func (o *Op) refuse(cas bool) error {
	switch {
	case len(o.Value) > 0 || o.HasValue:
		return &InvalidError{Field: "value", Problem: "is only for set, acquire and release"}
	case o.Flags != 0:
		return &InvalidError{Field: "flags", Problem: "are only for set, acquire and release"}
	case o.Ttl != 0 && o.Kind != Op_ADD:
		return &InvalidError{Field: "ttl", Problem: "is only for set, acquire and add"}
	case o.Session != "":
		return &InvalidError{Field: "session", Problem: "is only for acquire and release"}
	case cas && o.Cas != nil:
		return &InvalidError{Field: "cas", Problem: "is not for get and delete_prefix"}
	}
	return nil
}

func (m *ClusterInit) validate() error { return checkName("cluster_id", m.ClusterId, MaxNodeIDLen) }

func (m *MemberSet) validate() error {
	if err := checkName("id", m.Id, MaxNodeIDLen); err != nil {
		return err
	}
	if err := checkName("raft_address", m.RaftAddress, MaxAddressLen); err != nil {
		return err
	}
	if m.ApiAddress != "" { // "" = a member that does not serve HTTP, or not yet
		if err := checkName("api_address", m.ApiAddress, MaxAddressLen); err != nil {
			return err
		}
	}
	if m.Incarnation == "" {
		return nil
	}
	return checkName("incarnation", m.Incarnation, MaxNodeIDLen)
}

func (m *MemberRemove) validate() error { return checkName("id", m.Id, MaxNodeIDLen) }

func checkKey(key []byte) error {
	if len(key) == 0 {
		return &InvalidError{Field: "key", Problem: "is empty"}
	}
	if len(key) > MaxKeyLen {
		return &LimitError{What: "key", Limit: MaxKeyLen, Got: len(key)}
	}
	return nil
}

func checkName(field, s string, limit int) error {
	switch {
	case s == "":
		return &InvalidError{Field: field, Problem: "is empty"}
	case len(s) > limit:
		return &LimitError{What: field, Limit: limit, Got: len(s)}
	case !utf8.ValidString(s):
		return &InvalidError{Field: field, Problem: "is not valid UTF-8"}
	}
	return nil
}

// inList adds the position in a list to an error.
func inList(err error, list string, i int) error {
	where := fmt.Sprintf("%s[%d].", list, i)
	var limit *LimitError
	var invalid *InvalidError
	switch {
	case errors.As(err, &limit):
		limit.What = strings.TrimSuffix(where+limit.What, ".")
	case errors.As(err, &invalid):
		invalid.Field = strings.TrimSuffix(where+invalid.Field, ".")
	}
	return err
}
