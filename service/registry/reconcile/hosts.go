package reconcile

import (
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// removeHost removes a host with its instances and checks, unless an agent takes it over or renews
// its lease first. If they are too many for one entry, it removes some and keeps the host for the
// next run.
func removeHost(v view, node string, lease *record.Check) proto.Message {
	failed := v.Node(node).Uuid != "" // a host that leaves gives up its UUID
	since := v.NodeCriticalSince(node)
	var parts []*command.Part
	for in := range v.InstancesOn(node) {
		parts = append(parts, &command.Part{
			ServiceDelete: &command.ServiceDelete{Name: in.Name, Id: in.Id, Failed: failed, NodeFailure: since},
		})
	}
	for _, c := range v.NodeChecks(node) {
		if c.Id != lease.Id {
			parts = append(parts, &command.Part{CheckDelete: &command.CheckDelete{Node: node, Id: c.Id}})
		}
	}
	last := []*command.Part{
		{CheckDelete: &command.CheckDelete{Node: node, Id: lease.Id}},
		{NodeDelete: &command.NodeDelete{Id: node}},
	}
	if capacity := command.MaxParts - len(last); len(parts) > capacity {
		parts = parts[:capacity]
		last = nil
	}
	return &command.Batch{
		Expect: []*command.Expect{
			{Node: node, ModifyIndex: v.Node(node).ModifyIndex},
			{Node: node, Check: lease.Id, ModifyIndex: lease.ModifyIndex},
		},
		Parts: append(parts, last...),
	}
}
