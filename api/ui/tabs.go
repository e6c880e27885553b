package ui

import (
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// tab is a link in the header of each page.
type tab struct {
	Title, Section string
	// Past is set if the page can show an earlier index.
	Past  bool
	needs permission.Permission
}

var allTabs = []tab{
	{"Overview", "", false, permission.On(acl.Cluster, acl.Read)},
	{"Keys", "keys", true, permission.OnEach(acl.List, acl.Keys)},
	{"Services", "services", true, permission.OnEach(acl.Read, acl.Services)},
	{"Nodes", "nodes", true, permission.On(acl.Checks, acl.Read)},
	{"Sessions", "sessions", false, permission.OnSessions(acl.Read)},
	{"Activity", "activity", true, permission.OnEach(acl.Read, acl.Keys)},
	{"Backups", "backups", false, permission.On(acl.Data, acl.Read)},
	{"Access", "access", false, permission.AnyToken},
}

// tabs returns the pages that the caller's token may open; all of them if it has no token. The
// result is never empty.
func (u *Console) tabs(c *service.Caller) []tab {
	if !u.svc.Config().ACL || c.Token() == nil {
		return allTabs
	}
	return slices.DeleteFunc(slices.Clone(allTabs), func(t tab) bool { return !c.Allows(t.needs) })
}

// home returns the URL of the first page that the caller may open.
func (u *Console) home(c *service.Caller) string { return "./" + u.tabs(c)[0].Section }

// sectionOf returns the Section of the tab to which a request belongs.
func sectionOf(r *http.Request) string {
	section, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/ui/"), "/")
	return section
}

// showsPast reports whether the requested page can show an earlier index.
func showsPast(r *http.Request) bool {
	return slices.ContainsFunc(allTabs, func(t tab) bool { return t.Past && t.Section == sectionOf(r) })
}
