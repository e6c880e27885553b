package v1

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/backups"
)

// snapshotGet is GET /v1/snapshot: a backup of the native API, which Consul's clients pass on
// without reading it.
func (c serverCall) snapshotGet() error {
	if c.HTTP().Method == http.MethodHead {
		return c.WrongMethod(http.MethodGet, http.MethodPut)
	}
	begin := func(info wire.BackupInfo, _ string) {
		c.describe(info.Index)
		c.Begin(http.StatusOK, api.Bytes)
	}
	options := backups.StreamOptions{Stale: c.read.Stale, Begin: begin}
	return c.svc.Backups.Stream(c.Context(), c.Caller(), c.Request, options)
}

// snapshotPut is PUT /v1/snapshot.
func (c serverCall) snapshotPut() error {
	if err := c.CheckEncoding(); err != nil {
		return err
	}
	_, err := c.svc.Backups.RestoreUpload(c.Context(), c.Caller(), c.LongFiles, backups.RestoreOptions{})
	return c.done(err)
}
