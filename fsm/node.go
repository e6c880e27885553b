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
func applyNodeSet(tx *entryTx, m *command.NodeSet) (*command.Result, error) {
	old, found, err := readNode(tx, m.Id)
	if err != nil {
		return nil, err
	}
	n := &record.Node{
		Id: m.Id, Name: m.Name, Address: m.Address, Uuid: m.Uuid, Addresses: storedPairs(m.Addresses), Meta: storedPairs(m.Meta),
		Member: m.Member, Lost: m.Lost, CreateIndex: tx.Index(), ModifyIndex: tx.Index(),
	}
	if found {
		n.CreateIndex = old.CreateIndex
	}
	res := answer(tx, command.Result_OK)
	res.CreateIndex = n.CreateIndex
	if n.ModifyIndex = old.ModifyIndex; found && proto.Equal(n, old) {
		return res, nil
	}
	n.ModifyIndex = tx.Index()
	return res, setRecord(tx, keys.NodeKey(m.Id), n)
}

func applyNodeDelete(tx *entryTx, m *command.NodeDelete) (*command.Result, error) {
	_, found, err := readNode(tx, m.Id)
	if err != nil {
		return nil, err
	}
	if !found {
		return answer(tx, command.Result_NODE_NOT_FOUND), nil
	}
	tx.Delete(keys.NodeKey(m.Id))
	return answer(tx, command.Result_OK), nil
}

func storedPairs(pairs []*command.Pair) (stored []*record.Pair) {
	for _, p := range pairs {
		stored = append(stored, &record.Pair{Key: p.Key, Value: p.Value})
	}
	return stored
}
