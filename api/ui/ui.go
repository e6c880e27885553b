// Package ui is the console: pages under /ui/ that show and change the cluster. See
// api/ui/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package ui

import (
	"html/template"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// Console is the console of one node.
type Console struct {
	// Links replaces the advertised addresses of nodes in links. It has URLs without a path, by
	// node id. Set it before the first request.
	Links map[string]string

	svc     *service.Service
	pages   *template.Template
	samples samples
	stop    func()
}

// New returns the console of a node.
func New(svc *service.Service) *Console {
	return &Console{svc: svc, pages: parsePages()}
}

// Frontend returns the console for api.New.
func (u *Console) Frontend() api.Frontend {
	return api.Frontend{
		Prefix: "/ui", Routes: u.endpoints(), Error: u.sendError, SignIn: u.signInOf,
		Stale: func(r *api.Request) bool { return u.stale(r.HTTP()) },
	}
}

// endpoints returns the routes. The operations that they call check their own permissions too.
func (u *Console) endpoints() []api.Route {
	var (
		readKeys      = permission.OnEach(acl.Read, acl.Keys)
		writeKeys     = permission.OnEach(acl.Write, acl.Keys)
		readServices  = permission.OnEach(acl.Read, acl.Services)
		writeServices = permission.OnEach(acl.Write, acl.Services)
		readData      = permission.On(acl.Data, acl.Read)
		writeData     = permission.On(acl.Data, acl.Write)
		writeACL      = permission.On(acl.ACL, acl.Write)
	)
	const get, post = http.MethodGet, http.MethodPost
	return []api.Route{
		{Method: get, Pattern: "", Serve: u.with(redirect), Permission: permission.Open},
		{Method: get, Pattern: "/assets/{file}", Serve: u.with(asset), Permission: permission.Open},
		{Method: get, Pattern: "/sign-in", Serve: u.with(signInPage), Permission: permission.Open},
		{Method: post, Pattern: "/sign-in", Serve: u.with(signIn), Permission: permission.Open},
		{Method: post, Pattern: "/sign-out", Serve: u.with(signOut), Permission: permission.Open},
		{Method: get, Pattern: "/", Serve: u.with(overviewPage), Permission: permission.On(acl.Cluster, acl.Read)},

		{Method: get, Pattern: "/keys", Serve: u.with(keysPage), Permission: permission.OnEach(acl.List, acl.Keys)},
		{Method: get, Pattern: "/keys/new", Serve: u.with(newKeyPage), Permission: writeKeys},
		{Method: get, Pattern: "/keys/key", Serve: u.with(keyPage), Permission: readKeys},
		{Method: get, Pattern: "/keys/history", Serve: u.with(historyPage), Permission: readKeys},
		{Method: get, Pattern: "/keys/edit", Serve: u.with(editPage), Permission: writeKeys},
		{Method: get, Pattern: "/keys/delete-folder", Serve: u.with(deleteFolderPage), Permission: writeKeys},
		{Method: post, Pattern: "/keys/review", Serve: u.with(reviewKey), Permission: writeKeys, ReadOnly: true},
		{Method: get, Pattern: "/keys/diff", Serve: u.with(diffPage), Permission: readKeys},
		{Method: post, Pattern: "/keys/save", Serve: u.with(saveKey), Permission: writeKeys},
		{Method: post, Pattern: "/keys/revert", Serve: u.with(revertKey), Permission: writeKeys},
		{Method: post, Pattern: "/keys/delete", Serve: u.with(deleteKey), Permission: writeKeys},
		{Method: post, Pattern: "/keys/delete-folder", Serve: u.with(deleteFolder), Permission: writeKeys},
		{Method: get, Pattern: "/activity", Serve: u.with(activityPage), Permission: readKeys},
		{Method: get, Pattern: "/activity/change", Serve: u.with(changePage), Permission: readKeys},
		{Method: post, Pattern: "/activity/undo", Serve: u.with(undoChange), Permission: writeKeys},

		{Method: get, Pattern: "/services", Serve: u.with(servicesPage), Permission: readServices},
		{Method: get, Pattern: "/services/service", Serve: u.with(servicePage), Permission: readServices},
		{Method: get, Pattern: "/services/instance", Serve: u.with(instancePage), Permission: readServices},
		{Method: post, Pattern: "/services/deregister", Serve: u.with(deregister), Permission: writeServices},
		{Method: post, Pattern: "/services/dismiss", Serve: u.with(dismiss), Permission: writeServices},
		{Method: post, Pattern: "/services/rotation", Serve: u.with(rotation), Permission: writeServices},
		{Method: get, Pattern: "/nodes", Serve: u.with(nodesPage), Permission: permission.On(acl.Checks, acl.Read)},
		{Method: get, Pattern: "/nodes/node", Serve: u.with(nodePage), Permission: permission.On(acl.Checks, acl.Read)},
		{Method: get, Pattern: "/sessions", Serve: u.with(sessionsPage), Permission: permission.OnSessions(acl.Read)},
		{
			Method:     post,
			Pattern:    "/sessions/end",
			Serve:      u.with(endSession),
			Permission: permission.OnSessions(acl.Write),
		},

		{Method: get, Pattern: "/backups", Serve: u.with(backupsPage), Permission: readData},
		{
			Method:     get,
			Pattern:    "/backups/download",
			Serve:      u.with(download),
			Permission: readData,
			Backup:     true,
			Downloads:  true,
			NoHead:     true,
		},
		{Method: get, Pattern: "/backups/file", Serve: u.with(downloadFile), Permission: readData, Downloads: true},
		{
			Method:     post,
			Pattern:    "/backups/take",
			Serve:      u.with(takeBackup),
			Permission: writeData,
			Backup:     true,
			Local:      true,
		},
		{Method: post, Pattern: "/backups/restore", Serve: u.with(restore), Permission: writeData},
		{Method: get, Pattern: "/backups/progress", Serve: u.with(restoreProgress), Permission: readData, Local: true},

		{Method: get, Pattern: "/access", Serve: u.with(accessPage), Permission: permission.AnyToken},
		{
			Method:     post,
			Pattern:    "/access/check",
			Serve:      u.with(checkAccess),
			Permission: permission.AnyToken,
			ReadOnly:   true,
		},
		{Method: post, Pattern: "/access/policy", Serve: u.with(setPolicy), Permission: writeACL},
		{Method: post, Pattern: "/access/token", Serve: u.with(createToken), Permission: writeACL},
		{Method: post, Pattern: "/access/delete-policy", Serve: u.with(deletePolicy), Permission: writeACL},
		{Method: post, Pattern: "/access/delete-token", Serve: u.with(deleteToken), Permission: writeACL},
	}
}

// stale reports whether a page shows this node's own state, because there is no leader.
func (u *Console) stale(r *http.Request) bool {
	return !u.svc.Leader().Known && r.Method != http.MethodPost
}
