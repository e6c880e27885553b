package kv

import (
	"context"
	"errors"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

// LastChange is the newest Version of a key, without its KV. Its index is 0 if it is unknown.
type LastChange struct {
	Version
	// InHistory is set if this node is sure to have the key's state before the change.
	InHistory bool
}

// Listed is a key or a folder. Last is unknown for a folder, and for a key that the caller may not
// read.
type Listed struct {
	Name string
	Last LastChange
}

// ListLastChanges is List with the last change of each key. o must have a Limit. The author is
// stored with the value, so a page also ends after 8 MiB of values. It keeps none of them.
func (k *KV) ListLastChanges(
	ctx context.Context, c *request.Caller, read request.ReadOptions, o ListOptions,
) (page []Listed, next []byte, err error) {
	v, err := k.openList(ctx, c, read, o)
	if err != nil {
		return nil, nil, err
	}
	defer v.Close()
	next, err = Walk(c, v, o, func(name []byte, _ *record.KV) error {
		page = append(page, Listed{Name: string(name)})
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	size := 0
	for i := range page {
		if size >= maxPage {
			return page[:i], []byte(page[i-1].Name), nil
		}
		key := []byte(page[i].Name)
		if o.folderOf(key) != nil {
			continue
		}
		kv, err := v.KV(key)
		if errors.Is(err, ErrKeyNotFound) { // the caller may only list it
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		size += len(kv.Value)
		page[i].Last = k.describeChange(v, key, versionOf(kv))
	}
	return page, next, nil
}

// LastChange returns the last write or deletion of a key in a view of Open. A change that cannot be
// read is unknown, so that a damaged history does not keep users from their keys.
func (k *KV) LastChange(ctx context.Context, v request.View, key []byte) LastChange {
	version, err := newestVersion(ctx, v, key)
	if err != nil || version.Index == 0 {
		return LastChange{}
	}
	version.KV = nil
	return k.describeChange(v, key, version)
}

// describeChange adds what the history knows about a version, if anything.
func (k *KV) describeChange(v request.View, key []byte, version Version) LastChange {
	annotation, err := v.Annotation(version.Index) // nil before the history, which a restore begins anew
	if err != nil || annotation == nil {
		return LastChange{Version: version}
	}
	version.setAnnotation(annotation)
	oldest := k.node.History().Oldest(keys.KVKey(key))
	return LastChange{Version: version, InHistory: version.Index > oldest}
}
