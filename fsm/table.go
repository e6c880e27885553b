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

// bounds limits the cost of applying one entry of a kind, for any state. Entries are applied one
// after the other, so a large one delays all others. TestEntriesKeepTheirBounds applies the
// largest that the limits allow.
type bounds struct {
	// records is the number of stored records that are changed. Together with writes it bounds the
	// time: about 10 us for each record and 10 ms for each MB.
	records int
	// writes is the size of these records, and so of the events for watchers, in
	// bytes.
	writes int
	// memory is the number of allocated bytes, garbage included.
	memory int
	// result is the size of the Result, in bytes.
	result int
	// except describes the exceptions from these bounds, if there are any.
	except string
}

var (
	// ofOne is for entries that change a few small records.
	ofOne = bounds{records: 8, writes: 16 << 10, memory: 4 << 20, result: 256}
	// ofService is for entries that change an instance, its checks and their
	// leases.
	ofService = bounds{records: 4 + 4*(command.MaxChecks+1), writes: 4 * command.MaxServiceBytes, memory: 8 << 20, result: 256}
	// ofMany is for entries that end many records: MaxExpiriesPerTick of them, each with its
	// leases, or as many as exceed MaxStoredBytes.
	ofMany = bounds{
		records: command.MaxExpiriesPerTick * (5 + 2*(command.MaxChecks+1)),
		writes:  4 * command.MaxStoredBytes, memory: 256 << 20, result: 256,
	}
	// ofTxn is for transactions: the size of the entry, and MaxStoredBytes. The history reads
	// the old and the new form of each large record once more.
	ofTxn = bounds{
		records: 8 * command.MaxOps, writes: 8*command.MaxEntryBytes + command.MaxStoredBytes,
		memory: 192 << 20, result: command.MaxResultBytes + 256*command.MaxOps,
		except: "for the head of a large record the engine may have to read all of it",
	}
	// ofNode is for the record of a node, with its addresses and meta.
	ofNode = bounds{records: 3, writes: 4 * command.MaxServiceBytes, memory: 8 << 20, result: 256}
	// ofBatch is for one transaction and instances of services, in one entry.
	ofBatch = bounds{
		records: ofTxn.records + command.MaxParts*ofService.records, writes: ofTxn.writes + command.MaxParts*ofService.writes,
		memory: 2 * ofTxn.memory, result: ofTxn.result + 256*command.MaxParts,
	}
	// ofUserEvent is for an event with its recipients, which take 8 bytes each.
	ofUserEvent = bounds{records: ofOne.records, writes: ofOne.writes + 8*command.MaxEventRecipients, memory: ofOne.memory, result: ofOne.result}
	// ofACL is for changes of policies, tokens and login rules. They may read all tokens, and the
	// change of a login rule removes the rule's tokens with their deadlines.
	ofACL = bounds{records: 8 + 2*command.MaxTokens, writes: 2*command.MaxRulesBytes + 128*command.MaxTokens, memory: 256 << 20, result: 512}

	ofRestore = bounds{
		records: 2, writes: command.MaxEntryBytes, memory: 8 << 20, result: 256,
		except: "COMMIT writes an engine of the backup's size, a block at a time; BEGIN and ABORT delete a record for each 512 KiB of the last one",
	}
)

// operation is how one kind of entry is applied.
type operation struct {
	apply handler
	bounds
}

// table maps the type of an entry to its operation.
type table map[command.Type]operation

// newTable lists everything that can be in the log. A new kind of entry gets a
// file of its own, a line here, and the changes in fsm/command that DESIGN.md lists.
func newTable() table {
	t := make(table)
	t.register(command.Type_TYPE_TXN, decoded(applyTxn), ofTxn)
	t.register(command.Type_TYPE_CLUSTER_INIT, decoded(applyClusterInit), ofOne)
	t.register(command.Type_TYPE_MEMBER_SET, decoded(applyMemberSet), ofOne)
	t.register(command.Type_TYPE_MEMBER_REMOVE, decoded(applyMemberRemove), ofOne)
	t.register(command.Type_TYPE_TICK, decoded(applyTick), ofMany)
	t.register(command.Type_TYPE_SERVICE_SET, decoded(applyServiceSet), ofService)
	t.register(command.Type_TYPE_SERVICE_DELETE, decoded(applyServiceDelete), ofMany)
	t.register(command.Type_TYPE_HEARTBEAT, decoded(applyHeartbeat), ofOne)
	t.register(command.Type_TYPE_CHECK_SET, decoded(applyCheckSet), ofOne)
	t.register(command.Type_TYPE_CHECK_DELETE, decoded(applyCheckDelete), ofOne)
	t.register(command.Type_TYPE_CHECK_UPDATE, decoded(applyCheckUpdate), ofService)
	t.register(command.Type_TYPE_SESSION_CREATE, decoded(applySessionCreate), ofOne)
	t.register(command.Type_TYPE_SESSION_RENEW, decoded(applySessionRenew), ofOne)
	t.register(command.Type_TYPE_SESSION_DESTROY, decoded(applySessionDestroy), ofMany)
	t.register(command.Type_TYPE_FORMAT_RAISE, decoded(applyFormatRaise), ofOne)
	t.register(command.Type_TYPE_BACKUP_MARK, decoded(applyBackupMark), ofOne)
	t.register(command.Type_TYPE_ACL, decoded(applyACL), ofACL)
	t.register(command.Type_TYPE_RESTORE, decoded(applyRestore), ofRestore)
	t.register(command.Type_TYPE_BATCH, decoded(applyBatch), ofBatch)
	t.register(command.Type_TYPE_NODE_SET, decoded(applyNodeSet), ofNode)
	t.register(command.Type_TYPE_NODE_DELETE, decoded(applyNodeDelete), ofOne)
	t.register(command.Type_TYPE_USER_EVENT, decoded(applyUserEvent), ofUserEvent)
	t.register(command.Type_TYPE_HISTORY_DROP, decoded(applyHistoryDrop), ofOne)
	return t
}

// register panics if the type is registered already or a bound is missing.
func (t table) register(ct command.Type, h handler, b bounds) {
	if _, taken := t[ct]; taken {
		panic(fmt.Sprintf("fsm: %v registered twice", ct))
	}
	if b.records <= 0 || b.writes <= 0 || b.memory <= 0 || b.result <= 0 {
		panic(fmt.Sprintf("fsm: %v registered without a bound", ct))
	}
	b.records++ // the entry's label
	t[ct] = operation{withinQuota(h), b}
}

// applyEntry decodes one entry and hands it to its handler. tokens is nil, or has the tokens and
// policies of the state before the entry.
func (t table) applyEntry(tx *entryTx, data []byte, tokens *acl.State) (*command.Result, error) {
	entry, err := command.Decode(data)
	if err != nil {
		return nil, err
	}
	op, ok := t[entry.Type]
	if !ok {
		return nil, fmt.Errorf("%w: no handler for %v", command.ErrUndecodable, entry.Type)
	}
	// The check comes first, so a deleted token does not get the result of an idempotency key, and
	// the key does not store the refusal.
	name, ok, err := authorized(entry.Header, tx, tokens, tx.now)
	if err != nil || !ok {
		return &command.Result{Code: command.Result_ACCESS_CHANGED, Index: tx.Index()}, err
	}
	tx.author = name
	tx.operator = !entry.Header.HasIdentity() || entry.Header.GetOperator()
	tx.quota = entry.Header.GetRegistryQuota()
	if key := entry.Header.GetIdempotencyKey(); key != "" {
		return applyWithKey(tx, key, entry, op.apply)
	}
	return op.apply(tx, entry.Payload)
}
