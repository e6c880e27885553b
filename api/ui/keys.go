package ui

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/permission"
)

func folderLink(key string) string { return link("keys", "prefix", quote(folderOf(key))) }

func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

// maxCrumbs bounds the links to the folders of a key, which may have thousands.
const maxCrumbs = 8

type crumb struct{ Name, Prefix string }

func crumbs(key string) (all []crumb) {
	end := 0
	for _, name := range strings.SplitAfterN(folderOf(key), "/", maxCrumbs) {
		end += len(name)
		if name != "" {
			all = append(all, crumb{name, key[:end]})
		}
	}
	return all
}

// keysPage shows one level of a folder, the result of a search, or all keys below it with values.
func keysPage(c *call) error {
	prefix := unquote(c.get("prefix"))
	part := unquote(strings.TrimSpace(c.get("q")))
	o := kv.ListOptions{Prefix: []byte(prefix), After: []byte(c.get("after")), Contains: []byte(part)}
	d := data{"Key": prefix, "Folder": folderOf(prefix), "Search": part, "Flat": part != ""}
	next, full, err := listKeys(c, o, d)
	if err != nil {
		return err
	}
	d["Deletes"] = c.Caller().Allows(permission.OnAll(acl.Keys, acl.Write).For(o.Prefix))
	d["ReadsSome"] = c.Caller().Allows(permission.OnEach(acl.Read, acl.Keys).For(o.Prefix))
	d["ReadsAll"] = c.Caller().Allows(permission.OnAll(acl.Keys, acl.Read).For(o.Prefix))
	rest := link("keys", "prefix", quote(prefix), "q", quote(part), "values", d["Values"],
		"after", string(next), "at", c.at)
	switch {
	case next == nil:
	case part != "" && !full:
		d["Continue"], d["StoppedAt"] = rest, string(next)
	default:
		d["Next"] = rest
	}
	return c.page("keys", "Keys", d)
}

// listKeys adds a page of keys to d. full reports whether the page has reached its number of keys.
func listKeys(c *call, o kv.ListOptions, d data) (next []byte, full bool, err error) {
	if c.get("values") == "shown" {
		page, next, err := listValues(c, o)
		d["Keys"], d["Values"] = page, "shown"
		return next, len(page) == valuesPageSize, err
	}
	o.Limit = pageSize
	if len(o.Contains) == 0 {
		o.Separator = []byte("/")
	}
	page, next, err := c.ui.svc.KV.ListLastChanges(c.Context(), c.Caller(), c.readOptions(), o)
	d["Keys"] = page
	return next, len(page) == pageSize, err
}

// questionKeys is the number of keys that the question before deleting a folder names.
const questionKeys = 20

// deleteFolderPage names the first keys of a folder and its subfolders, and asks for confirmation.
func deleteFolderPage(c *call) error {
	prefix := c.get("prefix")
	o := kv.ListOptions{Prefix: []byte(prefix), Limit: questionKeys}
	listed, next, err := c.ui.svc.KV.ListLastChanges(c.Context(), c.Caller(), c.readAt(0), o)
	if err != nil {
		return err
	}
	d := data{"Key": prefix, "Folder": "", "Keys": listed, "Flat": true, "More": next != nil}
	return c.page("delete-folder", "Delete this folder?", d)
}

// entry is a key as pages show it; KV.ModifyIndex is 0 if it does not exist.
type entry struct {
	KV   *record.KV
	TTL  string // the remaining time
	Last kv.LastChange
}

func readEntry(c *call, key string, at uint64) (entry, error) {
	v, err := c.ui.svc.KV.Open(c.Context(), c.Caller(), c.readAt(at), []byte(key))
	if err != nil {
		return entry{}, err
	}
	defer v.Close()
	rec, err := v.KV([]byte(key))
	if errors.Is(err, kv.ErrKeyNotFound) {
		rec = new(record.KV)
	} else if err != nil {
		return entry{}, err
	}
	last := c.ui.svc.KV.LastChange(c.Context(), v, []byte(key))
	return entry{rec, c.left(rec.Deadline), last}, nil
}

