package fsmtest

import (
	"bytes"
	"cmp"
	"maps"
	"math/big"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// KV is a key's state in the model.
type KV struct {
	Value          string
	Flags          uint64
	Create, Modify uint64
	Lock           uint64
	LockCount      uint64
	Session        string
	Deadline       int64
	Time           int64
	Author         string
}

// Change is an event that a watcher must get.
type Change struct {
	Index   uint64
	Key     string
	Deleted bool
	Value   string
	// Time and Author are set for a key.
	Time   int64
	Author string
	// Service is name/id, and Key empty, for an instance of a service.
	Service string
}

// Model implements the state machine as simply as possible, with a map that is copied for every
// version. Tests compare the real one with it.
type Model struct {
	Index       uint64
	States      []map[string]KV // States[i] is the state after entry i, if the model got every entry
	Changes     []Change        // in (index, key) order
	Cluster     string
	Members     map[string]*command.MemberSet
	results     map[string]storedResult
	resultQueue resultQueue
	backups     record.Backups
	Registry    Registry
	ACL         ACL
	// Times[i] is the state's time after entry i.
	Times []int64
	// Dumps are those after entries whose index is a multiple of DumpEvery.
	Dumps map[uint64][]string
	// stamp, wall, author, tokenName and operator are those of the entry being applied.
	stamp, wall int64
	author      string
	tokenName   string
	operator    bool
	// Deleted has the counts of deleted keys that the proposer has to compute, by index.
	Deleted map[uint64][]uint64
	// unheld is how many keys of a session were deleted by prefix and are still counted in its
	// record.
	unheld map[string]uint64
	// Dropped is the index of the last entry that dropped the whole history; 0 = there was none.
	Dropped uint64
	// DroppedPrefixes has the index of each later drop of a prefix, unless a newer one covers it.
	DroppedPrefixes map[string]uint64
	// restored is the index of the last restore; 0 = there was none.
	restored uint64
	// format is the one to which the log was raised; 0 = it was not.
	format uint32
}

// DumpEvery is how many entries apart the model remembers a dump.
const DumpEvery = 25

// NewModel starts at index 0.
func NewModel() *Model {
	return &Model{
		States:   []map[string]KV{{}},
		Members:  map[string]*command.MemberSet{},
		results:  map[string]storedResult{},
		Registry: newRegistry(),
		ACL:      newACL(),
		Times:    []int64{0},
		Dumps:    map[uint64][]string{},
		Deleted:  map[uint64][]uint64{},
		unheld:   map[string]uint64{},

		DroppedPrefixes: map[string]uint64{},
	}
}

// Keys is the newest state.
func (m *Model) Keys() map[string]KV { return m.States[len(m.States)-1] }

// Skip is an entry without effect.
func (m *Model) Skip() {
	m.begin()
	m.end()
}

func (m *Model) begin() {
	m.Index++
	m.States = append(m.States, m.Keys())
}

func (m *Model) end() {
	m.Times = append(m.Times, m.Registry.Now)
	if m.Index%DumpEvery == 0 {
		m.Dumps[m.Index] = m.Dump()
	}
}

// Apply applies an entry to the model and returns the result that the machine must return.
func (m *Model) Apply(c Command) *command.Result {
	m.begin()
	defer m.end()
	if !m.Authorizes(c) {
		return &command.Result{Code: command.Result_ACCESS_CHANGED, Index: m.Index}
	}
	m.stamp, m.wall = c.Stamp, c.Wall
	m.tokenName = m.ACL.Tokens[c.Token].GetName()
	m.author = m.AuthorOf(c)
	m.operator = c.isOperator()
	if c.Type == command.Type_TYPE_TICK {
		m.author = command.AuthorExpiry
	}
	request, _ := proto.MarshalOptions{Deterministic: true}.Marshal(c.Message)
	request = append(request, byte(c.Type))
	if len(c.Request) > 0 {
		request = c.Request
	}
	if first, ok := m.results[c.Key]; c.Key != "" && ok {
		if !bytes.Equal(first.request, request) {
			return &command.Result{Code: command.Result_KEY_REUSED, Index: m.Index}
		}
		return first.result
	}
	res := m.apply(c)
	if c.Key != "" {
		m.remember(c, request, res)
	}
	return res
}

func (m *Model) apply(c Command) *command.Result {
	res := &command.Result{Index: m.Index, Succeeded: true}
	switch msg := c.Message.(type) {
	case *command.Txn:
		return m.txn(msg)
	case *command.Bulk:
		return m.bulk(msg)
	case *command.Batch:
		return m.batch(msg)
	case *command.ClusterInit:
		if m.Cluster == "" {
			m.Cluster = msg.ClusterId
		}
		if m.Cluster != msg.ClusterId {
			res.Code, res.Succeeded = command.Result_WRONG_CLUSTER, false
		}
	case *command.Acl:
		return m.access(msg)
	case *command.FormatRaise:
		m.format = max(m.format, msg.Format)
	case *command.UserEvent:
		m.userEvent(msg)
	case *command.BackupMarker:
		m.markBackup(msg)
	case *command.HistoryDrop:
		return m.dropHistory(string(msg.Prefix))
	case *command.MemberSet:
		m.Members[msg.Id] = msg
	case *command.MemberRemove:
		_, res.Succeeded = m.Members[msg.Id]
		delete(m.Members, msg.Id)
	default:
		return m.registry(c)
	}
	return res
}

func (m *Model) dropHistory(prefix string) *command.Result {
	maps.DeleteFunc(m.DroppedPrefixes, func(p string, _ uint64) bool { return strings.HasPrefix(p, prefix) })
	switch {
	case prefix == "":
		m.Dropped = m.Index
	case len(m.DroppedPrefixes) == command.MaxDroppedPrefixes:
		return &command.Result{Code: command.Result_LIMIT, Index: m.Index, Limit: command.MaxDroppedPrefixes}
	default:
		m.DroppedPrefixes[prefix] = m.Index
	}
	return &command.Result{Index: m.Index, Succeeded: true}
}

func (m *Model) txn(txn *command.Txn) *command.Result {
	before := m.Keys()
	state := maps.Clone(before)
	res := &command.Result{Index: m.Index, Succeeded: true}
	for i, c := range txn.Compare {
		if res.Succeeded && !m.compare(before, c) {
			res.Succeeded, res.FailedCompare = false, uint32(i)
		}
	}
	guards, ops := txn.Compare, txn.Then
	if !res.Succeeded {
		guards, ops = nil, txn.Else
	}
	now, unheld, leases := m.Registry.Now, maps.Clone(m.unheld), maps.Clone(m.Registry.Leases)
	m.delayDeleted(guards, ops)
	for i, op := range ops {
		out := &command.OpResult{}
		if refusal := m.op(state, op, out); refusal != nil {
			m.Registry.Now, m.unheld, m.Registry.Leases = now, unheld, leases
			if refusal.Code == command.Result_NOT_HOLDER && len(ops) == 1 {
				m.endOwnDelay(string(op.Key), op.Session)
			}
			delete(m.Deleted, m.Index)
			kv, exists := before[string(op.Key)]
			refusal.Index, refusal.Succeeded, refusal.FailedOp = m.Index, res.Succeeded, uint32(i)
			refusal.ModifyIndex, refusal.Exists = kv.Modify, exists
			return refusal
		}
		res.Results = append(res.Results, out)
	}
	m.States[len(m.States)-1] = state
	m.note(before, state)
	return res
}

// op runs an operation. It returns a result if the operation is refused.
func (m *Model) op(state map[string]KV, op *command.Op, out *command.OpResult) *command.Result {
	key := string(op.Key)
	kv, exists := state[key]
	use := m.useSession(op.Session)
	if op.Kind == command.Op_ACQUIRE && use != command.Result_OK {
		return &command.Result{Code: use}
	}
	if op.Cas != nil && *op.Cas != kv.Modify {
		return &command.Result{Code: command.Result_CAS_CONFLICT}
	}
	put := func() {
		if !exists {
			kv.Create = m.Index
		}
		kv.Value, kv.Flags, kv.Deadline = string(op.Value), op.Flags, 0
		if op.Ttl > 0 {
			kv.Deadline = m.after(op.Ttl)
		}
	}
	report := func() {
		out.CreateIndex = kv.Create
		out.ModifyIndex = kv.Modify
		out.LockIndex = kv.Lock
		out.LockCount = kv.LockCount
		out.Session = kv.Session
	}
	store := func() {
		m.markModified(&kv)
		state[key] = kv
		report()
	}
	same := op.UnlessSame && exists && kv.Value == string(op.Value) && kv.Flags == op.Flags &&
		kv.Deadline == 0 && op.Ttl == 0
	if same && (op.Kind == command.Op_SET || kv.Session == op.Session) {
		report()
		return nil
	}
	switch op.Kind {
	case command.Op_SET:
		put()
		store()
	case command.Op_ACQUIRE:
		if kv.Session != op.Session {
			if refusal := m.checkAcquire(state, key, op.Session); refusal != nil {
				return refusal
			}
			m.endOwnDelay(key, op.Session)
			kv.LockCount++
			kv.Session, kv.Lock = op.Session, m.Index
		} else if kv.Lock <= m.restored { // the writes that the restore undid may have had a later holder
			if refusal := m.checkDelay(key); refusal != nil {
				return refusal
			}
			kv.Lock = m.Index
		}
		put()
		store()
	case command.Op_RELEASE:
		if !exists || kv.Session != op.Session {
			return &command.Result{Code: command.Result_NOT_HOLDER, Session: kv.Session}
		}
		if use != command.Result_OK {
			return &command.Result{Code: use}
		}
		kv.Session = ""
		if op.HasValue {
			put()
		}
		store()
	case command.Op_ADD:
		if !exists {
			kv = KV{Value: "0", Create: m.Index}
		}
		sum, code := add(kv.Value, op.Delta)
		if code != command.Result_OK {
			return &command.Result{Code: code}
		}
		kv.Value, out.Sum = sum.String(), sum.Int64()
		if kv.Deadline == 0 && op.Ttl > 0 {
			kv.Deadline = m.after(op.Ttl)
		}
		store()
	case command.Op_GET:
		if exists {
			*out = command.OpResult{
				Found:       true,
				Value:       []byte(kv.Value),
				Flags:       kv.Flags,
				CreateIndex: kv.Create,
				ModifyIndex: kv.Modify,
				LockIndex:   kv.Lock,
				LockCount:   kv.LockCount,
				Session:     kv.Session,
				Time:        kv.Time,
				Author:      kv.Author,
			}
		}
	case command.Op_DELETE:
		if exists {
			out.Found, out.Deleted = true, 1
			delete(state, key)
		}
	case command.Op_DELETE_PREFIX:
		for k, kv := range state {
			if strings.HasPrefix(k, key) {
				delete(state, k)
				out.Deleted++
				if kv.Session != "" {
					m.unheld[kv.Session]++
				}
			}
		}
		m.Deleted[m.Index] = append(m.Deleted[m.Index], out.Deleted)
		out.Deleted, out.Uncounted = 0, true
	}
	return nil
}

// markModified records in kv that the current entry is its last change.
func (m *Model) markModified(kv *KV) {
	kv.Modify, kv.Time, kv.Author = m.Index, m.wall, m.author
}

// add computes with integers of any size, so it shares no test for an overflow with the machine.
func add(value string, delta int64) (*big.Int, command.Result_Code) {
	n, ok := new(big.Int).SetString(strings.Trim(value, " \t\r\n"), 10)
	if !ok || !n.IsInt64() || len(value) > 64 {
		return nil, command.Result_NOT_INTEGER
	}
	n.Add(n, big.NewInt(delta))
	if !n.IsInt64() {
		return nil, command.Result_OVERFLOW
	}
	return n, command.Result_OK
}

func (m *Model) checkAcquire(state map[string]KV, key, session string) *command.Result {
	if holder := state[key].Session; holder != "" {
		return &command.Result{Code: command.Result_LOCK_HELD, Session: holder}
	}
	if refusal := m.checkDelay(key); refusal != nil && m.Registry.Leases["sys:delay:"+key].Session != session {
		return refusal
	}
	held := 0
	for _, kv := range state {
		if kv.Session == session {
			held++
		}
	}
	if held >= command.MaxSessionKeys {
		return &command.Result{Code: command.Result_LIMIT, Limit: command.MaxSessionKeys}
	}
	return nil
}

func (m *Model) checkDelay(key string) *command.Result {
	if wait := m.Registry.Leases["sys:delay:"+key].Deadline - max(m.Registry.Now, m.stamp); wait > 0 {
		return &command.Result{Code: command.Result_LOCK_DELAY, Wait: wait}
	}
	return nil
}

// serviceChange records a change of an instance, once for each entry.
func (m *Model) serviceChange(name string, deleted bool) {
	c := Change{Index: m.Index, Service: name, Deleted: deleted}
	for i := len(m.Changes) - 1; i >= 0 && m.Changes[i].Index == m.Index; i-- {
		if m.Changes[i].Service == name {
			m.Changes = slices.Delete(m.Changes, i, i+1)
		}
	}
	m.Changes = append(m.Changes, c)
	// Within an index, in the order of stored keys.
	slices.SortStableFunc(m.Changes[m.firstOfIndex():], func(a, b Change) int {
		return strings.Compare(a.stored(), b.stored())
	})
}

func (m *Model) firstOfIndex() int {
	i := len(m.Changes)
	for i > 0 && m.Changes[i-1].Index == m.Index {
		i--
	}
	return i
}

func (c Change) stored() string {
	if c.Service != "" {
		return "svc:" + c.Service
	}
	return "kv:" + c.Key
}

// note records the net effect of an entry, ordered by key.
func (m *Model) note(before, after map[string]KV) {
	keys := map[string]bool{}
	for k, kv := range after {
		keys[k] = keys[k] || kv.Modify == m.Index
	}
	for k := range before {
		if _, still := after[k]; !still {
			keys[k] = true
		}
	}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		if keys[k] {
			kv, still := after[k]
			m.Changes = append(m.Changes, Change{
				Index:   m.Index,
				Key:     k,
				Deleted: !still,
				Value:   kv.Value,
				Time:    m.wall,
				Author:  m.author,
			})
		}
	}
	slices.SortStableFunc(m.Changes[m.firstOfIndex():], func(a, b Change) int {
		return strings.Compare(a.stored(), b.stored())
	})
}

func (m *Model) compare(state map[string]KV, c *command.Compare) bool {
	kv, exists := state[string(c.Key)]
	sign := 0
	switch c.Target {
	case command.Compare_EXISTS:
		return (exists == c.Exists) == (c.Operator == command.Compare_EQUAL)
	case command.Compare_VALUE:
		if !exists {
			return c.Operator == command.Compare_NOT_EQUAL
		}
		sign = strings.Compare(kv.Value, string(c.Value))
	case command.Compare_MODIFY_INDEX:
		sign = cmp.Compare(kv.Modify, c.Number)
	case command.Compare_CREATE_INDEX:
		sign = cmp.Compare(kv.Create, c.Number)
	case command.Compare_SESSION:
		sign = strings.Compare(kv.Session, string(c.Value))
	case command.Compare_LOCK_INDEX:
		if kv.Session == "" || m.checkDelay(string(c.Key)) != nil {
			kv.Lock = 0
		}
		sign = cmp.Compare(kv.Lock, c.Number)
	}
	switch c.Operator {
	case command.Compare_EQUAL:
		return sign == 0
	case command.Compare_NOT_EQUAL:
		return sign != 0
	case command.Compare_LESS:
		return sign < 0
	default:
		return sign > 0
	}
}
