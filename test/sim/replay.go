package sim

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// version is the model's state after an entry.
type version struct {
	index uint64
	// stamp is the cluster time of the entry.
	stamp time.Duration
	// wall is the leader's wall-clock time of the entry, in microseconds.
	wall int64
	// message and undoes are those of the entry's transaction.
	message string
	undoes  uint64
	// change names the large change of which the entry is a part; 0 = none. more is set unless it
	// is the last part.
	change uint64
	more   bool
	author string
	// independent is set if several parts of the entry have changed keys.
	independent bool
	// now is the cluster time in the state, in nanoseconds.
	now    int64
	keys   map[string]fsmtest.KV
	leases map[string]fsmtest.Lease
	// services has the instances by "name/id".
	services map[string]*record.Service
	sessions map[string]*record.Session
	// revoked has the create indexes of the sessions whose owners were revoked.
	revoked []uint64
	// host is the node hostName.
	host host
	// changes are the events of the entry.
	changes []fsmtest.Change
	// restored is set if the entry has replaced the state by the backup with backupIndex.
	restored    bool
	backupIndex uint64
	// fastForwarded is set if the index of that restore is above the index of its entry.
	fastForwarded bool
}

// outcome is the model's result of an entry that a client has caused.
type outcome struct {
	// entry is the index of the entry. The result has an earlier one for a repeated idempotency
	// key, and a later one for a restore.
	entry  uint64
	result *command.Result
	// deleted has the number of keys for each deletion of a prefix.
	deleted []uint64
}

// hadEffect reports whether the entry has changed the state as its client asked.
func (o outcome) hadEffect() bool {
	return o.result.Code == command.Result_OK && o.result.Index >= o.entry
}

// truth is what the cluster's log means according to the model.
type truth struct {
	log      []logEntry
	versions []version // in order of index
	// outcomes has the entries of each identity.
	outcomes map[string][]outcome
	// parts has the ascending indexes of each large change, by its name.
	parts map[uint64][]uint64
	// deletesKeys is true for the id of a session whose end deletes its keys.
	deletesKeys map[string]bool
	// starts has the indexes of the restores, and of the entries that drop the whole history.
	starts []uint64
	drops  prefixDrops
	// logEvents has the restores and the drops, the oldest first.
	logEvents []loggedEvent
	// revokedAt has the index of the first revocation in the life of a session, by its id.
	revokedAt map[string]uint64
	// deniedLogins has the indexes at which a denied name has got a token.
	deniedLogins []uint64
}

// at returns the state at an index.
func (t *truth) at(index uint64) *version { return &t.versions[t.after(index)-1] }

// between returns the state at the index first, and the later ones up to last.
func (t *truth) between(first, last uint64) []version {
	return t.versions[t.after(first)-1 : t.after(max(first, last))]
}

// after returns the position of the first version above an index.
func (t *truth) after(index uint64) int {
	return sort.Search(len(t.versions), func(i int) bool { return t.versions[i].index > index })
}

// logEntry is a decoded command.
type logEntry struct {
	fsmtest.Command
	index uint64
	// author is the name of the token, or the stated name with its suffix; "" if the token is gone.
	author string
}

// mergeJournal returns the commands that the nodes have applied, in order and each once.
func mergeJournal(journal []Applied) ([]logEntry, error) {
	journal = slices.Clone(journal)
	slices.SortStableFunc(journal, func(a, b Applied) int { return cmp.Compare(a.Index, b.Index) })
	var log []logEntry
	for i, e := range journal {
		if i > 0 && journal[i-1].Index == e.Index {
			if other := journal[i-1]; !bytes.Equal(other.Data, e.Data) || !bytes.Equal(other.Stamp, e.Stamp) {
				return nil, fmt.Errorf("%s and %s have applied different entries at index %d: %.80q and %.80q",
					other.Node, e.Node, e.Index, other.Data, e.Data)
			}
			continue
		}
		if e.Configuration {
			continue
		}
		c, err := decodeEntry(e)
		if err != nil {
			return nil, fmt.Errorf("decoding entry %d of %s: %w", e.Index, e.Node, err)
		}
		log = append(log, c)
	}
	return log, nil
}

