package service

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// mayPropose checks what the body of a request names, everything before anything is written. The
// need of the route covers all other commands.
func (a *access) mayPropose(m proto.Message) error {
	if a.who == everyone || a.forHost {
		return nil
	}
	switch m := m.(type) {
	case *command.Txn:
		for _, compare := range m.Compare { // also "<" and ">" reveal a value
			if err := a.check(OnNamed(acl.Keys, acl.Read).For(compare.Key)); err != nil {
				return err
			}
		}
		return cmp.Or(a.mayDo(m.Then), a.mayDo(m.Else))
	case *command.CheckSet:
		return a.mayWriteNodeCheck(m.Node, m.Check.GetId())
	case *command.CheckDelete:
		return a.mayWriteNodeCheck(m.Node, m.Id)
	case *command.CheckUpdate:
		return a.mayWriteNodeCheck(m.Node, m.Id)
	case *command.Batch:
		for _, p := range m.Parts {
			if err := a.mayProposePart(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayProposePart checks one command of a batch. Its names are not in the path of the request.
func (a *access) mayProposePart(p *command.Part) error {
	var service string
	switch {
	case p.Txn != nil:
		return a.mayPropose(p.Txn)
	case p.ServiceSet != nil:
		service = p.ServiceSet.Name
		if marksOther(p.ServiceSet) && !a.who.Allows(acl.Checks, acl.Write) {
			return a.refuse("for a check with the id of another instance's maintenance, checks: write")
		}
	case p.ServiceDelete != nil:
		service = p.ServiceDelete.Name
	case p.CheckUpdate.GetService() != "":
		service = p.CheckUpdate.Service
	default:
		_, m := p.Command()
		return cmp.Or(a.check(On(acl.Checks, acl.Write)), a.mayPropose(m))
	}
	return a.mayWriteService(service)
}

// mayWriteService is for a service that a request may have reached by the id of an instance or a
// check. The refusal does not reveal a hidden name.
func (a *access) mayWriteService(service string) error {
	if !a.who.AllowsName(acl.Services, []byte(service), acl.List) {
		return a.refuse("write access to each changed service")
	}
	return a.check(OnNamed(acl.Services, acl.Write).For([]byte(service)))
}

// marksOther reports whether a check of s has the id of another instance's maintenance. Clients
// such as Fabio drop that instance, whichever instance has the check.
func marksOther(s *record.Service) bool {
	return slices.ContainsFunc(s.Checks, func(c *record.Check) bool {
		of, ok := strings.CutPrefix(registry.CheckID(s, c), registry.ServiceMaintenance)
		return ok && of != registry.ServiceID(s)
	})
}

// confineChecks authorizes the checks of s that a node runs, except those that the instance already
// has. A caller without checks: write gets confined checks. It chooses the instance's address, so
// that address proves nothing: such a check must be harmless wherever it goes.
func (c *Caller) confineChecks(s *record.Service, has []*record.Check) error {
	// A host agent reaches nothing that a program on its host does not.
	if c.Allows(On(acl.Checks, acl.Write)) || (c.s.host != nil && !c.origin.Remote()) {
		return nil
	}
	for _, check := range s.GetChecks() {
		same := func(h *record.Check) bool { return h.Id == check.Id && h.SameDefinition(check) }
		if !check.Active() || slices.ContainsFunc(has, same) {
			continue
		}
		if excess := c.exceedsConfinement(s, check); excess != "" {
			c.AddSubject([]byte(s.Name))
			return c.refuse("for a check " + excess + ", checks: write")
		}
		check.Confined = true
	}
	return nil
}

// exceedsConfinement names the property of a check that needs checks: write; "" if it has none.
func (c *Caller) exceedsConfinement(s *record.Service, check *record.Check) string {
	host := check.Host()
	ip, err := netip.ParseAddr(host)
	switch {
	case !slices.Contains([]string{"", "GET", "HEAD"}, check.Method), check.Body != "", len(check.Headers) > 0:
		return "with headers, a body or another method than GET and HEAD"
	case record.Loopback(host) && !c.origin.Remote(): // the caller reaches it, too
		return ""
	case record.Loopback(host), err == nil && !command.MayConnect(host, ip):
		return "of a loopback, link-local or multicast address"
	case !strings.EqualFold(host, s.Address) && !c.isCallersHost(host):
		return "of another host than the address of the instance"
	}
	return ""
}

// mayWriteNodeCheck requires cluster: write for the maintenance of the shared node, which takes
// the services of all remote callers out of discovery.
func (a *access) mayWriteNodeCheck(node, id string) error {
	if record.NamesShared(node) && id == registry.NodeMaintenance {
		return a.check(On(acl.Cluster, acl.Write))
	}
	return nil
}

func (a *access) mayDo(ops []*command.Op) error {
	for _, op := range ops {
		n := OnNamed(acl.Keys, acl.Write).For(op.Key)
		switch op.Kind {
		case command.Op_GET:
			n.level = acl.Read
		case command.Op_DELETE_PREFIX:
			n.scope = all
		}
		if err := a.check(n); err != nil {
			return err
		}
	}
	return nil
}
