package sim

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// useServices registers, renews or removes one of a few instances.
func (c *client) useServices() {
	if c.run.noTTLs.Load() {
		return
	}
	name := pick(c.rand, "db", "web")
	id := name + pick(c.rand, "1", "2", "3")
	path := "/services/" + name
	var ch change
	switch n := c.rand.IntN(20); {
	case n < 10:
		ch = c.registration(name, id)
	case n < 16:
		ch = change{
			&command.Heartbeat{Name: name, Id: id},
			request{method: http.MethodPut, target: path + "/heartbeat?id=" + id},
		}
	case n < 19:
		ch = change{
			&command.ServiceDelete{Name: name, Id: id}, request{method: http.MethodDelete, target: path + "?id=" + id},
		}
	default:
		ch = change{&command.ServiceDelete{Name: name}, request{method: http.MethodDelete, target: path + "?all=true"}}
	}
	c.write(c.anyNode(), ch, c.rand.IntN(3) == 0)
}

// registration has a random number of tags, so that the cost of an instance grows and shrinks.
func (c *client) registration(name, id string) change {
	ttl := pick(c.rand, 0, time.Second, 4*time.Second)
	s := &record.Service{Name: name, Id: id, Node: record.SharedNode, Address: c.unique(), Port: 80, Ttl: int64(ttl)}
	for i := range c.rand.IntN(10) {
		s.Tags = append(s.Tags, fmt.Sprint("tag", i))
	}
	fields := wire.InstanceFields{Address: s.Address, Port: new(int(s.Port)), Tags: s.Tags, TTL: wire.Duration(ttl)}
	req := post("/services/"+name, wire.Registration{ID: &id, InstanceFields: fields})
	req.method = http.MethodPut
	return change{s, req}
}

// instance has the fields of an instance that the checker compares. Addresses are unique.
type instance struct {
	id, address       string
	created, modified uint64
}

func instanceOf(s *record.Service) instance {
	return instance{id: s.Id, address: s.Address, created: s.CreateIndex, modified: s.ModifyIndex}
}

// checkRegistry checks that a backup has the instances of the model, and their true costs.
func (c *checker) checkRegistry(backup *call) {
	got, err := instancesOfBackup(backup.body)
	if err != nil {
		c.report(backup, "the registry in a backup is invalid: %v", err)
		return
	}
	c.checkHostOfBackup(backup)
	var want []instance
	services := c.at(backup.index).services
	for _, name := range slices.Sorted(maps.Keys(services)) {
		want = append(want, instanceOf(services[name]))
	}
	if !slices.Equal(got, want) {
		c.report(backup, "the instances differ from the model at index %d: %s",
			backup.index, firstDifference(got, want))
	}
}

// instancesOfBackup also returns an error if a stored cost is wrong.
func instancesOfBackup(file []byte) (instances []instance, err error) {
	costs := fsmtest.Costs{}
	_, err = eachRecord(file, func(r snapshot.Record) error {
		if kind, _ := keys.KindOf(r.Key); kind == keys.KindService {
			s := new(record.Service)
			if err := keys.DecodeRecord(r.Value, s); err != nil {
				return err
			}
			instances = append(instances, instanceOf(s))
		}
		return costs.Add(r.Key, r.Value)
	})
	if err != nil {
		return nil, err
	}
	return instances, costs.Check()
}
