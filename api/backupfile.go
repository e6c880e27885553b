package api

import (
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"path"
	"slices"

	"github.com/neogan74/konsul/internal/backup"
)

// SendBackupFile answers with a file that GET /backups lists, as it is stored. The endpoint must need data: read.
func SendBackupFile(r *Request, listed string) error {
	dir := r.s.data.Dir
	if dir == nil {
		return errNoBackupDir
	}
	ctx, leave, err := r.enter(r.s.data.saving, errTooManyBackups)
	if err != nil {
		return err
	}
	defer leave()
	all, err := dir.List()
	if !slices.ContainsFunc(all, func(b backup.Info) bool { return dir.Shown(b.Name) == listed }) {
		return dataFailure(cmp.Or(err, backup.ErrNotFound))
	}
	f, err := dir.Open(listed)
	if err != nil {
		return dataFailure(err)
	}
	defer f.Close()
	r.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": path.Base(listed)}))
	r.begin(http.StatusOK, contentBytes)
	for err == nil && ctx.Err() == nil {
		_, err = io.CopyN(&download{r}, f, chunk)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return cmp.Or(err, ctx.Err())
}