// left returns the time until a deadline; "" if there is none.
func (c *call) left(deadline int64) string {
	if deadline == 0 {
		return ""
	}
	return round(time.Duration(deadline - c.Caller().Now()))
}

func mayWrite(c *call, key string) bool {
	return c.Caller().Allows(permission.OnNamed(acl.Keys, acl.Write).For([]byte(key)))
}

func newKeyPage(c *call) error {
	return c.page("editor", "New key", data{
		"Key":    c.get("key"),
		"New":    true,
		"Format": "text",
		"Text":   "",
		"KV":     new(record.KV),
	})
}

func keyPage(c *call) error {
	// Mixed line endings need hex only in the editor.
	return valuePage(c, "key", func(value []byte) string {
		return formatOf(bytes.ReplaceAll(value, []byte("\r\n"), []byte("\n")))
	})
}

func editPage(c *call) error { return valuePage(c, "editor", formatOf) }

// valuePage responds with a page that has the whole value of a key.
func valuePage(c *call, name string, chooseFormat func(value []byte) string) error {
	key := c.get("key")
	if err := c.Ticket().Take(admission.Planned, maxForm); err != nil {
		return err
	}
	e, err := readEntry(c, key, c.at)
	if err != nil {
		return err
	}
	format := chooseFormat(e.KV.Value)
	if c.get("format") == "hex" {
		format = "hex"
	}
	return c.page(name, quote(key), data{
		"Key": key, "KV": e.KV, "TTL": e.TTL, "Last": e.Last,
		"Format": format, "Text": encode(e.KV.Value, format), "Size": int64(len(e.KV.Value)),
		"Writes": c.at == 0 && mayWrite(c, key),
	})
}

// version is a version of a key, and its difference from the one before.
type version struct {
	kv.Version
	By   author
	Diff []line
	At   uint64 // an index in the history at which the key has this version
}

// compare sets Diff, as one of n on a page. older has the versions before v, the newest first.
func (v *version) compare(key string, older []kv.Version, n int) {
	switch {
	case v.KV.GetCreateIndex() == v.Index && len(older) == 0:
		v.Diff = diffVersions(nil, v.KV, n, diffLink(key, 0, v.At))
	case len(older) == 0:
		v.Diff = []line{note("The difference is unknown, because the previous version has left the history.")}
	default:
		v.Diff = diffVersions(older[0].KV, v.KV, n, diffLink(key, v.Index-1, v.At))
	}
}

func historyPage(c *call) error {
	key := c.get("key")
	h, err := c.ui.svc.KV.History(c.Context(), c.Caller(), c.readOptions(), []byte(key), 11)
	if err != nil {
		return err
	}
	now, err := readEntry(c, key, 0)
	if err != nil {
		return err
	}
	d := data{"Key": key, "Now": now, "Writes": mayWrite(c, key)}
	all := make([]version, len(h.Versions))
	for i, v := range h.Versions {
		all[i] = version{v, author(v.Author), nil, max(v.Index, h.Oldest)}
		// Where changes are missing, only the last index of a version is certain to be readable.
		if i > 0 {
			all[i].At = min(all[i].At, h.Versions[i-1].Index-1)
		} else if c.at != 0 {
			all[i].At = min(all[i].At, c.at)
		}
		all[i].compare(key, h.Versions[i+1:], len(all))
	}
	if last := len(all) - 1; h.Next != 0 { // the last one was only read for the diff
		d["Next"] = link("keys/history", "key", key, "at", all[last].At)
		all = all[:last]
	}
	if n := len(all); h.Next == 0 && (n == 0 || all[n-1].KV.GetCreateIndex() != all[n-1].Index) {
		d["CompleteAfter"] = h.Oldest
	}
	d["Versions"] = all
	return c.page("history", quote(key), d)
}
