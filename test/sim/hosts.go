package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/snapshot"
)

// All agents want the same name, so that their requests conflict.
const (
	hostName  = "app"
	hostPath  = "/hosts/" + hostName
	hostLease = hostName + "/" + registrystate.SerfHealth
)

// hostTTL is the duration of a host's lease.
const hostTTL = 12 * time.Second

// hostBody has the fields that agents use in the requests and responses of /hosts. The workload has
// its own type, so that it compiles without consul/.
type hostBody struct {
	ID       string          `json:"id"`
	Address  string          `json:"address,omitzero"`
	Version  uint64          `json:"version,omitzero"`
	Revive   bool            `json:"revive,omitzero"`
	Instance json.RawMessage `json:"instance,omitzero"`
}

// agent sends the requests of a host agent. It takes a new id after each leave.
type agent struct {
	renewal hostBody
	// mayRegister is set if a first renewal has an unknown outcome, and so may still arrive.
	mayRegister bool
}

// leave is an acknowledged leave of the agent with an id.
type leave struct {
	*call
	id string
}

func (a *agent) step(c *client) {
	if c.run.noTTLs.Load() {
		return
	}
	if a.renewal.ID == "" {
		a.renewal.ID = fmt.Sprintf("00000000-0000-4000-8000-%012x", c.rand.Uint64N(1<<48))
		a.renewal.Address = c.unique()
	}
	switch n := c.rand.IntN(60); {
	case n < 25 || a.renewal.Version == 0:
		a.renew(c)
	case n < 45:
		c.run.send(c.anyNode(), a.instanceRequest(c))
	case n < 58:
		a.leave(c)
	case n < 59:
		a.renewal.Address = c.unique()
		a.renewal.Version = 0
	default: // the next renewal races with the expiry, and with the other agent
		_ = sleep.For(c.run.ctx, hostTTL)
	}
}

func (a *agent) renewalRequest() request {
	req := post(hostPath, a.renewal)
	req.method = http.MethodPut
	return req
}

func (a *agent) instanceRequest(c *client) request {
	instance := fmt.Appendf(nil, `{"name":"hosted","id":"hosted%d","address":%q}`, c.rand.IntN(4), c.unique())
	return post(hostPath+"/changes", hostBody{ID: a.renewal.ID, Instance: instance})
}

func (a *agent) renew(c *client) {
	a.renewal.Revive = a.renewal.Version != 0
	response := c.run.send(c.anyNode(), a.renewalRequest())
	switch {
	case response.status == http.StatusOK:
		var state hostBody
		_ = json.Unmarshal(response.body, &state) // without a version the agent registers again
		a.renewal.Version = state.Version
	case response.status == http.StatusConflict:
		a.renewal.Version = 0
	case a.renewal.Version == 0 && !response.refused():
		a.mayRegister = true
	}
}

// leave leaves while a renewal and a change are on their way to other nodes.
func (a *agent) leave(c *client) {
	for _, req := range []request{a.renewalRequest(), a.instanceRequest(c)} {
		node, delay := c.anyNode(), upTo(c.rand, pick(c.rand, time.Nanosecond, 10*time.Millisecond, 2*time.Second))
		c.run.wg.Go(func() {
			if sleep.For(c.run.ctx, delay) == nil {
				c.run.send(node, req)
			}
		})
	}
	response := c.run.send(c.anyNode(), post(hostPath+"/leave", hostBody{ID: a.renewal.ID, Address: a.renewal.Address}))
	if response.status != http.StatusOK {
		return
	}
	if !a.mayRegister {
		add(&c.run.history, &c.run.history.leaves, leave{response, a.renewal.ID})
	}
	*a = agent{}
}

// concernsHost tells the batches for the host from those for members, which the model omits.
func concernsHost(b *command.Batch) bool {
	return slices.ContainsFunc(b.Expect, func(e *command.Expect) bool {
		return e.Node == hostName || e.Service == "hosted"
	})
}

// host is the node of the agents. It is zero if there is none, and has no id after a leave.
type host struct {
	id, address string
	alive       bool
}

func hostFrom(n *record.Node, lease *record.Check) host {
	return host{id: n.GetUuid(), address: n.GetAddress(), alive: lease.GetStatus() == record.Status_PASSING}
}

// checkHost checks each entry's effect on the host. The nodes derive these entries from a read, so
// the model alone would accept one that comes too late.
func (c *checker) checkHost() {
	for i := 1; i < len(c.versions); i++ {
		before, after := &c.versions[i-1], &c.versions[i]
		if broken := brokenHostRule(before, after); broken != "" && !after.restored {
			text := fmt.Sprintf("entry %d %s: the host was %+v, and is %+v",
				after.index, broken, before.host, after.host)
			c.problems = append(c.problems, problem{text: text})
			return
		}
	}
}

func brokenHostRule(before, after *version) string {
	was, is := before.host, after.host
	switch {
	case is.id == "" && is.alive:
		return "gives a lease to a host that has left"
	case was.alive && is.id != "" && (is.id != was.id || is.address != was.address):
		return "takes over a host with a valid lease"
	case was.id != "" && is == host{}:
		return "removes a host that has not left"
	}
	for _, s := range after.services {
		if s.Node != hostName {
			continue
		}
		if is == (host{}) || (is.id == "" && s.ModifyIndex == after.index) {
			return "leaves an instance without an agent"
		}
	}
	return ""
}

// checkLeave checks that only a restore brings back an agent that has left.
func (c *checker) checkLeave(l leave) {
	for _, v := range c.versions[c.after(l.index)-1:] {
		if v.restored && v.index > l.index {
			return
		}
		if v.host.id == l.id {
			c.report(l.call, "a host that has left is in the catalog at index %d", v.index)
			return
		}
	}
}

// checkHostOfBackup checks that a backup has the node and the lease of the model.
func (c *checker) checkHostOfBackup(backup *call) {
	node, lease := new(record.Node), new(record.Check)
	_, err := eachRecord(backup.body, func(r snapshot.Record) error {
		switch {
		case bytes.Equal(r.Key, keys.NodeKey(hostName)):
			return keys.DecodeRecord(r.Value, node)
		case bytes.Equal(r.Key, keys.NodeCheckKey(hostName, registrystate.SerfHealth)):
			return keys.DecodeRecord(r.Value, lease)
		}
		return nil
	})
	got, want := hostFrom(node, lease), c.at(backup.index).host
	if err != nil || got != want {
		c.report(backup, "the host is %+v, but %+v in the model at index %d (error: %v)", got, want, backup.index, err)
	}
}
