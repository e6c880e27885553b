// Package ui is the console: pages under /ui/ that show and change the cluster. See DESIGN.md.
package ui

import (
	"html/template"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/acl"
)

// Console is the console of one node.
type Console struct {
	node     api.Node
	maintain func(r *api.Request, service, id string) error
	pages    *template.Template
	logins   logins
	samples  samples
	stop     func()
}

// New returns the console of a node. maintain takes an instance out of rotation or back, by the parameter enable.
func New(node api.Node, maintain func(r *api.Request, service, id string) error) *Console {
	return &Console{node: node, maintain: maintain, pages: parsePages()}
}

// Surface returns the console for api.Config.Surfaces.
func (u *Console) Surface() api.Surface {
	return api.Surface{Prefix: "/ui", Endpoints: u.endpoints(), FailPage: u.failPage, Secret: u.secret, Stale: u.stale}
}

// endpoints returns the routes. One that is api.Open checks no rights itself: it sends requests to the API, which decides
// about them and audits them.
func (u *Console) endpoints() (all []api.Endpoint) {
	get := func(pattern string, needs api.Need, serve func(*call) error) {
		all = append(all, api.Endpoint{Method: http.MethodGet, Pattern: pattern, Needs: needs, Serve: u.with(serve)})
	}
	post := func(pattern string, serve func(*call) error) {
		all = append(all, api.Endpoint{Method: http.MethodPost, Pattern: pattern, Needs: api.Open, Reads: true, Serve: u.with(serve)})
	}
	keys, services := api.OnEach(acl.Read, acl.Keys), api.OnEach(acl.Read, acl.Services)
	get("", api.Open, redirect)
	get("/assets/{file}", api.Open, asset)
	get("/sign-in", api.Open, signInPage)
	get("/", api.On(acl.Cluster, acl.Read), overviewPage)
	get("/keys", api.OnEach(acl.List, acl.Keys), keysPage)
	get("/keys/new", api.OnEach(acl.Write, acl.Keys), newKeyPage)
	get("/keys/key", keys, keyPage)
	get("/keys/history", keys, historyPage)
	get("/services", services, servicesPage)
	get("/services/service", services, servicePage)
	get("/sessions", api.On(acl.Sessions, acl.Read), sessionsPage)
	get("/activity", keys, activityPage)
	get("/activity/events", api.Open, events)
	get("/backups", api.On(acl.Data, acl.Read), backupsPage)
	get("/backups/download", api.Open, download)
	get("/backups/file", api.On(acl.Data, acl.Read), downloadFile)
	get("/access", api.Open, accessPage)
	post("/sign-in", signIn)
	post("/sign-out", signOut)
	post("/keys/save", saveKey)
	post("/keys/revert", revertKey)
	post("/keys/delete", deleteKey)
	post("/keys/delete-folder", deleteFolder)
	post("/services/deregister", deregister)
	post("/sessions/end", endSession)
	post("/backups/take", takeBackup)
	post("/backups/restore", restore)
	post("/access/check", checkAccess)
	post("/access/policy", setPolicy)
	post("/access/token", createToken)
	post("/access/delete-policy", deleteACL("policies", "policy"))
	post("/access/delete-token", deleteACL("tokens", "token"))
	return append(all, api.Endpoint{
		Method: http.MethodPost, Pattern: "/services/rotation", Needs: api.OnEach(acl.Write, acl.Services), Serve: u.with(rotation),
	})
}

// stale reports whether a page shows this node's own state, because there is no leader.
func (u *Console) stale(r *http.Request) bool {
	_, _, known := u.node.Leader()
	return !known && r.Method != http.MethodPost
}
