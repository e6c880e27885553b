package ui

import (
	"encoding/base64"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func keyPath(key string) string { return "/kv/" + url.PathEscape(key) }

func folderLink(key string) string { return link("/ui/keys", "prefix", quote(folderOf(key))) }

func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

// maxCrumbs bounds the links to the folders of a key, which may have thousands.
const maxCrumbs = 8

type crumb struct{ Name, Prefix string }

func crumbs(key string) (all []crumb) {
	end := 0
	for _, name := range strings.SplitAfterN(folderOf(key), "/", maxCrumbs) {
		if end += len(name); name != "" {
			all = append(all, crumb{name, key[:end]})
		}
	}
	return all
}

func keysPage(c *call) error {
	prefix := unquote(c.get("prefix"))
	var list struct {
		Keys     []string
		Encoding string `json:"keys_encoding"`
		Next     string
	}
	if err := c.read(&list, "/kv", "prefix", prefix, "separator", "/", "limit", pageSize, "after", c.get("after")); err != nil {
		return err
	}
	for i := 0; list.Encoding != "" && i < len(list.Keys); i++ {
		key, err := base64.StdEncoding.DecodeString(list.Keys[i])
		if err != nil {
			return err
		}
		list.Keys[i] = string(key)
	}
	d := data{"Key": prefix, "Folder": folderOf(prefix), "Keys": list.Keys}
	if list.Next != "" {
		d["Next"] = link("/ui/keys", "prefix", quote(prefix), "after", list.Next, "at", c.at)
	}
	return c.page("keys", "Keys", d)
}

// entry is a key as the editor shows it; KV.ModifyIndex is 0 if it does not exist.
type entry struct {
	KV  *record.KV
	TTL string // what is left of it
}

func readEntry(c *call, key string, at uint64) (entry, error) {
	if err := c.Require(api.OnNamed(acl.Keys, acl.Read, key)); err != nil {
		return entry{}, err
	}
	v, _, err := c.Read(api.ReadRequest{Stale: c.stale, At: at})
	if err != nil {
		return entry{}, err
	}
	defer v.Close()
	kv, err := v.KV([]byte(key))
	if errors.Is(err, mvcc.ErrKeyNotFound) {
		return entry{KV: new(record.KV)}, nil
	}
	return entry{kv, c.left(kv.GetDeadline())}, err
}

// left returns the time until a deadline; "" if there is none.
func (c *call) left(deadline int64) string {
	if deadline == 0 {
		return ""
	}
	return round(time.Duration(deadline - c.Node().ClusterTime()))
}

func newKeyPage(c *call) error {
	return c.page("key", "New key", data{"Key": c.get("key"), "New": true, "Writes": true, "Format": "text", "KV": new(record.KV)})
}

func keyPage(c *call) error {
	key := c.get("key")
	if err := api.Reserve(c.Request, maxForm); err != nil { // the page has the form with the value
		return err
	}
	e, err := readEntry(c, key, c.at)
	if err != nil {
		return err
	}
	format := formatOf(e.KV.Value)
	if c.get("format") == "hex" {
		format = "hex"
	}
	return c.page("key", quote(key), data{
		"Key": key, "KV": e.KV, "TTL": e.TTL, "Format": format, "Text": encode(e.KV.Value, format), "Size": int64(len(e.KV.Value)),
		"Writes": c.at == 0 && c.Allows(api.OnNamed(acl.Keys, acl.Write, key)), "SeesSessions": c.Allows(api.On(acl.Sessions, acl.Write)),
	})
}

// version is a version of a key, and its difference from the one before.
type version struct {
	client.Version
	Diff []line
	At   uint64 // an index in the history at which the key has this version
}

func historyPage(c *call) error {
	key := c.get("key")
	var h client.History
	if err := c.read(&h, keyPath(key), "history", true, "limit", 11); err != nil {
		return err
	}
	now, err := readEntry(c, key, 0)
	if err != nil {
		return err
	}
	d := data{"Key": key, "Now": now, "Writes": c.Allows(api.OnNamed(acl.Keys, acl.Write, key))}
	all := make([]version, len(h.Versions))
	var before []byte
	for i, v := range slices.Backward(h.Versions) {
		all[i], before = version{v, diff(before, v.Entry.Value), max(v.Index, h.OldestIndex)}, v.Entry.Value
	}
	if last := len(all) - 1; h.Next != 0 { // the last one was only read for the diff
		d["Next"], all = link("/ui/keys/history", "key", key, "at", all[last].At), all[:last]
	}
	d["Versions"] = all
	return c.page("history", quote(key), d)
}

func activityPage(c *call) error {
	return c.page("activity", "Activity", data{"Prefix": url.QueryEscape(unquote(c.get("prefix")))})
}

func events(c *call) error {
	return c.relay("/watch?" + url.Values{"prefix": {c.get("prefix")}, "from": {c.get("from")}}.Encode())
}