func decodeEntry(applied Applied) (logEntry, error) {
	e, err := command.Decode(applied.Data)
	if err != nil {
		return logEntry{}, err
	}
	if !e.Header.HasIdentity() {
		return logEntry{}, command.ErrNoIdentity
	}
	c := fsmtest.Command{
		Type: e.Type, Message: command.New(e.Type),
		Key: e.Header.GetIdempotencyKey(), Client: e.Header.GetClient(), Request: e.Header.GetRequest(),
		Token: e.Header.GetToken(), TokenVersion: e.Header.GetTokenVersion(), StatedName: e.Header.GetStatedName(),
	}
	times, err := command.DecodeStamp(applied.Stamp)
	if err != nil {
		return logEntry{}, err
	}
	c.Stamp, c.Wall = times.Cluster, times.Wall
	return logEntry{Command: c, index: applied.Index}, proto.Unmarshal(e.Payload, c.Message)
}

// replayer applies a log to the model.
type replayer struct {
	truth
	model *fsmtest.Model
	// backups has the model's state at the index of each backup that is restored; nil until the
	// replay has passed the index.
	backups map[uint64]*fsmtest.Backup
	upload  upload
	// revocations say which sessions must end if a restore brings them back.
	revocations []func(*record.Session) bool
}

// upload is the restore whose pieces the state has.
type upload struct {
	id     string
	pieces uint64
	// backupIndex is from the header in the first piece.
	backupIndex uint64
}

// replay applies the entries that the nodes have applied to the model.
func replay(journal []Applied) (*truth, error) {
	log, err := mergeJournal(journal)
	if err != nil {
		return nil, err
	}
	r := &replayer{model: fsmtest.NewModel(), backups: map[uint64]*fsmtest.Backup{}}
	r.log = log
	r.revokedAt = map[string]uint64{}
	r.deletesKeys = map[string]bool{}
	r.parts = map[uint64][]uint64{}
	r.versions, r.outcomes = []version{{}}, map[string][]outcome{}
	for _, e := range log {
		if index, ok := backupIndexOf(e.Message); ok {
			r.backups[index] = nil
		}
		if create, ok := e.Message.(*command.SessionCreate); ok {
			r.deletesKeys[create.Id] = create.Behavior == command.SessionCreate_DELETE
		}
	}
	for i := range log {
		e := &log[i]
		e.author = r.model.AuthorOf(e.Command)
		e.Operator = !slices.Contains(tenants, e.author) // the flag in the header could be wrong
		if e.index > r.model.Index {                     // entries up to the index of a restore have no effect
			r.saveBackups(e.index)
			r.apply(*e)
		}
	}
	return &r.truth, nil
}

// backupIndexOf returns the index of the backup, if m is the first piece of a restore.
func backupIndexOf(m proto.Message) (uint64, bool) {
	step, ok := m.(*command.Restore)
	if !ok || step.Step != command.Restore_CHUNK || step.Seq > 0 {
		return 0, false
	}
	header, err := snapshot.PeekHeader(bufio.NewReaderSize(bytes.NewReader(step.Data), snapshot.MaxHeaderBytes))
	return header.Index, err == nil
}

// saveBackups saves the present state for the backups whose index is before the next entry.
func (r *replayer) saveBackups(next uint64) {
	for index, backup := range r.backups {
		if backup == nil && index < next {
			r.backups[index] = r.model.Backup()
		}
	}
}

func (r *replayer) apply(e logEntry) {
	if !r.authorizes(e) {
		return
	}
	switch m := e.Message.(type) {
	case *command.Acl:
		r.applyACL(e, m)
	case *command.Restore:
		r.restoreStep(e, m)
	case *command.HistoryDrop:
		r.addLogEvent(e, "history_drop", e.index, m.Prefix)
		if len(m.Prefix) == 0 {
			r.starts = append(r.starts, e.index)
		} else { // a run has too few prefixes to reach their limit
			r.drops = append(r.drops, prefixDrop{string(m.Prefix), e.index})
		}
	case *command.FormatRaise:
		r.applyToModel(e)
	case *command.Bulk:
		r.applyBulk(e, m)
	case *command.Batch:
		if concernsHost(m) {
			r.applyToModel(e)
		}
	case *command.Txn, *command.SessionCreate, *command.SessionRenew, *command.SessionDestroy, *command.Tick,
		*command.LockDelayEnd, *record.Service, *command.Heartbeat, *command.ServiceDelete:
		result := r.applyToModel(e)
		// Nodes propose ticks, empty transactions and some ends of sessions by themselves.
		end, _ := m.(*command.SessionDestroy)
		if proto.Size(m) > 0 && e.Type != command.Type_TYPE_TICK && end.GetAuthor() == "" {
			r.addOutcome(identityOf(m, e.Key, e.author), outcome{e.index, result, r.model.Deleted[result.Index]})
		}
	}
	// The other commands concern members and backups, and change no key, session or instance.
}

