package ui

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"time"

	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// yamlWait bounds the wait for Console.yamlSlot. It is longer than one check.
const yamlWait = 15 * time.Second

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

// checkSyntax checks a value in the language of its key, or else in that of the form.
func checkSyntax(c *call, key string, value []byte) (*syntax.Problem, error) {
	language := syntax.Of(key)
	if language == "" && c.get("format") == "json" {
		language = syntax.JSON
	}
	if language == syntax.YAML {
		c.Ticket().ReleaseWorker()
		select {
		case c.ui.yamlSlot <- struct{}{}:
			defer func() { <-c.ui.yamlSlot }()
		case <-time.After(yamlWait):
			return nil, apierror.Overloaded("the node is checking the YAML of other users: try again")
		case <-c.Context().Done():
			return nil, apierror.ErrClientGone
		}
	}
	return language.Check(c.Context(), value), nil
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
