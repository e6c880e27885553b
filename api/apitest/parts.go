package apitest

import (
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
)

// LargeChange writes the parts of one change, so that a test can put other writes between them.
type LargeChange struct {
	local *Local
	// Parts has the indexes of the written parts. The first names the change.
	Parts []uint64
}

// BeginLargeChange raises the log to a format that has large changes. It writes no part yet.
func (l *Local) BeginLargeChange() *LargeChange {
	raise := fsmtest.Raise()
	l.Apply0(raise.Message, raise.Type)
	return &LargeChange{local: l}
}

// Set writes a part that gives keys one value. The change stays unfinished.
func (c *LargeChange) Set(value string, keys ...string) {
	txn := &command.Txn{More: true}
	for _, key := range keys {
		txn.Then = append(txn.Then, fsmtest.Set(key, value))
	}
	c.write(txn)
}

// Finish writes the last part, which has no keys.
func (c *LargeChange) Finish() { c.write(&command.Txn{}) }

func (c *LargeChange) write(txn *command.Txn) {
	if len(c.Parts) > 0 {
		txn.Change = c.Parts[0]
	}
	c.Parts = append(c.Parts, c.local.Apply0(txn, command.Type_TYPE_TXN).Index)
}
