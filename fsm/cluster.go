package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// applyClusterInit sets the cluster's id, once. The same id again succeeds, because a proposer
// whose first response was lost tries again; another id is refused.
func applyClusterInit(tx *entryTx, m *command.ClusterInit) (*command.Result, error) {
	res := resultOf(tx, command.Result_OK)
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
		f.log.Error("cannot read the cluster id", "error", err)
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
	return resultOf(tx, command.Result_OK), nil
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

// DirectoryOf returns the id of a member's data directory, as this node has applied it. It returns
// "" if that is not known.
func (f *FSM) DirectoryOf(id string) (string, error) {
	view, err := f.db.View()
	if err != nil {
		return "", err
	}
	defer view.Close()
	var member record.Member
	_, err = keys.Read(view, keys.MemberKey(id), &member)
	return member.Incarnation, err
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
