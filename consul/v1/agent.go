package v1

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// member is a server or a host agent as Consul's gossip would know it.
type member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status int

	ProtocolMin, ProtocolMax, ProtocolCur int
	DelegateMin, DelegateMax, DelegateCur int
}

const (
	memberAlive  = 1
	memberFailed = 4
)

func (f *frontend) member(n *record.Node, alive bool) member {
	m := member{
		Name: n.Name, Addr: n.Address, Port: registry.MemberPort, Status: memberAlive,
		ProtocolMin: 1, ProtocolMax: 5, ProtocolCur: 2, DelegateMin: 2, DelegateMax: 5, DelegateCur: 4,
		Tags: map[string]string{
			"role":  "consul",
			"dc":    f.datacenter(),
			"id":    n.Uuid,
			"port":  strconv.Itoa(registry.MemberPort),
			"build": apiVersion,
			"vsn":   "2",
		},
	}
	if !n.Member {
		m.Tags["role"] = "node"
		delete(m.Tags, "port")
	}
	if !alive {
		m.Status = memberFailed
	}
	return m
}

// agentMembers is GET /v1/agent/members.
func (c *call) agentMembers() error {
	return c.respondList(registry.Scope{}, func(v *catalogView, l *list) error {
		add := func(n *record.Node, alive bool) error {
			element, _ := json.Marshal(c.frontend.member(n, alive)) // it has only strings and numbers
			return l.add(element)
		}
		for _, n := range slices.SortedFunc(v.Members(), byName) {
			if !n.Member {
				continue
			}
			if err := add(n, !n.Lost); err != nil {
				return err
			}
		}
		if c.has("wan") { // Consul has only the servers there
			return nil
		}
		for n, alive := range v.Hosts {
			if err := add(n, alive); err != nil {
				return err
			}
		}
		return nil
	})
}

// agentSelf is GET /v1/agent/self. It works without a leader.
func (c serverCall) agentSelf() error {
	c.read.Stale = true
	v, err := c.catalog()
	if err != nil {
		return err
	}
	defer v.Close()
	raft, err := c.svc.Admin.Raft(c.Caller())
	if err != nil {
		return err
	}
	leader := c.svc.Leader()
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	debug := object{
		"ACLsEnabled": c.svc.Config().ACL,
		"DNSDomain":   strings.TrimSuffix(c.frontend.cfg.DNSDomain, ".") + ".",
	}
	return c.reply(c.frontend.describeAgent(v.node(raft.NodeID), v.node(c.agent()), debug, object{
		"consul": object{
			"server":      "true",
			"leader":      strconv.FormatBool(raft.State == "leader"),
			"leader_addr": leader.Address,
		},
		"raft": object{
			"state": raft.State, "term": number(raft.Term), "commit_index": number(raft.CommitIndex),
			"applied_index": number(raft.AppliedIndex), "last_contact": leader.LastContact.String(),
		},
	}))
}

type object = map[string]any

// describeAgent returns the response of agent/self. self is the node that responds, and agent the
// one that the caller's registrations belong to. moreDebug has further fields of DebugConfig.
func (f *frontend) describeAgent(self, agent *record.Node, moreDebug, stats object) object {
	server := stats["raft"] != nil
	dc := f.datacenter()
	member := f.member(self, !self.Lost)
	member.Name, member.Tags["id"] = agent.Name, agent.Uuid // clients look their node up by either name
	debug := object{
		"Datacenter":       dc,
		"NodeName":         self.Name,
		"NodeID":           self.Uuid,
		"ServerMode":       server,
		"AdvertiseAddrLAN": self.Address,
		"ConnectEnabled":   false,
		"GRPCPort":         -1,
		"GRPCTLSPort":      -1, // schedulers ask whether there is a service mesh
	}
	maps.Copy(debug, moreDebug)
	return object{
		"Config": object{
			"Datacenter": dc, "PrimaryDatacenter": dc, "NodeName": agent.Name, "NodeID": agent.Uuid,
			"Server": server, "Version": apiVersion, "KonsulVersion": f.cfg.Version, "Revision": f.cfg.Revision,
		},
		"DebugConfig": debug,
		"Member":      member, "Meta": record.MapOf(self.Meta), "Stats": stats,
	}
}
