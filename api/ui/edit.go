package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/permission"
)

func saveKey(c *call) error {
	d, err := readEditor(c)
	if err != nil {
		return err
	}
	return put(c, d, "The key is saved.")
}

func readEditor(c *call) (draft, error) {
	value, err := decode(c.get("value"), c.get("format"))
	if err != nil {
		return draft{}, err
	}
	return readDraft(c, cmp.Or(c.get("key"), unquote(c.get("name"))), value)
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
	d, err := readDraft(c, key, old.KV.Value)
	if err != nil {
		return err
	}
	return put(c, d, fmt.Sprintf("The value of index %d is back.", old.KV.ModifyIndex))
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

// readDraft returns the write of a value with the other fields of the form.
func readDraft(c *call, key string, value []byte) (d draft, err error) {
	d.Put = kv.Put{Kind: kv.OpSet, Key: []byte(key), Value: value}
	if err := apierror.CheckKey("key", d.Key); err != nil {
		return d, err
	}
	// The write checks this too, but the check of the syntax comes first, and is expensive.
	needed := permission.OnNamed(acl.Keys, acl.Write).For(d.Key)
	if err := needed.Check(c.Caller().Identity()); err != nil {
		return d, err
	}
	if len(value) > keys.MaxValueLen {
		return d, apierror.TooLarge("the value is", keys.MaxValueLen)
	}
	d.CAS, err = readCAS(c)
	if err != nil {
		return d, err
	}
	d.Flags, err = c.number("flags")
	if err != nil {
		return d, err
	}
	d.TTL, err = wire.ParseDuration(cmp.Or(c.get("ttl"), "0"))
	if err != nil {
		return d, apierror.BadRequest("the TTL %v", err)
	}
	d.Problem, err = checkSyntax(c, key, value)
	return d, err
}

// put writes a draft, or responds with a review if the user must see or confirm something first.
func put(c *call, d draft, notice string) error {
	if d.Problem != nil && c.get("no_verify") == "" {
		return review(c, http.StatusBadRequest, d)
	}
	// The user may have typed while the review was on its way.
	if c.params.Has("reviewed") && c.get("reviewed") != d.Digest() {
		return review(c, http.StatusConflict, d)
	}
	_, err := c.ui.svc.KV.Put(c.Context(), c.writer(), d.Put)
	if isConflict(c, err) {
		return review(c, http.StatusConflict, d)
	}
	return c.done(err, link("keys/key", "key", string(d.Key)), notice)
}

func isConflict(c *call, err error) bool {
	return err != nil && c.FailureOf(err).Status == http.StatusConflict
}

// commit applies one operation.
func (c *call) commit(op *kv.Op) (*kv.TxnResult, error) {
	txn := &kv.Txn{Then: []*kv.Op{op}}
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
		return review(c, http.StatusConflict, draft{Put: kv.Put{Kind: kv.OpDelete, Key: []byte(key)}})
	}
	return c.done(err, link("keys/history", "key", key), "The key is deleted.")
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
		notice += " To undo this:\n" + wire.UndoCommand(res.Index, "")
	}
	return c.done(nil, folderLink(prefix[:len(prefix)-1]), notice)
}
