package ui

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/registry"
)

// maxOutages bounds the services that the overview names as down, and those as degraded.
const maxOutages = 10

// serviceRow is a service together with its state.
type serviceRow struct {
	*registrystate.Health
	Degraded bool
}

// Tally returns the numbers of the instances that have not expired.
func (s serviceRow) Tally() tally { return tally{s.Instances, s.Warning, s.Critical} }

// Since returns since when a service is down; zero if that is unknown.
func (s serviceRow) Since() time.Time { return record.WallTime(s.LastFailure) }

// ChangesBefore returns the URL of the changes up to the failure.
func (s serviceRow) ChangesBefore() string {
	return link("activity", "at", s.Since().Format(time.RFC3339Nano))
}

// outages has the state of the services in a registry.
type outages struct {
	v        *registry.View
	impaired map[string]*registrystate.Health
	// recent is the time from which an expiry counts, in microseconds since 1970.
	recent int64
}

// outages returns the state of one service, or of all services for "".
func (c *call) outages(v *registry.View, service string) outages {
	now := time.Now()
	if c.at != 0 {
		now = cmp.Or(c.ui.svc.KV.TimeOf(c.at), now)
	}
	return outages{v, v.Impaired(service), record.WallMicros(now.Add(-keys.RecentlyGoneFor))}
}

// row returns the service with a name in lower case.
func (o outages) row(name string) serviceRow {
	if h := o.impaired[name]; h != nil {
		return serviceRow{h, o.degraded(h)}
	}
	return serviceRow{Health: &registrystate.Health{Name: o.v.Service(name).Name, Instances: o.v.Count(name)}}
}

func (o outages) degraded(h *registrystate.Health) bool {
	return !h.Down() && (h.Critical+h.Warning > 0 || h.LastExpiry >= o.recent)
}

// passing returns the services that are neither down nor degraded, ordered by name.
func (o outages) passing(yield func(serviceRow) bool) {
	for s := range o.v.Services() {
		row := o.row(keys.Fold(s.Name))
		if !row.Down() && !row.Degraded && !yield(row) {
			return
		}
	}
}

// failing returns the services that are down, the latest failure first, and those that are
// degraded, the worst first.
func (o outages) failing() (down, degraded []serviceRow) {
	for _, h := range o.impaired {
		if h.Down() {
			down = append(down, serviceRow{Health: h})
		} else if o.degraded(h) {
			degraded = append(degraded, serviceRow{Health: h, Degraded: true})
		}
	}
	slices.SortFunc(down, func(a, b serviceRow) int {
		return cmp.Or(cmp.Compare(b.LastFailure, a.LastFailure), strings.Compare(a.Name, b.Name))
	})
	slices.SortFunc(degraded, func(a, b serviceRow) int {
		return cmp.Or(b.Critical-a.Critical, b.Warning-a.Warning, strings.Compare(a.Name, b.Name))
	})
	return down, degraded
}

// shortList has the first maxOutages services of a list.
type shortList struct {
	Rows        []serviceRow
	Total, More int
}

func shorten(all []serviceRow) shortList {
	n := min(len(all), maxOutages)
	return shortList{Rows: slices.Clone(all[:n]), Total: len(all), More: len(all) - n}
}

// expiredInstance is an instance that has expired, and the time at which it stopped being healthy.
type expiredInstance struct {
	ID    string
	Since time.Time
}

// expired returns a page of the expired instances of a service.
func (p *registryPage) expired(name string) part[expiredInstance] {
	found := func(yield func(expiredInstance) bool) {
		for id, since := range p.v.Expired(name) {
			if p.matches(id) && !yield(expiredInstance{id, record.WallTime(since)}) {
				return
			}
		}
	}
	return p.c.paginate("expired", found, itself)
}

func dismiss(c *call) error {
	err := c.ui.svc.Registry.Dismiss(c.Context(), c.Caller(), c.get("name"))
	return c.done(err, "services", "The service is deregistered.")
}
