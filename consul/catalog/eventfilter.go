package catalog

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// eventFilterTimeout bounds the search for the recipients of one event.
const eventFilterTimeout = 2 * time.Second

// recipientsOf returns the agents that the filters of an event select. As in Consul, the filters
// also match services that the caller may not read.
func (s *Server) recipientsOf(ctx context.Context, c *request.Caller, e *record.UserEvent) ([]uint64, error) {
	if e.TagFilter != "" && e.ServiceFilter == "" {
		return nil, apierror.BadRequest("a tag filter needs a service filter")
	}
	if e.NodeFilter == "" && e.ServiceFilter == "" {
		return nil, nil
	}
	// The search can visit every instance, so only one runs at a time. A request that waits for it
	// holds no state yet.
	c.Ticket().ReleaseWorker()
	slot := &fair.Reservation{Tenant: c.Tenant()}
	if err := s.eventFilters.Wait(ctx, slot); err != nil {
		return nil, apierror.ErrClientGone
	}
	defer s.eventFilters.Release(slot)

	filter, err := compileEventFilter(e)
	if err != nil {
		return nil, err
	}
	state, err := s.store.Linearizable(ctx, c)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, eventFilterTimeout)
	defer cancel()
	recipients := filter.recipients(limited, state)
	if limited.Err() != nil {
		return nil, apierror.BadRequest("the filters of the event take more than %v: simplify them", eventFilterTimeout)
	}
	return recipients, nil
}

// eventFilter has the filters of an event. A missing one is the empty expression.
type eventFilter struct{ node, service, tag *regexp.Regexp }

func compileEventFilter(e *record.UserEvent) (eventFilter, error) {
	node, nodeErr := regexp.Compile(e.NodeFilter)
	service, serviceErr := regexp.Compile(e.ServiceFilter)
	tag, tagErr := regexp.Compile(e.TagFilter)
	if err := cmp.Or(nodeErr, serviceErr, tagErr); err != nil {
		return eventFilter{}, apierror.BadRequest("invalid filter of the event: %.200v", err)
	}
	return eventFilter{node, service, tag}, nil
}

// recipients returns the selected agents, sorted. The result is incomplete if ctx ends.
func (f eventFilter) recipients(ctx context.Context, state *registrystate.State) (all []uint64) {
	add := func(n *record.Node, agent string) {
		if ctx.Err() == nil && f.node.MatchString(n.Name) && f.matchesInstanceOn(ctx, state, n.Id) {
			all = append(all, registrystate.Recipient(agent))
		}
	}
	add(state.Node(record.SharedNode), record.SharedNode) // it has callers before it is in the registry
	for n := range state.Nodes() {
		if n.Member {
			add(n, n.Id)
		} else if state.HostLease(n.Id) != nil {
			add(n, n.Uuid)
		}
	}
	slices.Sort(all)
	return all
}

func (f eventFilter) matchesInstanceOn(ctx context.Context, state *registrystate.State, node string) bool {
	if f.service.String() == "" {
		return true
	}
	matchesTag := func(tag string) bool { return ctx.Err() == nil && f.tag.MatchString(tag) }
	for in := range state.InstancesOn(node) {
		if ctx.Err() != nil {
			break
		}
		// Consul documents that the filter is for the name, and applies it to the id.
		named := f.service.MatchString(in.Name) || f.service.MatchString(registrystate.ServiceID(in.Service))
		if named && (f.tag.String() == "" || slices.ContainsFunc(in.Tags, matchesTag)) {
			return true
		}
	}
	return false
}
