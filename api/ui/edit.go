package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/client"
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
	var old client.Entry
	if err := c.read(&old, keyPath(c.get("key"))); err != nil {
		return err
	}
	return put(c, old.Key, old.Value, fmt.Sprintf("The value of index %d is back.", old.ModifyIndex))
}

// cas returns the version that the user has seen. No write of a key is without one.
func cas(c *call) string { return cmp.Or(c.get("replace"), c.get("cas"), "0") }

func put(c *call, key string, value []byte, message string) error {
	err := c.write(http.MethodPut, link(keyPath(key), "cas", cas(c), "flags", c.get("flags"), "ttl", c.get("ttl")), value)
	if hasStatus(err, http.StatusConflict) {
		return conflict(c, key, value)
	}
	return c.done(err, link("/ui/keys/key", "key", key), message)
}

// conflict shows the version that a write would replace.
func conflict(c *call, key string, value []byte) error {
	var now client.Entry
	if err := c.ask(http.MethodGet, keyPath(key), nil, &now); err != nil && !hasStatus(err, http.StatusNotFound) {
		return err
	}
	return c.render(http.StatusConflict, "conflict", data{"Now": now, "Diff": diff(now.Value, value)})
}

func deleteKey(c *call) error {
	key := c.get("key")
	err := c.write(http.MethodDelete, link(keyPath(key), "cas", cas(c)), nil)
	if hasStatus(err, http.StatusConflict) {
		return conflict(c, key, nil)
	}
	return c.done(err, link("/ui/keys/history", "key", key), "The key is deleted.")
}

func deleteFolder(c *call) error {
	prefix := c.get("prefix")
	if !strings.HasSuffix(prefix, "/") || unquote(c.get("confirm")) != prefix {
		return refuse("to delete the folder, type its name: %s", quote(prefix))
	}
	err := c.write(http.MethodDelete, link("/kv", "prefix", prefix), nil)
	return c.done(err, folderLink(prefix[:len(prefix)-1]), "The folder is deleted.")
}
