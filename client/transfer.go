package client

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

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
	// DryRun checks everything and changes nothing.
	DryRun bool
	// Message is as in [Message]. Each change of keys carries it.
	Message string
}

// ImportResult is the result of an import, or the expected result of a dry run.
type ImportResult = wire.ImportResult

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

// Import imports a document of Export, of any length, from r. It is not atomic: the result says how
// much was imported, even if there is an error. It only retries as long as nothing of r was read,
// as when a busy node refuses it. With Overwrite the caller may repeat it.
//
// The client's Timeout bounds each wait while data is sent, and the wait for the response.
func (b Backups) Import(ctx context.Context, r io.Reader, o ImportOptions) (ImportResult, error) {
	var result ImportResult
	req := &request{Method: http.MethodPost, Path: "/import", ContentType: "application/json"}
	for name, value := range map[string]string{"prefix": o.Prefix, "on_conflict": string(o.OnConflict)} {
		if value != "" {
			req.set(name, value)
		}
	}
	req.setMessage(o.Message)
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
	return result, err
}
