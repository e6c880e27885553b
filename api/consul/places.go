package consul

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// place is how Consul's clients name an instance of a service, or a check of an instance: by an id that is unique on
// the node. The state has instances by service.
type place struct {
	node, id string
	check    bool
}

// instanceKey is how the state names an instance.
type instanceKey struct{ service, id string }

func keyOf(s *record.Service) instanceKey { return instanceKey{s.Name, s.Id} }

// claim says that an instance is at a place. The native API allows several at one place. Then the oldest counts, so that
// one service cannot take the ids of another.
type claim struct {
	at    place
	by    instanceKey
	since uint64 // an index
}

// claimsOf returns the places of an instance and its checks.
func claimsOf(s *record.Service) []claim {
	all := []claim{{place{node: s.Node, id: serviceID(s)}, keyOf(s), s.CreateIndex}}
	for _, check := range s.Checks {
		all = append(all, claim{place{s.Node, checkID(s, check), true}, keyOf(s), check.CreateIndex})
	}
	return all
}

// places finds instances by place. One scan of all services fills it, and then it follows their changes, so that neither
// the update of a check nor a registration reads all services.
type places struct {
	mu      sync.Mutex
	changes api.Subscription // nil: to be filled
	at      map[place][]claim
	of      map[instanceKey][]claim
}

// maxPlaces bounds the memory, to some 50 MB. With more instances and checks each search scans all services.
const maxPlaces = 1 << 17

// find returns the instance at a place in v, a view of the current state; nil if there is none.
func (p *places) find(ctx context.Context, node api.Node, v api.View, at place) (*record.Service, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changes == nil || p.follow(ctx, v.Index()) != nil {
		if err := errors.Join(ctx.Err(), p.fill(node, v)); err != nil {
			return nil, err
		}
	}
	if len(p.at) >= maxPlaces {
		return scanFor(v, at)
	}
	if len(p.at[at]) == 0 {
		return nil, nil
	}
	key := slices.MinFunc(p.at[at], func(a, b claim) int { return cmp.Compare(a.since, b.since) }).by
	return v.Instance(key.service, key.id)
}

// fill reads all services.
func (p *places) fill(node api.Node, v api.View) error {
	p.stop()
	p.at, p.of = map[place][]claim{}, map[instanceKey][]claim{}
	everything, err := node.ViewAt(v.Index()) // v may have only what a token allows
	if err != nil {
		return err
	}
	defer everything.Close()
	err = everything.Services(func(in registry.Instance) error {
		if p.add(in.Service); len(p.at) >= maxPlaces {
			return mvcc.ErrStop
		}
		return nil
	})
	if err != nil || len(p.at) >= maxPlaces {
		return err
	}
	p.changes, err = node.Subscribe(fsm.Filter{Services: true}, v.Index())
	return err
}

func (p *places) stop() {
	if p.changes != nil {
		p.changes.Close()
		p.changes = nil
	}
}

// follow applies the changes up to an index. After an error all services must be read again.
func (p *places) follow(ctx context.Context, index uint64) error {
	for p.changes.Progress() < index {
		if err := ctx.Err(); err != nil {
			return err
		}
		before := p.changes.Progress()
		short, cancel := context.WithTimeout(ctx, 10*time.Millisecond) // perhaps nothing matches
		events, _, err := p.changes.Next(short)
		cancel()
		// A search of the history that takes longer would begin anew each time.
		if err != nil && (!errors.Is(err, context.DeadlineExceeded) || p.changes.Progress() == before) {
			return err
		}
		for _, e := range events {
			if p.remove(instanceKey{e.Name, e.ID}); !e.Deleted {
				p.add(e.Service)
			}
		}
	}
	return nil
}

// add adds an instance and its checks.
func (p *places) add(s *record.Service) {
	all := claimsOf(s)
	for _, c := range all {
		p.at[c.at] = append(p.at[c.at], c)
	}
	p.of[keyOf(s)] = all
}

func (p *places) remove(key instanceKey) {
	for _, c := range p.of[key] {
		if p.at[c.at] = slices.DeleteFunc(p.at[c.at], func(other claim) bool { return other == c }); len(p.at[c.at]) == 0 {
			delete(p.at, c.at)
		}
	}
	delete(p.of, key)
}

func scanFor(v api.View, at place) (found *record.Service, err error) {
	var since uint64
	err = v.Services(func(in registry.Instance) error {
		for _, c := range claimsOf(in.Service) {
			if c.at == at && (found == nil || c.since < since) {
				found, since = in.Service, c.since
			}
		}
		return nil
	})
	return found, err
}
