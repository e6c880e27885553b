package consul

import "net/http"

// snapshotGet is GET /v1/snapshot: a backup of the native API, which Consul's clients pass on without reading it.
func (c *call) snapshotGet() error { return c.SendBackup(c.read.Stale, c.describe) }

// snapshotPut is PUT /v1/snapshot.
func (c *call) snapshotPut() error {
	if err := c.RestoreBody(); err != nil {
		return err
	}
	return c.Send(http.StatusOK, mediaJSON, nil)
}
