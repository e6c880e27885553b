package hostagent

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// ref names an instance of the host, or a check of its node.
type ref struct {
	check bool
	id    string
}

func instanceRef(id string) ref { return ref{id: id} }
func checkRef(id string) ref    { return ref{check: true, id: id} }

// source says where a record comes from.
type source struct {
	// Token is the secret that has registered an instance. The servers need it for each new
	// definition.
	Token string `json:"token,omitempty"`
	// Name is that of Token; "" = unknown, as for the tokens in definition files.
	Name string `json:"name,omitempty"`
	// File is set for a record of a definition file.
	File bool `json:"file,omitempty"`
	// Checks has the ids of the instance's checks in that file. Requests have added the others.
	Checks []string `json:"checks,omitempty"`
	// registered is the index at which a request last registered the instance; 0 if none has since
	// the start.
	registered uint64
}

// store has the instances and checks of the host. It is safe for concurrent use.
type store struct {
	// node has the address at the start. The state has the present one.
	node *record.Node
	file *stateFile
	// Readers take no lock, so the lease does not wait for the disk.
	state   atomic.Pointer[registry.State]
	sources atomic.Pointer[map[ref]source]
	// failed has the last instances that were removed for being critical. It is not saved.
	failed atomic.Pointer[[]registration]

	mu   sync.Mutex // held during a change
	used *usage
	// unsaved is the time of the first change of a status that the file does not have.
	unsaved time.Time
	// since has the time from which the TTL, or the time to deregistration, of a check counts.
	since map[checkKey]time.Time
}

// checkKey identifies a check while its status stays the same.
type checkKey struct {
	instance, check string
	modifyIndex     uint64
}

// records returns the instances and the checks of the node.
func (s *store) records(state *registry.State) map[ref]proto.Message {
	all := map[ref]proto.Message{}
	for in := range state.InstancesOn(s.node.Id) {
		all[instanceRef(in.Id)] = in.Service
	}
	for _, c := range state.NodeChecks(s.node.Id) {
		all[checkRef(c.Id)] = c
	}
	return all
}

func (s *store) token(of ref) string { return (*s.sources.Load())[of].Token }

// draft is the next state of the store.
type draft struct {
	*registry.Draft
	node    *record.Node
	sources map[ref]source
}

func emptyDraft(node *record.Node) *draft {
	d := &draft{Draft: registry.Empty().Next(), node: node, sources: map[ref]source{}}
	d.SetNode(node)
	return d
}

// next returns a draft with the present records. The caller holds mu.
func (s *store) next() *draft {
	state := s.state.Load()
	return &draft{Draft: state.Next(), node: state.Node(s.node.Id), sources: maps.Clone(*s.sources.Load())}
}

// commit saves a draft and then publishes it. After an error nothing has changed. The caller holds
// mu.
func (s *store) commit(d *draft) error {
	records := s.records(d.State)
	used := usageOf(records, d.sources)
	if err := used.check(s.used); err != nil {
		return err
	}
	if err := s.file.save(records, d.sources); err != nil {
		return err
	}
	s.used = used
	s.unsaved = time.Time{}
	s.sources.Store(&d.sources)
	s.publish(d.Draft)
	return nil
}

func (s *store) publish(d *registry.Draft) {
	s.state.Store(d.State)
	d.Notify()
}

// update saves the changes of a request, and returns the changed records. secret becomes the
// token of the instance that the request registers, and name is the name of that token.
func (s *store) update(
	secret, name string, edit func(*registry.State) (registry.Changes, error),
) (changed []ref, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changes, err := edit(s.state.Load())
	if err != nil || changes.Empty() {
		return nil, err
	}
	d := s.next()
	d.apply(changes)
	for _, c := range changes.NodeChecks {
		changed = append(changed, checkRef(c.ID))
	}
	for _, c := range changes.Instances {
		changed = append(changed, instanceRef(c.ID))
		if c.Registered {
			from := d.sources[instanceRef(c.ID)]
			from.Token, from.Name = secret, name
			from.registered = d.Index()
			d.sources[instanceRef(c.ID)] = from
		}
	}
	if err := s.commit(d); err != nil {
		return nil, err
	}
	return changed, nil
}

// apply writes changes, and forgets the sources of the records that they remove.
func (d *draft) apply(changes registry.Changes) {
	d.Apply(changes)
	for _, c := range changes.Instances {
		if !registry.SameInstance(c.Old, c.New) {
			delete(d.sources, instanceRef(c.ID))
		}
	}
	for _, c := range changes.NodeChecks {
		if c.New == nil {
			delete(d.sources, checkRef(c.ID))
		}
	}
}

// newEdit begins a change that the agent itself makes. finish applies it.
func (d *draft) newEdit() *edit.Edit { return edit.New(d.State, edit.Unrestricted{}) }

func (d *draft) finish(e *edit.Edit) {
	e.MakeCheckIDsUnique()
	d.apply(e.Changes())
}

func (d *draft) remove(of ref) {
	e := d.newEdit()
	if of.check {
		e.RemoveHostCheck(d.node.Id, of.id)
	} else {
		e.RemoveHostInstance(d.node.Id, of.id, false)
	}
	d.finish(e)
}
