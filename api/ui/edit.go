package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

func saveKey(c *call) error {
	value, err := decode(c.get("value"), c.get("format"))
	if err != nil {
		return err
	}
	return put(c, cmp.Or(c.get("key"), unquote(c.get("name"))), value, "The key is saved.")
}

// revertKey writes the value that a key had at an index.
func revertKey(c *call) error {
	key := c.get("key")
	old, err := readEntry(c, key, c.at)
	switch {
	case err != nil:
		return err
	case old.KV.ModifyIndex == 0:
		return kv.ErrKeyNotFound
	}
	return put(c, key, old.KV.Value, fmt.Sprintf("The value of index %d is back.", old.KV.ModifyIndex))
}

// number returns a parameter that is a whole number; 0 if it is empty.
func (c *call) number(name string) (uint64, error) {
	n, err := strconv.ParseUint(cmp.Or(c.get(name), "0"), 10, 64)
	if err != nil {
		return 0, apierror.BadRequest("%s must be a whole number", name)
	}
	return n, nil
}

// readCAS returns the version that the user has seen. Every write of a key has this condition.
func readCAS(c *call) (kv.CAS, error) {
	name := "cas"
	if c.get("replace") != "" {
		name = "replace"
	}
	index, err := c.number(name)
	return kv.CAS{Index: index, Given: true}, err
}

func put(c *call, key string, value []byte, notice string) (err error) {
	p := kv.Put{Kind: kv.OpSet, Key: []byte(key), Value: value, Message: c.get("message")}
	p.CAS, err = readCAS(c)
	if err != nil {
		return err
	}
	p.Flags, err = c.number("flags")
	if err != nil {
		return err
	}
	p.TTL, err = time.ParseDuration(cmp.Or(c.get("ttl"), "0"))
	if err != nil {
		return api.BadDuration("the TTL", "10m")
	}
	_, err = c.ui.svc.KV.Put(c.Context(), c.writer(), p)
	if isConflict(c, err) {
		return conflict(c, key, value)
	}
	return c.done(err, link("/ui/keys/key", "key", key), notice)
}

func isConflict(c *call, err error) bool {
	return err != nil && c.FailureOf(err).Status == http.StatusConflict
}

// conflict shows the version that a write would replace.
func conflict(c *call, key string, value []byte) error {
	now, err := readEntry(c, key, 0)
	if err != nil {
		return err
	}
	return c.render(http.StatusConflict, "conflict", data{"Now": now, "Diff": diff(now.KV.Value, value)})
}

// commit applies an operation with the message of the form.
func (c *call) commit(op *kv.Op) (*kv.TxnResult, error) {
	txn := &kv.Txn{Then: []*kv.Op{op}, Message: c.get("message")}
	return c.ui.svc.KV.Txn(c.Context(), c.writer(), txn)
}

func deleteKey(c *call) error {
	key := c.get("key")
	cas, err := readCAS(c)
	if err != nil {
		return err
	}
	_, err = c.commit(&kv.Op{Kind: kv.OpDelete, Key: []byte(key), Cas: &cas.Index})
	if isConflict(c, err) {
		return conflict(c, key, nil)
	}
	return c.done(err, link("/ui/keys/history", "key", key), "The key is deleted.")
}

func deleteFolder(c *call) error {
	prefix := c.get("prefix")
	if !strings.HasSuffix(prefix, "/") || unquote(c.get("confirm")) != prefix {
		return apierror.BadRequest("to delete the folder, type its name: %s", quote(prefix))
	}
	wantsUndo := c.get("without_undo") == ""
	if wantsUndo {
		undoable, err := c.ui.svc.KV.CanUndoDeletion(c.Context(), c.Caller(), []byte(prefix))
		if err != nil {
			return err
		}
		if !undoable {
			c.addSubjects()
			return c.render(http.StatusConflict, "no-undo", data{})
		}
	}
	res, err := c.commit(&kv.Op{Kind: kv.OpDeletePrefix, Key: []byte(prefix)})
	if err != nil {
		return err
	}
	notice := "The folder is deleted."
	if wantsUndo {
		notice += " To undo this:\n" + wire.UndoCommand(prefix, res.Index, res.Index)
	}
	return c.done(nil, folderLink(prefix[:len(prefix)-1]), notice)
}