// applyBulk gives each part its own outcome, so the checks treat it as if it were alone. It omits
// the idempotency key, which is not that of any write.
func (r *replayer) applyBulk(e logEntry, bulk *command.Bulk) {
	result := r.applyToModel(e)
	v := r.at(e.index)
	v.independent = v.changingParts(bulk) > 1
	for i, part := range result.Parts {
		if part.Code == command.Result_SKIPPED || result.Index != e.index {
			continue
		}
		part = proto.CloneOf(part)
		part.Index = e.index
		r.addOutcome(identityOf(bulk.Parts[i], "", e.author), outcome{entry: e.index, result: part})
	}
}

// changingParts counts the parts of the version's entry that have changed a key. It relies on
// checkIndependent: no two parts write the same key.
func (v *version) changingParts(bulk *command.Bulk) (n int) {
	changed := map[string]bool{}
	for _, e := range v.events("") {
		changed[e.entry.Key] = true
	}
	hasChanged := func(op *command.Op) bool { return changed[string(op.Key)] }
	for _, part := range bulk.Parts {
		if slices.ContainsFunc(slices.Concat(part.Then, part.Else), hasChanged) {
			n++
		}
	}
	return n
}

func (r *replayer) applyToModel(e logEntry) *command.Result {
	r.model.Index, r.model.Changes = e.index-1, nil
	result := r.model.Apply(e.Command)
	v := r.addVersion(e)
	txn, _ := e.Message.(*command.Txn)
	if result.GetCode() == command.Result_OK && (txn.GetMore() || txn.GetChange() != 0) {
		v.change, v.more = cmp.Or(txn.Change, v.index), txn.More
		r.parts[v.change] = append(r.parts[v.change], v.index)
	}
	return result
}

// restoreSkip must equal the unexported constant of package fsm, which is part of the log's format.
const restoreSkip = 1 << 16

// restoreStep applies a step of a restore. A step may be repeated, or come after another restore
// has begun; it then has no effect.
func (r *replayer) restoreStep(e logEntry, step *command.Restore) {
	if step.Id != r.upload.id {
		if step.Step == command.Restore_BEGIN {
			r.upload = upload{id: step.Id}
		}
		return
	}
	switch {
	case step.Step == command.Restore_CHUNK && step.Seq == r.upload.pieces:
		r.upload.pieces++
		if index, ok := backupIndexOf(step); ok {
			r.upload.backupIndex = index
		}
	case step.Step == command.Restore_COMMIT && step.Chunks == r.upload.pieces:
		r.restore(e, step.Index, r.upload.backupIndex)
		r.upload = upload{}
	case step.Step == command.Restore_ABORT:
		r.upload = upload{}
	}
}

// restore applies a COMMIT. wanted is the index that its proposer has derived from the clock.
func (r *replayer) restore(e logEntry, wanted, backupIndex uint64) {
	index := e.index
	if max(wanted, backupIndex) >= e.index {
		index = max(wanted, max(e.index, backupIndex)+restoreSkip)
	}
	r.model.Changes = nil
	r.model.Restore(r.backups[backupIndex], index, e.Stamp)
	r.starts = append(r.starts, index)
	r.addLogEvent(e, "restore", index, nil)
	v := r.addVersion(e)
	v.revoked = r.at(backupIndex).revoked // a restore undoes every later end of a session
	for _, ends := range r.revocations {
		r.revoke(v, ends)
	}
	v.restored, v.backupIndex, v.fastForwarded = true, backupIndex, index > e.index
	r.addOutcome(restoreIdentity(backupIndex), outcome{entry: e.index, result: &command.Result{Index: index}})
}

func (r *replayer) addVersion(e logEntry) *version {
	m := r.model
	txn, _ := e.Message.(*command.Txn)
	r.versions = append(r.versions, version{
		index:    m.Index,
		stamp:    time.Duration(e.Stamp),
		wall:     e.Wall,
		now:      m.Registry.Now,
		keys:     m.Keys(),
		changes:  m.Changes,
		leases:   maps.Clone(m.Registry.Leases),
		services: maps.Clone(m.Registry.Services),
		host:     hostFrom(m.Registry.Nodes[hostName], m.Registry.Checks[hostLease]),
		message:  txn.GetMessage(),
		undoes:   txn.GetUndoes(),
		author:   e.author,
		sessions: maps.Clone(m.Registry.Sessions),
		revoked:  r.versions[len(r.versions)-1].revoked,
	})
	return &r.versions[len(r.versions)-1]
}

func (t *truth) addOutcome(identity string, o outcome) {
	t.outcomes[identity] = append(t.outcomes[identity], o)
}
