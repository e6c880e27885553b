package ui

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"

	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/service/kv"
)

// draft is a write that a form asks for. Its Problem is nil if the value parses.
type draft struct {
	kv.Put
	Problem *syntax.Problem
}

// Digest identifies what a review shows. The form sends it back as the parameter reviewed.
func (d draft) Digest() string {
	sum := sha256.New()
	fmt.Fprintf(sum, "%q %d %d %s", d.Key, d.Flags, d.TTL, d.Value)
	return hex.EncodeToString(sum.Sum(nil))
}

// checkSyntax checks a value as an edit of the stored one. The form can ask for JSON as well,
// unless the key's ending names the language.
func checkSyntax(c *call, key string, value []byte) (*syntax.Problem, error) {
	if syntax.Of(key) == "" && c.get("format") == "json" {
		if problem := syntax.JSON.Check(c.Context(), value); problem != nil {
			return problem, nil
		}
	}
	now, err := readEntry(c, key, 0)
	if err != nil {
		return nil, err
	}
	return c.ui.svc.KV.CheckSyntax(c.Context(), c.Caller(), syntax.Edit{Key: key, Old: now.KV.Value, New: value})
}

// reviewKey shows what saveKey would do with the same form.
func reviewKey(c *call) error {
	d, err := readEditor(c)
	if err != nil {
		return err
	}
	return review(c, http.StatusOK, d)
}

// review compares a draft with the newest version of its key. It asks for consent if the value does
// not parse, or if the user has not seen that version before.
func review(c *call, status int, d draft) error {
	if !c.Caller().HasSubject() {
		c.addSubjects()
	}
	opened, err := c.number("cas")
	if err != nil {
		return err
	}
	now, err := readEntry(c, string(d.Key), 0)
	if err != nil {
		return err
	}
	if err := c.Ticket().AcquireWorker(); err != nil { // bounds the memory of all differences
		return err
	}
	return c.render(status, "review", data{
		"Key": string(d.Key), "Draft": d, "Now": now, "Diff": diff(now.KV.Value, d.Value),
		"Conflict": now.KV.ModifyIndex != opened,
		"Refused":  status != http.StatusOK,
		"Deletes":  d.Kind == kv.OpDelete,
	})
}
