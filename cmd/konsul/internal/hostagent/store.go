package hostagent

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/consul"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// ref names an instance of the host, or a check of its node.
type ref struct {
	check bool
	id    string
}

// source says where a record comes from.
type source struct {
	// Token is the secret that has registered an instance. The servers need it for each new
	// definition.
	Token string `json:"token,omitempty"`
	// File is set for a record of a definition file.
	File bool `json:"file,omitempty"`
	// Checks has the ids of the instance's checks in that file. Requests have added the others.
	Checks []string `json:"checks,omitempty"`
}

// store has the instances and checks of the host. It is safe for concurrent use.
type store struct {
	node *record.Node
	file *stateFile
	// Readers take no lock, so the lease does not wait for the disk.
	state   atomic.Pointer[registry.State]
	sources atomic.Pointer[map[ref]source]

	mu sync.Mutex // held during a change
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
		all[ref{id: in.Id}] = in.Service
	}
	for _, c := range state.NodeChecks(s.node.Id) {
		all[ref{true, c.Id}] = c
	}
	return all
}

func (s *store) token(of ref) string { return (*s.sources.Load())[of].Token }

// change is the next state of the store.
type change struct {
	*registry.Draft
	node    *record.Node
	sources map[ref]source
}

// register makes a change of the definitions, which is durable on return. After an error nothing
// has changed. The caller holds mu.
func (s *store) register(edit func(*change) error) error {
	c := &change{s.state.Load().Next(), s.node, maps.Clone(*s.sources.Load())}
	if err := edit(c); err != nil {
		return err
	}
	if err := s.file.save(s.records(c.State), c.sources); err != nil {
		return err
	}
	s.unsaved = time.Time{}
	s.sources.Store(&c.sources)
	s.publish(c.Draft)
	return nil
}

func (s *store) publish(d *registry.Draft) {
	s.state.Store(d.State)
	d.Notify()
}

// apply applies a batch of package service. secret, if not nil, becomes the token of its instance.
func (s *store) apply(b *command.Batch, secret *string) (command.Result_Code, error) {
	if err := validate(b); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.state.Load()
	for _, e := range b.Expect {
		have := state.NodeCheck(e.Node, e.Check).GetModifyIndex()
		if e.Service != "" {
			// Unlike an engine, the store has one instance for an id, whatever its service is.
			have = state.LocalInstance(s.node.Id, e.Instance).GetModifyIndex()
			if e.ModifyIndex == 0 && slices.ContainsFunc(b.Expect, func(o *command.Expect) bool { return o != e && o.Instance == e.Instance }) {
				continue // the batch moves the id to another service
			}
		}
		if have != e.ModifyIndex {
			return command.Result_CAS_CONFLICT, nil
		}
	}
	var first *command.Part
	if i := slices.IndexFunc(b.Parts, func(p *command.Part) bool { return p.ServiceSet != nil }); i >= 0 {
		first = b.Parts[i]
	}
	return command.Result_OK, s.register(func(c *change) error {
		for _, p := range b.Parts {
			switch {
			case p.ServiceSet != nil:
				c.setInstance(p.ServiceSet)
				// Another instance in the batch has only lost a check to the registered one.
				if of := (ref{id: p.ServiceSet.Id}); secret != nil && p == first {
					from := c.sources[of]
					from.Token = *secret
					c.sources[of] = from
				}
			case p.ServiceDelete != nil:
				c.remove(ref{id: p.ServiceDelete.Id})
			case p.CheckSet != nil:
				c.setCheck(p.CheckSet.Check)
			case p.CheckDelete != nil:
				c.remove(ref{true, p.CheckDelete.Id})
			case p.CheckUpdate != nil:
				c.setResult(p.CheckUpdate)
			}
		}
		return nil
	})
}

// validate checks a batch as a server would. Script checks are exempt: no request can make one, so
// they come from the stored instance.
func validate(b *command.Batch) error {
	b = proto.CloneOf(b)
	for _, p := range b.Parts {
		if s := p.ServiceSet; s != nil {
			s.Checks = slices.DeleteFunc(s.Checks, isScript)
		}
		if id := p.CheckSet.GetCheck().GetId(); record.BuiltInCheck(id) {
			return apierror.BadRequest("the check id %s is reserved: choose another", id)
		}
	}
	return command.Validate(command.Type_TYPE_BATCH, b)
}

func isScript(c *record.Check) bool { return c.Kind == record.Check_SCRIPT }

