package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func readNode(tx *entryTx, id string) (*record.Node, bool, error) {
	n := new(record.Node)
	found, err := tx.read(keys.NodeKey(id), n)
	return n, found, err
}

// applyNodeSet registers a node or replaces its record. The same record again changes nothing.
func applyNodeSet(tx *entryTx, m *record.Node) (*command.Result, error) {
	old, found, err := readNode(tx, m.Id)
	if err != nil {
		return nil, err
	}
	n := proto.CloneOf(m)
	n.CreateIndex = tx.Index()
	if found {
		n.CreateIndex = old.CreateIndex
	}
	switch {
	case !n.Lost:
		n.LostTime = 0
	case old.Lost:
		n.LostTime = old.LostTime
	default:
		n.LostTime = tx.stamp.Wall
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = n.CreateIndex
	n.ModifyIndex = old.ModifyIndex // so that only the content is compared
	if found && proto.Equal(n, old) {
		return res, nil
	}
	n.ModifyIndex = tx.Index()
	return res, setRecord(tx, keys.NodeKey(m.Id), n)
}

// ensureSharedNode creates the record of the shared node when the first instance, check or session
// belongs to it. Until then the catalog has only the nodes that Consul would have.
func ensureSharedNode(tx *entryTx, id string) error {
	if id != record.SharedNode {
		return nil
	}
	_, err := applyNodeSet(tx, record.Shared())
	return err
}

func applyNodeDelete(tx *entryTx, m *command.NodeDelete) (*command.Result, error) {
	_, found, err := readNode(tx, m.Id)
	if err != nil {
		return nil, err
	}
	if !found {
		return resultOf(tx, command.Result_NODE_NOT_FOUND), nil
	}
	tx.Delete(keys.NodeKey(m.Id))
	return resultOf(tx, command.Result_OK), nil
}
