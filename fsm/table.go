package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
)

// handler applies one kind of entry. It sees the state before the entry through tx and writes
// through tx only. Its result must depend on the two arguments only: no clock, no randomness, no
// map order, no option of this node. An error means that the entry cannot be applied at all and
// ends the process; a condition that does not hold is an ordinary Result.
type handler func(tx *entryTx, payload []byte) (*command.Result, error)

// decoded makes a handler of a function that takes the decoded payload.
func decoded[M any, P interface {
	*M
	proto.Message
}](apply func(*entryTx, P) (*command.Result, error)) handler {
	return func(tx *entryTx, payload []byte) (*command.Result, error) {
		m := P(new(M))
		if err := command.Unmarshal(payload, m); err != nil {
			return nil, fmt.Errorf("decoding the payload: %w", err)
		}
		return apply(tx, m)
	}
}

// handlers lists everything that can be in the log. A new kind of entry gets a file of its own, a
// line here, and the other changes that fsm/DESIGN.md lists.
var handlers = map[command.Type]handler{
	command.Type_TYPE_TXN:             decoded(applyTxn),
	command.Type_TYPE_CLUSTER_INIT:    decoded(applyClusterInit),
	command.Type_TYPE_MEMBER_SET:      decoded(applyMemberSet),
	command.Type_TYPE_MEMBER_REMOVE:   decoded(applyMemberRemove),
	command.Type_TYPE_TICK:            decoded(applyTick),
	command.Type_TYPE_SERVICE_SET:     decoded(applyServiceSet),
	command.Type_TYPE_SERVICE_DELETE:  decoded(applyServiceDelete),
	command.Type_TYPE_HEARTBEAT:       decoded(applyHeartbeat),
	command.Type_TYPE_CHECK_SET:       decoded(applyCheckSet),
	command.Type_TYPE_CHECK_DELETE:    decoded(applyCheckDelete),
	command.Type_TYPE_CHECK_UPDATE:    decoded(applyCheckUpdate),
	command.Type_TYPE_SESSION_CREATE:  decoded(applySessionCreate),
	command.Type_TYPE_SESSION_RENEW:   decoded(applySessionRenew),
	command.Type_TYPE_SESSION_DESTROY: decoded(applySessionDestroy),
	command.Type_TYPE_FORMAT_RAISE:    decoded(applyFormatRaise),
	command.Type_TYPE_BACKUP_MARKER:   decoded(applyBackupMarker),
	command.Type_TYPE_ACL:             decoded(applyACL),
	command.Type_TYPE_RESTORE:         decoded(applyRestore),
	command.Type_TYPE_BATCH:           decoded(applyBatch),
	command.Type_TYPE_BULK:            decoded(applyBulk),
	command.Type_TYPE_NODE_SET:        decoded(applyNodeSet),
	command.Type_TYPE_NODE_DELETE:     decoded(applyNodeDelete),
	command.Type_TYPE_USER_EVENT:      decoded(applyUserEvent),
	command.Type_TYPE_HISTORY_DROP:    decoded(applyHistoryDrop),
	command.Type_TYPE_LOCK_DELAY_END:  decoded(applyLockDelayEnd),
}

// applyEntry decodes one entry and hands it to its handler. tokens is the index of the entries that
// share its write to the engine, or nil if an earlier one of them may have changed policies or
// tokens. The index then still names candidates, but cannot authorize the entry.
func applyEntry(tx *entryTx, data []byte, tokens *tokenIndex) (*command.Result, error) {
	var current *acl.State
	if tokens != nil {
		tx.tokens, current = tokens, tokens.state
	}
	entry, err := command.Decode(data)
	if err != nil {
		return nil, err
	}
	apply, ok := handlers[entry.Type]
	if !ok {
		return nil, fmt.Errorf("%w: no handler for %v", command.ErrUndecodable, entry.Type)
	}
	// The check comes first, so a deleted token does not get the result of an idempotency key, and
	// the key does not store the refusal.
	name, ok, err := authorized(entry.Header, tx, current, tx.now)
	if err != nil || !ok {
		return &command.Result{Code: command.Result_ACCESS_CHANGED, Index: tx.Index()}, err
	}
	tx.tokenName = name
	tx.author = authorOf(entry.Header, name)
	tx.operator = entry.Header.GetOperator()
	tx.quota = entry.Header.GetRegistryQuota()
	apply = withinQuota(apply)
	if key := entry.Header.GetIdempotencyKey(); key != "" {
		return applyWithKey(tx, key, entry, apply)
	}
	return apply(tx, entry.Payload)
}
