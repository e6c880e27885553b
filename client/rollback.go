package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/apicall"
)

// RollbackOptions select the keys and the target of a rollback.
type RollbackOptions struct {
	// Prefix of the keys. It is empty if and only if All is set.
	Prefix string
	All    bool
	// To is the index whose state the keys get.
	To uint64
	// From is the index whose state is replaced; 0 = the newest. Later writes are kept. With the
	// From of a dry run, a rollback makes only the changes that the dry run has counted.
	From uint64
	// DryRun counts the keys and changes nothing.
	DryRun bool
}

// RollbackResult has the numbers of keys of a rollback.
type RollbackResult struct {
	// From is the index whose state was replaced. A rollback to it undoes this one.
	From uint64
	// Restored keys were missing, Reverted keys differed, and Deleted keys did not exist at To.
	Restored, Reverted, Deleted, Unchanged uint64
	// Skipped keys are held by a session, were to end with one, or have expired. Conflicts are keys
	// that another client has changed after From. The rollback writes neither.
	Skipped, Conflicts uint64
	// SkippedKeys and ConflictKeys have the first ten of each.
	SkippedKeys, ConflictKeys []string
}

// Rollback gives keys the values and flags that they had at an earlier index, with new, durable
// writes. It needs write permission for the whole prefix, and may take up to an hour. It is not
// atomic: after an error a part may be written, the result has only From, and the call may be
// repeated. A conflict is not an error. ErrCompacted means that the history does not reach back to
// To.
func (b Backups) Rollback(ctx context.Context, o RollbackOptions) (RollbackResult, error) {
	if o.From == 0 { // a fixed index makes retries safe
		page, err := b.client.ListKeys(ctx, ListOptions{Prefix: o.Prefix, PageSize: 1})
		if err != nil {
			return RollbackResult{}, err
		}
		o.From = page.Meta.Index
	}
	req := &request{Method: http.MethodPost, Path: "/rollback", Read: o.DryRun, Harmless: true, Extra: time.Hour}
	req.set("prefix", o.Prefix)
	req.set("all", strconv.FormatBool(o.All))
	req.set("dry_run", strconv.FormatBool(o.DryRun))
	req.setUint("from", o.From)
	req.setUint("to", o.To)
	var resp wire.RolledBack
	if err := b.client.call(ctx, req, &resp); err != nil {
		if !o.DryRun {
			apicall.MarkPartlyApplied(err)
		}
		return RollbackResult{From: o.From}, err
	}
	skipped, skippedErr := decodeKeyObjects(resp.SkippedKeys)
	conflicts, conflictsErr := decodeKeyObjects(resp.ConflictKeys)
	return RollbackResult{
		From: resp.From, Restored: resp.Restored, Reverted: resp.Reverted, Deleted: resp.Deleted, Unchanged: resp.Unchanged,
		Skipped: resp.Skipped, Conflicts: resp.Conflicts, SkippedKeys: skipped, ConflictKeys: conflicts,
	}, errors.Join(skippedErr, conflictsErr)
}

func decodeKeyObjects(all []wire.EncodedKey) (keys []string, err error) {
	for _, encoded := range all {
		key, err := encoded.DecodeKey()
		if err != nil {
			return nil, fmt.Errorf("decoding a key: %w", err)
		}
		keys = append(keys, string(key))
	}
	return keys, nil
}
