package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Backups has the calls that copy the data and bring it back: backups, exports and imports.
// [Client.Backups] returns it.
type Backups struct{ client *Client }

// Backups returns the operators' calls for backups, exports and imports.
func (c *Client) Backups() Backups { return Backups{c} }

// The results of backups and restores.
type (
	// BackupInfo is the header of a backup.
	BackupInfo = wire.BackupInfo
	// Backup is a backup in a node's backup directory, or a state that a restore has replaced.
	Backup = wire.Backup
	// BackupList is the result of Backups.List.
	BackupList = wire.BackupList
	// UnreadableBackup is a file whose header the node cannot read.
	UnreadableBackup = wire.UnreadableBackup
	// BackupDestination is the directory or bucket of the scheduled backups.
	BackupDestination = wire.BackupDestination
	// BackupRange is a full backup and the increments after it.
	BackupRange = wire.BackupRange
	// BackupResult is the result of Backups.Save.
	BackupResult = wire.BackupResult
	// RestoreResult is the result of a restore.
	RestoreResult = wire.RestoreResult
	// RestoreProgress is the result of Backups.RestoreProgress.
	RestoreProgress = wire.RestoreProgress
	// RestoredACL describes the tokens and policies of a restored backup.
	RestoredACL = wire.RestoredACL
)

// BackupOptions configure a backup.
type BackupOptions struct {
	// Since, if not 0, asks for an increment: the changes after that index.
	Since uint64
	// Stale backs up the node's own state, which also works without a leader.
	Stale bool
	// Overwrite, for Backups.Save, replaces a file that has the path; without it that is an error
	// with the code "exists".
	Overwrite bool
	// Meta, if not nil, receives the metadata of the response of Backups.Download.
	Meta *Meta
	// Result, if not nil, receives the node's description of the backup that Backups.Download has
	// received completely. It is zero if a proxy has removed the header Accept.
	Result *BackupResult
}

// RestoreOptions configure a restore.
type RestoreOptions struct {
	// WithACL replaces the cluster's tokens and policies by those of the backup. Without it they
	// stay.
	WithACL bool
	// DryRun makes the node verify and describe the backup. It changes nothing.
	DryRun bool
}

// Save makes a node save a backup in its backup directory, as path or with a default name.
// Only the context bounds its time.
func (b Backups) Save(ctx context.Context, path string, o BackupOptions) (BackupResult, error) {
	body := wire.BackupRequest{Path: path, Since: o.Since, Stale: o.Stale, Overwrite: o.Overwrite}
	var result BackupResult
	req := &request{Method: http.MethodPost, Path: "/backup", Document: body, NoTimeout: true}
	err := b.client.call(ctx, req, &result)
	return result, err
}

// List lists a node's backup directory and the destination of its schedule. It needs the
// permission data: read.
func (b Backups) List(ctx context.Context) (BackupList, error) {
	// The node waits for its destination longer than the default timeout.
	return b.client.fetch[BackupList](ctx, &request{
		Method: http.MethodGet,
		Path:   "/backups",
		Read:   true,
		Extra:  adminWait,
	})
}

// Restore replaces the cluster's data by a backup in a node's backup directory, or by a full
// one and its increments, in order. With the path of RestoreResult.Replaced, it takes that restore
// back. Only the context bounds its time.
//
// During another restore the error is ErrOverloaded. Restore does not wait for that one, because it
// would then erase the writes that were acknowledged in between.
func (b Backups) Restore(ctx context.Context, paths []string, o RestoreOptions) (RestoreResult, error) {
	body := wire.RestoreRequest{Path: paths, WithACL: o.WithACL, DryRun: o.DryRun}
	var result RestoreResult
	req := &request{Method: http.MethodPost, Path: "/restore", Document: body, NoTimeout: true, NoBackoff: true}
	err := b.client.call(ctx, req, &result)
	return result, err
}

// RestoreProgress returns how far a node is with a restore, which any node may have received. It
// makes one attempt, and needs the permission data: read.
func (b Backups) RestoreProgress(ctx context.Context) (RestoreProgress, error) {
	req := getRequest("/restore")
	req.NoRetry = true
	return b.client.fetch[RestoreProgress](ctx, req)
}

// Download streams a backup from a node to w. It is encrypted if the node's data is. After an error
// w may have a part of a backup, which cannot be restored. The client's Timeout bounds each wait
// for the next bytes.
func (b Backups) Download(ctx context.Context, w io.Writer, o BackupOptions) error {
	req := &request{Method: http.MethodGet, Path: "/snapshot", Read: true, Meta: (*apicall.Meta)(o.Meta)}
	if o.Since > 0 {
		req.setUint("since", o.Since)
	}
	if o.Stale {
		req.set("consistency", "stale")
	}
	req.Header = http.Header{"Accept": {wire.Multipart + ", application/octet-stream"}}
	result := cmp.Or(o.Result, new(BackupResult))
	*result = BackupResult{}
	_, err := b.client.caller.Download(ctx, (*apicall.Request)(req), w, result)
	return err
}

// RestoreFrom replaces the cluster's data by the complete backup in r. It only retries as long as
// nothing of r was read, and like Restore it does not wait for another restore. The error is
// ErrOutcomeUnknown if the restore may have taken effect. The client's Timeout bounds each wait
// while data is sent; only the context bounds the restore that follows.
func (b Backups) RestoreFrom(ctx context.Context, r io.Reader, o RestoreOptions) (RestoreResult, error) {
	return b.upload(ctx, r, "application/octet-stream", o)
}

// RestoreChain is RestoreFrom for a full backup and its increments, in order.
func (b Backups) RestoreChain(ctx context.Context, files []io.Reader, o RestoreOptions) (RestoreResult, error) {
	// A multipart.Writer would need a goroutine, which reads the files before a node accepts them.
	boundary := rand.Text()
	var body []io.Reader
	for _, file := range files {
		body = append(body, strings.NewReader("--"+boundary+"\r\n\r\n"), file, strings.NewReader("\r\n"))
	}
	body = append(body, strings.NewReader("--"+boundary+"--\r\n"))
	return b.upload(ctx, io.MultiReader(body...), wire.MultipartType(boundary), o)
}

func (b Backups) upload(ctx context.Context, r io.Reader, contentType string, o RestoreOptions) (RestoreResult, error) {
	var result RestoreResult
	req := &request{
		Method:            http.MethodPut,
		Path:              "/snapshot",
		ContentType:       contentType,
		NoResponseTimeout: true,
		NoBackoff:         true,
	}
	if o.WithACL {
		req.set("with_acl", "true")
	}
	if o.DryRun {
		req.set("dry_run", "true")
	}
	resp, err := b.client.upload(ctx, req, r)
	if err != nil {
		return result, err
	}
	return result, req.decode(resp, &result)
}
