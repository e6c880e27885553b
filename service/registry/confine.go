package registry

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// ConfineChecks authorizes the checks of s that a node runs, except those that the instance already
// has. A caller without checks: write gets confined checks. It chooses the instance's address, so
// that address proves nothing: such a check must be harmless wherever it goes.
func ConfineChecks(c *request.Caller, s *record.Service, has []*record.Check) error {
	if c.Allows(permission.On(acl.Checks, acl.Write)) {
		return nil
	}
	for _, check := range s.GetChecks() {
		same := func(h *record.Check) bool { return h.Id == check.Id && h.SameDefinition(check) }
		if !check.Active() || slices.ContainsFunc(has, same) {
			continue
		}
		if excess := exceedsConfinement(c, s, check); excess != "" {
			c.AddSubject([]byte(s.Name))
			return permission.Refuse(c.Identity(), "for a check "+excess+", checks: write")
		}
		check.Confined = true
	}
	return nil
}

// exceedsConfinement names the property of a check that needs checks: write; "" if it has none.
func exceedsConfinement(c *request.Caller, s *record.Service, check *record.Check) string {
	host := check.Host()
	ip, err := netip.ParseAddr(host)
	switch {
	case !slices.Contains([]string{"", "GET", "HEAD"}, check.Method), check.Body != "", len(check.Headers) > 0:
		return "with headers, a body or another method than GET and HEAD"
	case record.Loopback(host) && !c.Origin().Remote(): // the caller reaches it, too
		return ""
	case record.Loopback(host), err == nil && !command.MayConnect(host, ip):
		return "of a loopback, link-local or multicast address"
	case !strings.EqualFold(host, s.Address) && !isCallersHost(c, host):
		return "of another host than the address of the instance"
	}
	return ""
}
