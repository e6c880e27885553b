package native

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/service/permission"
)

// backupHandlers serves the routes that back up and restore the cluster's state.
type backupHandlers struct{ backups *backups.Backups }

func (h backupHandlers) routes() []api.Route {
	read, write := permission.On(acl.Data, acl.Read), permission.On(acl.Data, acl.Write)
	return []api.Route{
		{
			Method:     http.MethodPost,
			Pattern:    "/backup",
			Serve:      withBody(h.save),
			Permission: write,
			Backup:     true,
			Local:      true,
		},
		{Method: http.MethodGet, Pattern: "/backups", Serve: noParams(h.list), Permission: read, Local: true},
		{Method: http.MethodPost, Pattern: "/restore", Serve: withBody(h.restore), Permission: write},
		{Method: http.MethodGet, Pattern: "/restore", Serve: noParams(h.progress), Permission: read, Local: true},
		{
			Method:     http.MethodGet,
			Pattern:    "/snapshot",
			Serve:      h.download,
			Permission: read,
			Backup:     true,
			Downloads:  true,
			NoHead:     true,
		},
		{Method: http.MethodPut, Pattern: "/snapshot", Serve: h.upload, Permission: write},
	}
}

func (h backupHandlers) save(r *api.Request, in wire.BackupRequest) error {
	res, err := h.backups.Save(r.Context(), r.Caller(), in)
	return respond(r, struct {
		Message string `json:"message"`
		wire.BackupResult
	}{"Backup completed successfully", res}, err)
}

func (h backupHandlers) list(r *api.Request) error {
	list, err := h.backups.List(r.Context(), r.Caller())
	return respond(r, list, err)
}

func (h backupHandlers) download(r *api.Request) error {
	o := backups.StreamOptions{Stale: readStale(r)}
	o.Since, _ = r.Query.Number("since")
	if err := r.Query.Done(); err != nil {
		return err
	}
	body := io.Writer(r)
	contentType := api.Bytes
	if r.AcceptsMultipart() {
		parts := &describedBackup{parts: multipart.NewWriter(r)}
		body = parts
		contentType = api.ContentType{wire.MultipartType(parts.parts.Boundary())}
		o.End = parts.end
	}
	o.Begin = func(info wire.BackupInfo, name string) {
		r.Header().Set("X-Konsul-Since", strconv.FormatUint(info.Since, 10))
		r.Header().Set("Content-Disposition", `attachment; filename="`+name+`"`)
		r.Begin(http.StatusOK, contentType)
	}
	return h.backups.Stream(r.Context(), r.Caller(), body, o)
}

// describedBackup writes a backup as the first part of a response, and its description as the
// second. The description shows a client without the key that the backup is complete. The end of
// the response does not, because a proxy that uses HTTP/1.0 takes a broken connection for that end.
type describedBackup struct {
	parts  *multipart.Writer
	backup io.Writer // nil until the first write, because the response has not begun
}

// Write implements io.Writer.
func (d *describedBackup) Write(b []byte) (n int, err error) {
	if d.backup == nil {
		d.backup, err = d.parts.CreatePart(textproto.MIMEHeader{"Content-Type": api.Bytes})
		if err != nil {
			return 0, err
		}
	}
	return d.backup.Write(b)
}

func (d *describedBackup) end(result wire.BackupResult) error {
	part, err := d.parts.CreatePart(textproto.MIMEHeader{"Content-Type": api.JSON})
	if err != nil {
		return err
	}
	if err := json.NewEncoder(part).Encode(result); err != nil {
		return err
	}
	return d.parts.Close()
}

func (h backupHandlers) restore(r *api.Request, in wire.RestoreRequest) error {
	res, err := h.backups.Restore(r.Context(), r.Caller(), in)
	if len(in.Path) == 1 {
		return respond(r, restored(in.Path[0], res), err)
	}
	return respond(r, restored(in.Path, res), err)
}

func (h backupHandlers) progress(r *api.Request) error {
	progress, err := h.backups.RestoreProgress(r.Caller())
	return respond(r, progress, err)
}

func (h backupHandlers) upload(r *api.Request) error {
	o := backups.RestoreOptions{WithACL: r.Query.Flag("with_acl"), DryRun: r.Query.Flag("dry_run")}
	if err := cmp.Or(r.Query.Done(), r.CheckEncoding()); err != nil {
		return err
	}
	res, err := h.backups.RestoreUpload(r.Context(), r.Caller(), r.LongFiles, o)
	return respond(r, restored(nil, res), err)
}

// restored returns the response to a restore. path is a string, a list, or nil for an upload.
func restored(path any, res wire.RestoreResult) any {
	message := "Restore completed successfully"
	switch n := res.ACL; {
	case res.DryRun:
		message = "The backup is complete; this dry run has changed nothing"
	case !n.Restored && n.Tokens+n.Policies > 0:
		message += fmt.Sprintf(", without the backup's tokens (%d) and policies (%d): "+
			"with_acl (--with-acl) restores them", n.Tokens, n.Policies)
	}
	return struct {
		Message string `json:"message"`
		Path    any    `json:"path,omitzero"`
		wire.RestoreResult
	}{message, path, res}
}