// define replaces the records of the definition files. An instance keeps the checks that requests
// have added, including its maintenance. Only the files can have scripts. If the definitions are
// the stored ones, a failed write is no error, so the agent starts on a full disk.
func (s *store) define(files *consul.Definitions) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	unchanged := false
	err := s.register(func(c *change) error {
		gone := maps.Clone(c.sources)
		for in := range s.state.Load().InstancesOn(c.node.Id) {
			if !gone[ref{id: in.Id}].File && slices.ContainsFunc(in.Checks, isScript) {
				without := proto.CloneOf(in.Service)
				without.Checks = slices.DeleteFunc(without.Checks, isScript)
				c.setInstance(without)
			}
		}
		for _, d := range files.Instances {
			in, of, from := proto.CloneOf(d.Service), ref{id: d.Id}, source{Token: d.Token, File: true}
			for _, check := range in.Checks {
				from.Checks = append(from.Checks, check.Id)
			}
			for _, check := range c.LocalInstance(c.node.Id, in.Id).GetChecks() {
				if !slices.Contains(from.Checks, check.Id) && !slices.Contains(gone[of].Checks, check.Id) {
					in.Checks = append(in.Checks, check)
				}
			}
			c.setInstance(in)
			c.sources[of] = from
			delete(gone, of)
		}
		for _, check := range files.NodeChecks {
			c.setCheck(check)
			c.sources[ref{true, check.Id}] = source{File: true}
			delete(gone, ref{true, check.Id})
		}
		for of, from := range gone {
			if from.File {
				c.remove(of)
			}
		}
		unchanged = reflect.DeepEqual(*s.sources.Load(), c.sources) && maps.EqualFunc(s.records(s.state.Load()), s.records(c.State), sameDefinition)
		return nil
	})
	if unchanged && s.file.found {
		return nil
	}
	return err
}

// sameDefinition compares two instances or two checks, without their indexes and results.
func sameDefinition(a, b proto.Message) bool {
	if in, ok := a.(*record.Service); ok {
		return in.SameDefinition(b.(*record.Service))
	}
	return a.(*record.Check).SameDefinition(b.(*record.Check))
}

// setInstance registers a copy of an instance. An empty address means that of the host.
func (c *change) setInstance(definition *record.Service) {
	in, old := definition.Definition(), c.LocalInstance(c.node.Id, definition.Id).Service
	in.Node, in.CreateIndex, in.ModifyIndex = c.node.Id, cmp.Or(old.GetCreateIndex(), c.Index()), c.Index()
	if in.InheritsAddress || in.Address == "" {
		in.Address, in.InheritsAddress = c.node.Address, true
	}
	for _, check := range in.Checks {
		c.continueCheck(check, registry.CheckWithID(old, check.Id))
		c.freeCheckID(ref{id: in.Id}, check.Id)
	}
	if old != nil {
		c.SetInstance(old.Name, old.Id, nil) // its service may be another one
	}
	c.SetInstance(in.Name, in.Id, in)
}

// setCheck registers a copy of a check of the node.
func (c *change) setCheck(definition *record.Check) {
	check := definition.Definition()
	c.continueCheck(check, c.NodeCheck(c.node.Id, check.Id))
	c.freeCheckID(ref{true, check.Id}, check.Id)
	c.SetNodeCheck(c.node.Id, check.Id, check)
}

// freeCheckID removes the check with an id from every record but its new owner. The servers keep
// these ids unique on a node, so two records with one id would replace each other there for ever.
func (c *change) freeCheckID(owner ref, id string) {
	if !owner.check && c.NodeCheck(c.node.Id, id) != nil {
		c.remove(ref{true, id})
	}
	if other := c.InstanceWithCheck(c.node.Id, id).Service; other != nil && owner != (ref{id: other.Id}) {
		other = proto.CloneOf(other)
		other.Checks = slices.DeleteFunc(other.Checks, func(check *record.Check) bool { return check.Id == id })
		other.ModifyIndex = c.Index()
		c.SetInstance(other.Name, other.Id, other)
	}
}

// continueCheck gives a check the state of old, if that tests the same. old may be nil.
func (c *change) continueCheck(check, old *record.Check) {
	check.CreateIndex, check.ModifyIndex = c.Index(), c.Index()
	if check.Continues(old) {
		check.Status, check.Output, check.CreateIndex, check.ModifyIndex = old.Status, old.Output, old.CreateIndex, old.ModifyIndex
	}
}

func (c *change) remove(of ref) {
	delete(c.sources, of)
	if of.check {
		c.SetNodeCheck(c.node.Id, of.id, nil)
	} else if old := c.LocalInstance(c.node.Id, of.id).Service; old != nil {
		c.SetInstance(old.Name, old.Id, nil)
	}
}

// setResult stores the result of a check that exists.
func (c *change) setResult(u *command.CheckUpdate) {
	in := proto.CloneOf(c.Instance(u.Service, u.Instance).Service)
	check := registry.CheckWithID(in, u.Id)
	if in == nil {
		check = proto.CloneOf(c.NodeCheck(u.Node, u.Id))
	}
	if check.Status != u.Status {
		check.ModifyIndex = c.Index()
	}
	check.Status, check.Output = u.Status, u.Output
	if in == nil {
		c.SetNodeCheck(u.Node, u.Id, check)
		return
	}
	in.ModifyIndex = max(in.ModifyIndex, check.ModifyIndex)
	c.SetInstance(in.Name, in.Id, in)
}
