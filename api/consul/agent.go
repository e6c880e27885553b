package consul

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// member is a member of the cluster as Consul's gossip would know it.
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

func (f *surface) member(n *record.Node) member {
	m := member{
		Name: n.Name, Addr: n.Address, Port: registry.MemberPort, Status: memberAlive,
		ProtocolMin: 1, ProtocolMax: 5, ProtocolCur: 2, DelegateMin: 2, DelegateMax: 5, DelegateCur: 4,
		Tags: map[string]string{"role": "consul", "dc": f.cfg.Datacenter, "id": n.Uuid, "port": strconv.Itoa(registry.MemberPort), "build": apiVersion, "vsn": "2"},
	}
	if n.Lost {
		m.Status = memberFailed
	}
	return m
}

// agentMembers is GET /v1/agent/members.
func (c *call) agentMembers() error {
	return c.respondList(registry.Scope{Nodes: true}, func(v *catalog, l *list) error {
		for _, n := range slices.SortedFunc(v.Members(), byName) {
			if !n.Member {
				continue
			}
			element, _ := json.Marshal(c.surface.member(n)) // it has only strings and numbers
			if err := l.add(element); err != nil {
				return err
			}
		}
		return nil
	})
}

// agentSelf is GET /v1/agent/self. It works without a leader.
func (c *call) agentSelf() error {
	c.read.Stale = true
	v, err := c.catalog()
	if err != nil {
		return err
	}
	defer v.Close()
	raft, err := c.surface.svc.Admin.Raft(c.Caller())
	if err != nil {
		return err
	}
	self, leader := v.node(raft.NodeID), c.surface.svc.Leader()
	agent := v.node(c.Caller().Agent())
	member := c.surface.member(self)
	member.Name, member.Tags["id"] = agent.Name, agent.Uuid // clients look their node up by either name
	type object = map[string]any
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	return c.reply(object{
		"Config": object{
			"Datacenter": c.surface.cfg.Datacenter, "PrimaryDatacenter": c.surface.cfg.Datacenter, "NodeName": agent.Name, "NodeID": agent.Uuid,
			"Server": true, "Version": apiVersion, "KonsulVersion": c.surface.cfg.Version, "Revision": c.surface.cfg.Revision,
		},
		"DebugConfig": object{
			"Datacenter": c.surface.cfg.Datacenter, "NodeName": self.Name, "NodeID": self.Uuid, "ServerMode": true,
			"ACLsEnabled": c.surface.svc.Config().ACL, "DNSDomain": strings.TrimSuffix(c.surface.cfg.DNSDomain, ".") + ".",
			"ConnectEnabled": false, "GRPCPort": -1, "GRPCTLSPort": -1, // schedulers ask whether there is a service mesh
		},
		"Member": member,
		"Meta":   record.MapOf(self.Meta),
		"Stats": object{
			"consul": object{"server": "true", "leader": strconv.FormatBool(raft.State == "leader"), "leader_addr": leader.Address},
			"raft": object{
				"state": raft.State, "term": number(raft.Term), "commit_index": number(raft.CommitIndex),
				"applied_index": number(raft.AppliedIndex), "last_contact": leader.LastContact.String(),
			},
		},
	})
}
