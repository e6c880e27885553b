package history

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/noise"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The class of a change decides whether the log shows it, and how long it stays in a full history.
// Package noise has the rules.

// classifyKey sets Since and the class in the change of a user's key.
func (s *changeSource) classifyKey(c *changelog.Change, w *Write) {
	change := noise.Change{
		Index:      c.Index,
		Key:        userKey(c.Key),
		Before:     decodeKV(c.Before, &s.decoded[0]),
		After:      decodeKV(c.After, &s.decoded[1]),
		Annotation: w.Annotation,
	}
	c.Since = change.Before.GetModifyIndex()
	c.Folder = bytes.LastIndexByte(c.Key, '/') + 1
	if w.DeletedPrefix > 0 { // one group, so that its undo stays whole
		change.DeletedPrefix = userKey(c.Key[:w.DeletedPrefix])
		c.Folder = w.DeletedPrefix
	}
	verdict := s.h.noise.Add(change)
	c.Author, c.Evidence = verdict.Author, verdict.Evidence
	switch {
	case verdict.Unchanged:
		c.Kind = changelog.Unchanged
	case verdict.Noise:
		c.Kind = changelog.Noise
	case w.DeletedPrefix > 0:
		c.Kind = changelog.PrefixDeleted
	case verdict.Settled:
		c.Kind = changelog.Settled
	default:
		c.Kind = changelog.Fresh
	}
}

func userKey(stored []byte) []byte { return stored[len(keys.KVPrefix):] }

// decodeKV decodes a record into kv, and returns kv. It returns nil for a record that is absent or
// invalid: the reader of the value gets that error.
func decodeKV(stored []byte, kv *record.KV) *record.KV {
	if stored == nil || keys.DecodeKVInto(stored, kv) != nil {
		return nil
	}
	return kv
}

// classifyOther is classifyKey for all other records. Those of one kind form a group.
func classifyOther(c *changelog.Change) {
	c.Kind = changelog.Noise
	c.Folder = bytes.IndexByte(c.Key, ':') + 1
	switch kind, _ := keys.KindOf(c.Key); kind {
	case keys.KindHeld:
		c.Folder = len(keys.HeldPrefix)
	case keys.KindBackups:
		c.Folder = len(c.Key)
	case keys.KindAnnotation:
		c.Kind, c.Folder = changelog.Annotation, len(c.Key)
		var annotation record.Annotation
		err := keys.DecodeRecord(c.After, &annotation)
		if err == nil && annotation.SortedFrom == c.Index {
			c.Kind = changelog.Landmark
		}
	}
}

// hasBecomeNoise is changelog.Options.HasBecomeNoise.
func (h *History) hasBecomeNoise(c *changelog.Change) bool {
	return c.Evidence != nil && h.noise.IsNoise(userKey(c.Key), c.Evidence)
}

// busyStreaksPath returns the file that keeps the noise hidden across a restart; "" if there is
// none.
func (h *History) busyStreaksPath() string {
	if h.opts.Root == "" || h.opts.Off {
		return ""
	}
	return filepath.Join(h.opts.Root, Dir, "busy")
}

func (h *History) loadBusyStreaks() {
	saved, err := h.keys.ReadFile(h.busyStreaksPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.log.Info("cannot read which keys were busy, so the log may show some of their changes", "error", err)
	}
	h.noise = noise.Load(saved, h.engine.Published())
}

// saveBusyStreaks does not sync the file, because its loss only makes some noise count as quiet.
func (h *History) saveBusyStreaks() {
	saved := h.noise.Save()
	if saved == nil || h.busyStreaksPath() == "" {
		return
	}
	if err := h.keys.WriteFile(h.busyStreaksPath(), saved); err != nil {
		h.log.Debug("cannot save which keys are busy; the next checkpoint tries again", "error", err)
	}
}
