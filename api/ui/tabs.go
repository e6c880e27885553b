package ui

import (
	"slices"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/internal/security/acl"
)

// tab is a link in the header of each page.
type tab struct {
	Title, Section string
	// Past is set if the page can show an earlier index.
	Past  bool
	needs service.Permission
}

var allTabs = []tab{
	{"Overview", "", false, service.On(acl.Cluster, acl.Read)},
	{"Keys", "keys", true, service.OnEach(acl.List, acl.Keys)},
	{"Services", "services", true, service.OnEach(acl.Read, acl.Services)},
	{"Nodes", "nodes", true, service.On(acl.Checks, acl.Read)},
	{"Sessions", "sessions", false, service.On(acl.Sessions, acl.Read)},
	{"Activity", "activity", false, service.OnEach(acl.Read, acl.Keys)},
	{"Backups", "backups", false, service.On(acl.Data, acl.Read)},
	{"Access", "access", false, service.AnyToken},
}

// tabs returns the pages that the caller's token may open; all of them if it has no token. The
// result is never empty.
func (u *Console) tabs(c *service.Caller) []tab {
	if !u.svc.Config().ACL || c.Token() == nil {
		return allTabs
	}
	return slices.DeleteFunc(slices.Clone(allTabs), func(t tab) bool { return !c.Allows(t.needs) })
}

// home returns the path of the first page that the caller may open.
func (u *Console) home(c *service.Caller) string { return "/ui/" + u.tabs(c)[0].Section }
