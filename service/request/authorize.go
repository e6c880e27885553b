package request

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
)

// mayPropose checks the caller's permission for every name in a command, before anything is
// written. For commands without such names, the permission of the route decides.
func (c *Caller) mayPropose(m proto.Message) error {
	if c.who == Everyone {
		return nil
	}
	switch m := m.(type) {
	case *command.Txn:
		for _, compare := range m.Compare { // also "<" and ">" reveal a value
			if err := Check(c, permission.OnNamed(acl.Keys, acl.Read).For(compare.Key)); err != nil {
				return err
			}
		}
		return cmp.Or(c.mayDo(m.Then), c.mayDo(m.Else))
	case *command.Bulk:
		for _, part := range m.Parts {
			if err := c.mayPropose(part); err != nil {
				return err
			}
		}
	case *command.CheckSet:
		return c.mayWriteNodeCheck(m.Node, m.Check.GetId())
	case *command.CheckDelete:
		return c.mayWriteNodeCheck(m.Node, m.Id)
	case *command.CheckUpdate:
		return c.mayWriteNodeCheck(m.Node, m.Id)
	case *command.LockDelayEnd: // only for operators: a delay protects the former holder from the others
		return Check(c, permission.On(acl.Cluster, acl.Write))
	case *command.Batch:
		for _, p := range m.Parts {
			if err := c.mayProposePart(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// AuthorizeCommand returns the error with which Apply would refuse a command for its permissions.
func AuthorizeCommand(c *Caller, m proto.Message) error { return c.mayPropose(m) }

// mayProposePart checks one command of a batch. Its names are not in the path of the request.
func (c *Caller) mayProposePart(p *command.Part) error {
	var service string
	switch {
	case p.Txn != nil:
		return c.mayPropose(p.Txn)
	case p.ServiceSet != nil:
		service = p.ServiceSet.Name
		if marksOther(p.ServiceSet) && !c.who.Allows(acl.Checks, acl.Write) {
			return permission.Refuse(c.who, "for a check with the id of another instance's maintenance, checks: write")
		}
	case p.ServiceDelete != nil:
		service = p.ServiceDelete.Name
	case p.CheckUpdate.GetService() != "":
		service = p.CheckUpdate.Service
	default:
		_, m := p.Command()
		return cmp.Or(Check(c, permission.On(acl.Checks, acl.Write)), c.mayPropose(m))
	}
	return MayWriteService(c, service)
}

// MayWriteService is for a service that a request may have reached by the id of an instance or a
// check. The refusal does not reveal a hidden name.
func MayWriteService(c *Caller, service string) error {
	if !c.who.AllowsName(acl.Services, []byte(service), acl.List) {
		return permission.Refuse(c.who, "write access to each changed service")
	}
	return Check(c, permission.OnNamed(acl.Services, acl.Write).For([]byte(service)))
}

// marksOther reports whether a check of s has the id of another instance's maintenance. Clients
// such as Fabio drop that instance, whichever instance has the check.
func marksOther(s *record.Service) bool {
	return slices.ContainsFunc(s.Checks, func(c *record.Check) bool {
		of, ok := strings.CutPrefix(registry.CheckID(s, c), registry.ServiceMaintenance)
		return ok && of != registry.ServiceID(s)
	})
}

// mayWriteNodeCheck requires cluster: write for the maintenance of the shared node, which takes
// the services of all remote callers out of discovery.
func (c *Caller) mayWriteNodeCheck(node, id string) error {
	if record.NamesShared(node) && id == registry.NodeMaintenance {
		return Check(c, permission.On(acl.Cluster, acl.Write))
	}
	return nil
}

func (c *Caller) mayDo(ops []*command.Op) error {
	for _, op := range ops {
		p := permission.OnNamed(acl.Keys, acl.Write)
		switch op.Kind {
		case command.Op_GET:
			p = permission.OnNamed(acl.Keys, acl.Read)
		case command.Op_DELETE_PREFIX:
			p = permission.OnAll(acl.Keys, acl.Write)
		}
		if err := Check(c, p.For(op.Key)); err != nil {
			return err
		}
	}
	return nil
}
