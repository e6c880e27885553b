package fsm

import (
	"fmt"
	"slices"
	"sync"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// applyClusterInit sets the cluster's id, once. The same id again succeeds,
// because a proposer whose first answer was lost tries again; another id is
// refused.
func applyClusterInit(tx *entryTx, m *command.ClusterInit) (*command.Result, error) {
	res := answer(tx, command.Result_OK)
	var have record.Cluster
	found, err := tx.read(keys.ClusterKey(), &have)
	if err != nil {
		return nil, err
	}
	if !found {
		return res, setRecord(tx, keys.ClusterKey(), &record.Cluster{Id: m.ClusterId, CreateIndex: tx.Index()})
	}
	if have.Id != m.ClusterId {
		res.Code, res.Succeeded = command.Result_WRONG_CLUSTER, false
	}
	return res, nil
}

// ClusterID is the cluster's id as this node has applied it, or "" before the
// entry that sets it.
func (f *FSM) ClusterID() string {
	view, err := f.db.View()
	if err != nil {
		return ""
	}
	defer view.Close()
	id, err := clusterID(view)
	if err != nil {
		f.log.Error("reading cluster id", "error", err)
	}
	return id
}

func clusterID(view *mvcc.View) (string, error) {
	var c record.Cluster
	_, err := keys.Read(view, keys.ClusterKey(), &c)
	return c.Id, err
}

// applyMemberSet stores the addresses of a node, also when they have changed.
func applyMemberSet(tx *entryTx, m *command.MemberSet) (*command.Result, error) {
	err := setRecord(tx, keys.MemberKey(m.Id), &record.Member{
		Id:          m.Id,
		RaftAddress: m.RaftAddress,
		ApiAddress:  m.ApiAddress,
		WantVoter:   m.WantVoter,
		Incarnation: m.Incarnation,
		ModifyIndex: tx.Index(),
	})
	if err != nil {
		return nil, err
	}
	return answer(tx, command.Result_OK), nil
}

// applyMemberRemove removes the record of a node. Succeeded says whether there
// was one.
func applyMemberRemove(tx *entryTx, m *command.MemberRemove) (*command.Result, error) {
	_, found, err := tx.Get(keys.MemberKey(m.Id))
	if err != nil {
		return nil, fmt.Errorf("reading member %q: %w", m.Id, err)
	}
	if found {
		tx.Delete(keys.MemberKey(m.Id))
	}
	return &command.Result{Index: tx.Index(), Succeeded: found}, nil
}

// Members returns the members in a view, ordered by id.
func Members(view *mvcc.View) ([]*record.Member, error) {
	var members []*record.Member
	err := view.Scan(keys.MemberPrefix(), nil, func(_, value []byte) error {
		m := new(record.Member)
		if err := keys.DecodeRecord(value, m); err != nil {
			return err
		}
		members = append(members, m)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading members: %w", err)
	}
	return members, nil
}

// formats says which format the log has at an index. It is record.Format in memory, so
// that applying an entry does not have to read it. A replay gets the same format for
// the same index, even if the engine already has later entries.
type formats struct {
	mu    sync.RWMutex
	since []uint64
}

func (f *formats) at(index uint64) uint32 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	format := command.Format1
	for _, raised := range f.since {
		if raised < index {
			format++
		}
	}
	return format
}

func (f *formats) set(since []uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.since = since
}

// applyFormatRaise raises the format for the entries after this one. It never lowers
// it.
func applyFormatRaise(tx *entryTx, m *command.FormatRaise) (*command.Result, error) {
	if m.Format > command.NewestFormat {
		return nil, fmt.Errorf("%w: the log continues in format %d, this version reads up to %d", command.ErrUndecodable, m.Format, command.NewestFormat)
	}
	res := answer(tx, command.Result_OK)
	var rec record.Format
	if _, err := tx.read(keys.FormatKey(), &rec); err != nil {
		return nil, err
	}
	have := command.Format1 + uint32(len(rec.Since))
	if m.Format <= have {
		return res, nil
	}
	for range m.Format - have {
		rec.Since = append(rec.Since, tx.Index())
	}
	tx.formats.set(slices.Clone(rec.Since))
	return res, setRecord(tx, keys.FormatKey(), &rec)
}

// Format returns the format of the next entry, as far as this node has applied the log.
func (f *FSM) Format() uint32 { return f.formats.at(f.db.Published() + 1) }

// load reads the formats from the engine, at the start and after the state was replaced.
func (f *formats) load(db *mvcc.DB) error {
	view, err := db.View()
	if err != nil {
		return fmt.Errorf("reading the log's format: %w", err)
	}
	defer view.Close()
	var rec record.Format
	if _, err := keys.Read(view, keys.FormatKey(), &rec); err != nil {
		return err
	}
	f.set(rec.Since)
	return nil
}
