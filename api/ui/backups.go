package ui

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/acl"
)

// confirmation returns what a user types to restore a backup.
func confirmation(c *call) string {
	return fmt.Sprintf("%.8s", c.Cluster().Status(c.HTTP().Context()).ClusterID)
}

func backupsPage(c *call) error {
	var list struct{ Backups []client.Backup }
	if err := c.ask(http.MethodGet, "/backups", nil, &list); err != nil {
		return err
	}
	slices.Reverse(list.Backups)
	d := data{}
	if c.Allows(api.On(acl.Data, acl.Write)) {
		d["Confirm"] = confirmation(c)
	}
	d["Backups"] = paginate(c, list.Backups, d)
	return c.page("backups", "Backups", d)
}

func takeBackup(c *call) error {
	return c.done(c.ask(http.MethodPost, "/backup", nil, nil), "/ui/backups", "The backup is saved.")
}

func download(c *call) error {
	if c.stale {
		return c.relay("/snapshot?consistency=stale")
	}
	return c.relay("/snapshot")
}

func downloadFile(c *call) error { return api.SendBackupFile(c.Request, c.get("path")) }

func restore(c *call) error {
	var list struct{ Backups []client.Backup }
	if err := c.ask(http.MethodGet, "/backups", nil, &list); err != nil {
		return err
	}
	if c.get("confirm") != confirmation(c) {
		return refuse("to restore, type the first eight characters of the cluster's id")
	}
	return c.done(c.askJSON(http.MethodPost, "/restore", data{"path": chain(list.Backups, c.get("path"))}, nil), "/ui/backups", "The backup is restored.")
}

// chain returns the files that a backup builds on, and the backup itself. The API reports a missing one.
func chain(all []client.Backup, path string) []string {
	paths := []string{path}
	i := slices.IndexFunc(all, func(b client.Backup) bool { return b.Path == path })
	for i >= 0 && all[i].Since != 0 {
		next := all[i]
		i = slices.IndexFunc(all, func(b client.Backup) bool {
			return b.ClusterID == next.ClusterID && b.Index == next.Since && b.Since < next.Since
		})
		if i >= 0 {
			paths = slices.Insert(paths, 0, all[i].Path)
		}
	}
	return paths
}
