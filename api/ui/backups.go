package ui

import (
	"fmt"
	"mime"
	"net/http"
	"path"
	"slices"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/service/permission"
)

// confirmation returns the text that a user types to restore a backup.
func confirmation(c *call) (string, error) {
	id, err := c.ui.svc.Backups.ClusterID(c.Context(), c.Caller())
	return fmt.Sprintf("%.8s", id), err
}

func backupsPage(c *call) error {
	list, err := c.ui.svc.Backups.List(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	slices.Reverse(list.Backups)
	slices.SortStableFunc(list.Backups, func(a, b wire.Backup) int { return b.CreatedAt.Compare(a.CreatedAt) })
	if list.Destination != nil {
		slices.Reverse(list.Destination.Ranges)
	}
	d := data{"Destination": list.Destination, "Unreadable": list.Unreadable}
	if c.Caller().Allows(permission.On(acl.Data, acl.Write)) {
		d["Confirm"], err = confirmation(c)
		if err != nil {
			return err
		}
	}
	admin := c.ui.svc.Admin
	if c.Caller().Allows(admin.Monitoring()) {
		h, err := admin.OwnHealth(c.Context(), c.Caller())
		if err != nil {
			return err
		}
		d["Replaced"] = h.Persistence
	}
	d["Backups"] = c.paginateSlice(list.Backups, d)
	return c.page("backups", "Backups", d)
}

func takeBackup(c *call) error {
	note := "The backup is saved."
	stale := !c.ui.svc.Leader().Known
	if stale {
		note += " There is no leader, so it may lack the newest writes."
	}
	_, err := c.ui.svc.Backups.Save(c.Context(), c.Caller(), wire.BackupRequest{Stale: stale})
	return c.done(err, "backups", note)
}

func download(c *call) error {
	begin := func(_ wire.BackupInfo, name string) { c.beginFile(name) }
	options := backups.StreamOptions{Stale: c.stale, Begin: begin}
	return c.ui.svc.Backups.Stream(c.Context(), c.Caller(), c.Request, options)
}

func downloadFile(c *call) error {
	file := c.get("path")
	return c.ui.svc.Backups.Copy(c.Context(), c.Caller(), file, c.Request, func() { c.beginFile(path.Base(file)) })
}

// beginFile sends the header of a download.
func (c *call) beginFile(name string) {
	c.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	c.Begin(http.StatusOK, api.Bytes)
}

func restore(c *call) error {
	want, err := confirmation(c)
	if err != nil {
		return err
	}
	if c.get("confirm") != want {
		return apierror.BadRequest("to restore, type the first eight characters of the cluster's id")
	}
	list, err := c.ui.svc.Backups.ListLocal(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	req := wire.RestoreRequest{Path: chain(list.Backups, c.get("path"))}
	result, err := c.ui.svc.Backups.Restore(c.Context(), c.Caller(), req)
	note := "The backup is restored."
	if result.ACL.Tokens+result.ACL.Policies > 0 {
		note += " Its tokens and policies are not: `konsul backup restore --with-acl` restores them."
	}
	if path := result.Replaced.Path; path != "" {
		note += " To take it back, restore " + path + "."
	}
	return c.done(err, "backups", note)
}

// restoreProgress responds with the line that the form shows during a restore; empty without one.
func restoreProgress(c *call) error {
	p, err := c.ui.svc.Backups.RestoreProgress(c.Caller())
	if err != nil {
		return err
	}
	text := p.Activity()
	switch {
	case p.TotalBytes > 0:
		text += fmt.Sprintf(": %d %%", 100*p.DoneBytes/p.TotalBytes)
	case p.DoneBytes > 0:
		text += fmt.Sprintf(": %d MiB", p.DoneBytes>>20)
	}
	return c.Send(http.StatusOK, api.Text, []byte(text))
}

// chain returns the files that a backup builds on, and the backup itself. The restore reports a
// missing one.
func chain(all []wire.Backup, path string) []string {
	paths := []string{path}
	i := slices.IndexFunc(all, func(b wire.Backup) bool { return b.Path == path })
	for i >= 0 && all[i].Since != 0 {
		next := all[i]
		i = slices.IndexFunc(all, func(b wire.Backup) bool {
			return b.ClusterID == next.ClusterID && b.Index == next.Since && b.Since < next.Since
		})
		if i >= 0 {
			paths = slices.Insert(paths, 0, all[i].Path)
		}
	}
	return paths
}
