package command

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// messages has the payload message of each type of entry.
var messages = map[Type]proto.Message{
	Type_TYPE_TXN:             (*Txn)(nil),
	Type_TYPE_CLUSTER_INIT:    (*ClusterInit)(nil),
	Type_TYPE_MEMBER_SET:      (*MemberSet)(nil),
	Type_TYPE_MEMBER_REMOVE:   (*MemberRemove)(nil),
	Type_TYPE_TICK:            (*Tick)(nil),
	Type_TYPE_SERVICE_SET:     (*record.Service)(nil),
	Type_TYPE_SERVICE_DELETE:  (*ServiceDelete)(nil),
	Type_TYPE_HEARTBEAT:       (*Heartbeat)(nil),
	Type_TYPE_CHECK_SET:       (*CheckSet)(nil),
	Type_TYPE_CHECK_DELETE:    (*CheckDelete)(nil),
	Type_TYPE_CHECK_UPDATE:    (*CheckUpdate)(nil),
	Type_TYPE_SESSION_CREATE:  (*SessionCreate)(nil),
	Type_TYPE_SESSION_RENEW:   (*SessionRenew)(nil),
	Type_TYPE_SESSION_DESTROY: (*SessionDestroy)(nil),
	Type_TYPE_FORMAT_RAISE:    (*FormatRaise)(nil),
	Type_TYPE_HISTORY_DROP:    (*HistoryDrop)(nil),
	Type_TYPE_LOCK_DELAY_END:  (*LockDelayEnd)(nil),
	Type_TYPE_BACKUP_MARKER:   (*BackupMarker)(nil),
	Type_TYPE_ACL:             (*Acl)(nil),
	Type_TYPE_RESTORE:         (*Restore)(nil),
	Type_TYPE_BATCH:           (*Batch)(nil),
	Type_TYPE_BULK:            (*Bulk)(nil),
	Type_TYPE_NODE_SET:        (*record.Node)(nil),
	Type_TYPE_NODE_DELETE:     (*NodeDelete)(nil),
	Type_TYPE_USER_EVENT:      (*UserEvent)(nil),
}

// types is the inverse of messages.
var types = func() map[reflect.Type]Type {
	types := make(map[reflect.Type]Type, len(messages))
	for t, m := range messages {
		types[reflect.TypeOf(m)] = t
	}
	return types
}()

// TypeOf returns the type of the entry whose payload is m; TYPE_UNSPECIFIED if m is not a command.
func TypeOf(m proto.Message) Type { return types[reflect.TypeOf(m)] }

// New returns an empty payload message for a type of entry; nil if the type is
// unknown.
func New(t Type) proto.Message {
	kind, known := messages[t]
	if !known {
		return nil
	}
	return kind.ProtoReflect().New().Interface()
}

// CheckEntry returns an error unless every replica can apply an entry, if the log has
// the given format. The leader calls it for entries of other nodes before it proposes
// them: an entry that cannot be applied stops every replica, at every start. Errors:
// ErrUndecodable, ErrNoIdentity, *LimitError, *InvalidError, *FormatError.
func CheckEntry(b []byte, format uint32) error {
	if len(b) > MaxEntryBytes {
		return &LimitError{What: "entry bytes", Limit: MaxEntryBytes, Got: len(b)}
	}
	e, err := Decode(b)
	if err != nil {
		return err
	}
	if e.Header != nil && e.Header != unrestricted {
		if err := checkHeader(e.Header); err != nil {
			return err
		}
		if err := checkParts(e.Header.ProtoReflect(), format); err != nil {
			return err
		}
	}
	m := New(e.Type)
	if m == nil {
		return fmt.Errorf("%w: no message for %v", ErrUndecodable, e.Type)
	}
	if err := Unmarshal(e.Payload, m); err != nil {
		return err
	}
	if err := Validate(e.Type, m); err != nil {
		return err
	}
	if !e.Header.HasIdentity() {
		return ErrNoIdentity
	}
	return CheckFormat(e.Type, m, format)
}
