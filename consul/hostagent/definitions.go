package hostagent

import (
	"maps"
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// define replaces the records that come from definition files. They are durable on return. After an
// error nothing has changed.
func (s *store) define(files *v1.Definitions) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.next()
	if err := d.define(files); err != nil {
		return err
	}
	alreadySaved := s.file.found && s.hasDefinitionsOf(d)
	err := s.commit(d)
	if alreadySaved {
		return nil // so that the agent starts on a full disk
	}
	return err
}

func (d *draft) define(files *v1.Definitions) error {
	d.removeOrphanedScripts()
	undefined := maps.Clone(d.sources)
	for _, in := range files.Instances {
		if err := d.defineInstance(in.Service, in.Token); err != nil {
			return err
		}
		delete(undefined, instanceRef(in.Id))
	}
	for _, check := range files.NodeChecks {
		e := d.newEdit()
		registered := proto.CloneOf(check)
		if err := e.RegisterCheck(d.node.Id, "", registered); err != nil {
			return err
		}
		setFixedResult(registered, check)
		d.finish(e)
		d.sources[checkRef(check.Id)] = source{File: true}
		delete(undefined, checkRef(check.Id))
	}
	for of, from := range undefined {
		if from.File {
			d.remove(of)
		}
	}
	return nil
}

// checkLimits returns an error if the records would not fit into an empty store.
func (d *draft) checkLimits() error {
	return usageOf((&store{node: d.node}).records(d.State), d.sources).check(new(usage))
}

// defineInstance registers an instance of a file. It keeps the checks that requests have added,
// including its maintenance.
func (d *draft) defineInstance(defined *record.Service, token string) error {
	in := proto.CloneOf(defined)
	of := instanceRef(in.Id)
	from := source{Token: token, File: true}
	for _, check := range in.Checks {
		from.Checks = append(from.Checks, check.Id)
	}
	addedByRequest := func(check *record.Check) bool { return !slices.Contains(d.sources[of].Checks, check.Id) }

	registry.Place(in, d.node)
	e := d.newEdit()
	if err := e.Register(in, addedByRequest); err != nil {
		return err
	}
	for i, check := range defined.Checks {
		setFixedResult(in.Checks[i], check)
	}
	d.finish(e)
	d.sources[of] = from
	return nil
}

// setFixedResult gives a passive check the result in its definition. Such a check reports a problem
// of the files, so it must not keep its previous result as other checks do.
func setFixedResult(registered, defined *record.Check) {
	if defined.Kind == record.Check_PASSIVE {
		registered.Status, registered.Output = defined.Status, defined.Output
	}
}

// removeOrphanedScripts removes the script checks of instances that come from no file. A request
// inherits such a check when it registers the id of a file's instance for another service. The
// script would then continue to run after its file is gone.
func (d *draft) removeOrphanedScripts() {
	e := d.newEdit()
	for in := range d.InstancesOn(d.node.Id) {
		for _, check := range in.Checks {
			if check.Kind == record.Check_SCRIPT && !d.sources[instanceRef(in.Id)].File {
				e.RemoveCheck(d.node.Id, check.Id)
			}
		}
	}
	d.finish(e)
}

// hasDefinitionsOf reports whether a draft differs from the store at most in indexes and results.
func (s *store) hasDefinitionsOf(d *draft) bool {
	return reflect.DeepEqual(*s.sources.Load(), d.sources) &&
		maps.EqualFunc(s.records(s.state.Load()), s.records(d.State), sameDefinition)
}

func sameDefinition(a, b proto.Message) bool {
	if in, ok := a.(*record.Service); ok {
		return in.SameDefinition(b.(*record.Service))
	}
	return a.(*record.Check).SameDefinition(b.(*record.Check))
}
