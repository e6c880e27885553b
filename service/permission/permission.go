// Package permission describes what a route or an operation needs from a token, such as write
// access to one key. internal/security/acl has the other side: what a token allows.
//
// This package is not meant for other modules: its API may change in any release.
package permission

import (
	"fmt"
	"strings"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
)

// Permission is something that a token must allow. Every route states one. An operation requires a
// more specific one when it has the names. The zero value allows no caller.
type Permission struct {
	scope scope
	level acl.Level
	of    []acl.Resource
	name  []byte
}

type scope uint8

const (
	unstated scope = iota
	nothing
	anyToken // a valid token, whatever it allows
	whole    // a resource without names
	one      // the key or service with the name
	some     // at least one key or service whose name begins with the name
	all      // every key or service whose name begins with the name, whether it exists or not
)

var (
	// Open needs no token.
	Open = Permission{scope: nothing}
	// AnyToken needs a valid token, whatever it allows.
	AnyToken = Permission{scope: anyToken}
)

// resources has each resource as a list, so that a Permission needs no allocation.
var resources = func() (all [acl.ACL + 1][]acl.Resource) {
	for r := range all {
		all[r] = []acl.Resource{acl.Resource(r)}
	}
	return all
}()

// On is the permission for a resource without names.
func On(r acl.Resource, l acl.Level) Permission {
	return Permission{scope: whole, level: l, of: resources[r]}
}

// OnNamed is the permission for one key or service, see [Permission.For]. A route takes the name
// from its path.
func OnNamed(r acl.Resource, l acl.Level) Permission {
	return Permission{scope: one, level: l, of: resources[r]}
}

// OnEach is the permission for names in the query, the body or the response. It needs the level on
// at least one name. Views and events then omit the names that the token may not read, and a write
// that has another name is refused.
func OnEach(l acl.Level, of ...acl.Resource) Permission {
	return Permission{scope: some, level: l, of: of}
}

// OnAll is the permission for every key or service with a prefix, see [Permission.For].
func OnAll(r acl.Resource, l acl.Level) Permission {
	return Permission{scope: all, level: l, of: resources[r]}
}

// For returns p for a name or a prefix.
func (p Permission) For(name []byte) Permission {
	p.name = name
	return p
}

// Stated reports whether p is not the zero value.
func (p *Permission) Stated() bool { return p.scope != unstated }

// IsOpen reports whether p is Open.
func (p *Permission) IsOpen() bool { return p.scope == nothing }

// Named reports whether p comes from OnNamed.
func (p *Permission) Named() bool { return p.scope == one }

// About reports whether the first resource of p is r.
func (p *Permission) About(r acl.Resource) bool { return len(p.of) > 0 && p.of[0] == r }

// AboutProcesses reports whether p is for observing or managing servers and agents, and not for
// their data.
func (p *Permission) AboutProcesses() bool { return p.About(acl.Cluster) || p.About(acl.Agents) }

// Resource returns the first resource of p, which must not be Open or AnyToken.
func (p *Permission) Resource() acl.Resource { return p.of[0] }

// Level returns the level that p needs.
func (p *Permission) Level() acl.Level { return p.level }

// String returns p as errors have it: keys "app/x": write.
func (p Permission) String() string {
	var of []string
	for _, r := range p.of {
		of = append(of, r.String())
	}
	text := strings.Join(of, " or ")
	switch {
	case p.scope == nothing:
		return "nothing"
	case p.scope == anyToken:
		return "a valid token"
	case p.scope == some && p.About(acl.NodeSessions):
		text = acl.Sessions.String() // the usual rule that grants it
	case p.scope == one:
		text += fmt.Sprintf(" %q", apierror.ClipName(p.name))
	case p.scope == all:
		text = fmt.Sprintf("all %s below %q", text, apierror.ClipName(p.name))
	case p.scope == some && len(p.name) > 0:
		text += fmt.Sprintf(" below %q", apierror.ClipName(p.name))
	}
	return text + ": " + p.level.String()
}

// MetBy reports whether an identity has p.
func (p *Permission) MetBy(who *acl.Identity) bool {
	switch p.scope {
	case nothing:
		return true
	case anyToken:
		return who.Token != nil
	case whole:
		return who.Allows(p.of[0], p.level)
	}
	for _, r := range p.of {
		switch {
		case p.scope == one && who.AllowsName(r, p.name, p.level),
			p.scope == some && who.AllowsAny(r, p.name, p.level),
			p.scope == all && who.AllowsBelow(r, p.name, p.level):
			return true
		}
	}
	return false
}

// ManagesTokens reports whether p needs a token even while tokens are off. Otherwise anyone could
// create a token then, and use it after they are turned on.
func (p *Permission) ManagesTokens() bool { return p.scope == anyToken || p.About(acl.ACL) }

// Check returns the error of Refuse unless an identity has p.
func (p *Permission) Check(who *acl.Identity) error {
	if p.MetBy(who) {
		return nil
	}
	return Refuse(who, p.String())
}

// Refuse returns the error for a missing permission: unauthenticated for a request without a token,
// and otherwise forbidden. It never reveals whether the subject exists.
func Refuse(who *acl.Identity, needed string) *apierror.Error {
	if who.Token == nil {
		return apierror.New("unauthenticated",
			"%s is needed, and the request has no token: send the header Authorization: Bearer SECRET", needed)
	}
	return apierror.New("forbidden", "%s is needed, and token %s does not allow it", needed, who.Token)
}

// OnService is the permission for one service.
func OnService(name string, l acl.Level) Permission {
	return OnNamed(acl.Services, l).For([]byte(name))
}

// OnEvent is the permission for the user events with a name.
func OnEvent(name string, l acl.Level) Permission {
	return OnNamed(acl.Events, l).For([]byte(name))
}

// OnAgent is the permission for the server or host agent whose node has a name.
func OnAgent(name string, l acl.Level) Permission {
	return OnNamed(acl.Agents, l).For([]byte(name))
}

// OnChecksOf is the permission for the checks of a service, or for those of nodes if name is empty.
func OnChecksOf(name string, l acl.Level) Permission {
	if name == "" {
		return On(acl.Checks, l)
	}
	return OnService(name, l)
}

// OnSessions is the permission for the sessions of at least one node. The operation checks the node
// of a session, and the state machine checks its owner.
func OnSessions(l acl.Level) Permission { return OnEach(l, resources[acl.NodeSessions]...) }
