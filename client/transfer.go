package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Conflict selects how an import treats a key, a service or a node that exists.
type Conflict = wire.Conflict

// The values of Conflict.
const (
	Overwrite      = wire.Overwrite      // it is replaced
	Skip           = wire.Skip           // it stays as it is
	FailOnConflict = wire.FailOnConflict // the import ends with ErrCASConflict
)

// ExportOptions select the keys of an export.
type ExportOptions struct {
	// Prefix of the keys; empty = all keys, and all services.
	Prefix string
}

// ImportOptions configure an import.
type ImportOptions struct {
	// Prefix limits the import to keys that begin with it, and excludes services. Empty =
	// everything.
	Prefix string
	// OnConflict; empty = Overwrite.
	OnConflict Conflict
	// From is the state with which the keys are compared, usually the From of a dry run. A key that
	// has changed since is a conflict, and is kept. With zero there are no conflicts.
	From Point
	// Partial writes the other keys if some are conflicts.
	Partial bool
	// DryRun checks and counts everything, and changes nothing.
	DryRun bool
	// Message is as in [Message]. The change of the keys carries it.
	Message string
}

// ImportResult is the result of an import, or the expected result of a dry run.
type ImportResult struct {
	wire.ImportResult
	// UpdatedKeys and ConflictKeys have the first ten of each, with their last changes.
	UpdatedKeys  []Difference `json:"updated_keys,omitempty"`
	ConflictKeys []Difference `json:"conflict_keys,omitempty"`
}

// Export writes all data, or the keys with a prefix, to w as one JSON document at one version, and
// returns the number of bytes. It only retries before the first byte; after a later error the
// document in w is incomplete. Options: At, Stale, WithMeta.
//
// The client's Timeout bounds each wait for the next bytes.
func (b Backups) Export(ctx context.Context, w io.Writer, o ExportOptions, options ...ReadOption) (int64, error) {
	req := &request{Method: http.MethodGet, Path: "/export"}
	if o.Prefix != "" {
		req.set("prefix", o.Prefix)
	}
	req.applyRead(options)
	return b.client.download(ctx, req, w)
}

// Import imports a document of Export, of any length, from r. The keys that differ are one change,
// which [Changes.Undo] reverts with the result's FirstIndex. Services and nodes have no undo.
//
// If r can seek, as a file can, Import first sends it as a dry run. So an invalid document changes
// nothing, and neither does a conflict, for which the result comes with ErrWithheld, unless Partial
// is set. A stream is sent once, and is written while it is read.
//
// After an error the result has the counts so far, and Error.Index names the unfinished change.
// A call with the result's From completes it. From is 0 after a failed dry run, and for a stream
// whose node has not responded. Import only retries as long as nothing of r was read.
//
// The client's Timeout bounds each wait while data is sent, and the wait for the response.
func (b Backups) Import(ctx context.Context, r io.Reader, o ImportOptions) (ImportResult, error) {
	file, start := seekable(r)
	if file == nil || o.DryRun {
		return b.sendImport(ctx, r, o, nil)
	}
	send := func(o ImportOptions, header http.Header) (ImportResult, error) {
		if _, err := file.Seek(start, io.SeekStart); err != nil {
			return ImportResult{}, fmt.Errorf("returning to the start of the document: %w", err)
		}
		return b.sendImport(ctx, r, o, header)
	}
	check := o
	check.DryRun = true
	plan, err := send(check, http.Header{"Prefer": {"return=minimal"}})
	if err == nil && plan.Conflicts > 0 && !o.Partial {
		plan, err = send(check, nil) // it also counts the withheld keys
	}
	if failed, ok := errors.AsType[*Error](err); ok {
		failed.Written = 0
	}
	if err != nil {
		return ImportResult{}, err
	}
	if plan.Conflicts > 0 && !o.Partial {
		plan.Services, plan.UpdatedServices, plan.Nodes = 0, 0, 0
		return plan, apicall.Withheld()
	}
	result, err := send(o, nil)
	if err != nil {
		result.From = plan.From
	}
	return result, err
}

// seekable returns r and its position if it can be read again, and otherwise nil.
func seekable(r io.Reader) (_ io.Seeker, start int64) {
	if file, ok := r.(*os.File); ok { // a terminal or a pipe may accept a seek without effect
		if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
			return nil, 0
		}
	}
	seeker, ok := r.(io.Seeker)
	if !ok {
		return nil, 0
	}
	start, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, 0
	}
	return seeker, start
}

func (b Backups) sendImport(ctx context.Context, r io.Reader, o ImportOptions, h http.Header) (ImportResult, error) {
	var result ImportResult
	req := &request{Method: http.MethodPost, Path: "/import", Header: h, ContentType: "application/json"}
	for name, value := range map[string]string{"prefix": o.Prefix, "on_conflict": string(o.OnConflict)} {
		if value != "" {
			req.set(name, value)
		}
	}
	req.setMessage(o.Message)
	req.setPoint("from", o.From)
	if o.Partial {
		req.set("partial", "true")
	}
	if o.DryRun {
		req.set("dry_run", "true")
		req.Read = true // it changes nothing
	}
	resp, err := b.client.upload(ctx, req, r)
	if err == nil {
		return result, req.decode(resp, &result)
	}
	// Errors also have the counts, if something was imported.
	hasCounts := resp != nil && json.Unmarshal(resp.Body, &result) == nil
	if hasCounts && result.Keys+result.Services+result.Nodes > 0 {
		apicall.MarkPartlyApplied(err)
	}
	if failed, ok := errors.AsType[*Error](err); ok && failed.Index > 0 {
		result.From = failed.Index - 1
	}
	return result, err
}
