package consul

import (
	"cmp"
	"encoding/json"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// passive returns a check that no node runs.
func passive(id, name string, status command.Check_Status, extra checkExtra) (*record.Check, error) {
	check := &record.Check{Id: id, Name: name, Kind: uint32(command.Check_PASSIVE), Status: uint32(status)}
	var err error
	check.Extra, err = json.Marshal(extra)
	return check, err
}

// checkRegister is PUT /v1/agent/check/register: a check of this node, or of one of its instances.
func (c *call) checkRegister() error {
	var b checkBody
	if err := c.decode("Check", maxRegistration, &b); err != nil {
		return err
	}
	id := cmp.Or(b.CheckID, b.ID, b.Name)
	if id == "" {
		return refuse("Missing check name")
	}
	check, err := b.record(id)
	if err != nil {
		return err
	}
	return c.done(c.edit(func(e *edit) error {
		node := c.Node().NodeID()
		if b.ServiceID == "" {
			have, err := e.nodeCheck(node, id)
			if have.was != nil {
				copyState([]*record.Check{have.was}, check)
			}
			have.now = check
			return err
		}
		s, err := e.service(node, b.ServiceID)
		if err != nil {
			return err
		}
		if !c.sees(s.now) {
			return refuse500("ServiceID %q does not exist", b.ServiceID)
		}
		if err := e.freeCheckID(s, id); err != nil {
			return err
		}
		copyState(s.now.Checks, check)
		setCheck(s.now, check)
		return nil
	}))
}

// checkParam returns the id in the path.
func (c *call) checkParam() (string, error) {
	id, err := c.Param("check")
	if err != nil {
		return "", refuse("Malformed check ID: %v", err)
	}
	return id, nil
}

func unknownCheck(id string) error {
	return notFound("Unknown check ID %q. Ensure that the check ID is passed, not the check name.", id)
}

// checkDeregister is PUT /v1/agent/check/deregister/{check}.
func (c *call) checkDeregister() error {
	id, err := c.checkParam()
	if err != nil {
		return err
	}
	return c.done(c.edit(func(e *edit) error {
		removed, err := e.removeCheck(c.Node().NodeID(), id)
		if err == nil && !removed {
			err = unknownCheck(id)
		}
		return err
	}))
}

// checkStatus is PUT /v1/agent/check/pass/{check}, and the same for warn and fail.
func checkStatus(status command.Check_Status) func(*call) error {
	return func(c *call) error { return c.updateCheck(status, c.query.Get("note")) }
}

// checkUpdate is PUT /v1/agent/check/update/{check}.
func (c *call) checkUpdate() error {
	var b struct{ Status, Output string }
	if err := c.decode("Result", maxRegistration, &b); err != nil {
		return err
	}
	status, err := statusOf(b.Status)
	if err == nil && status == 0 {
		err = refuse("Missing check status")
	}
	if err != nil {
		return err
	}
	return c.updateCheck(status, b.Output)
}

// updateCheck stores the result of a check with a TTL. Clients do this all the time, so it first looks at what this node
// has, without a question to the leader.
func (c *call) updateCheck(status command.Check_Status, output string) error {
	id, err := c.checkParam()
	if err != nil {
		return err
	}
	update, err := c.ownCheck(id)
	if err == nil && update == nil {
		var newest api.View
		newest, _, err = c.Read(api.ReadRequest{}) // another node may just have stored the check
		if err != nil {
			return err
		}
		newest.Close()
		update, err = c.ownCheck(id)
		if err == nil && update == nil {
			return unknownCheck(id)
		}
	}
	if err != nil {
		return err
	}
	if update.Service != "" {
		err = c.Require(api.OnNamed(acl.Services, acl.Write, update.Service))
	} else {
		err = c.Require(api.On(acl.Checks, acl.Write))
	}
	if err != nil {
		return err
	}
	update.Status, update.Output = status, command.CutOutput(output)
	_, err = c.Apply(command.Type_TYPE_CHECK_UPDATE, update)
	return c.done(err)
}

// ownCheck returns the update for a check with a TTL of this node; nil if this node does not know the check.
func (c *call) ownCheck(id string) (*command.CheckUpdate, error) {
	v, err := c.Node().ViewAt(c.Node().Published())
	if err != nil {
		return nil, err
	}
	defer v.Close()
	node := c.Node().NodeID()
	var check *record.Check
	update := &command.CheckUpdate{Node: node, Id: id}
	s, err := c.surface.places.find(c.HTTP().Context(), c.Node(), v, place{node, id, true})
	if err == nil && c.sees(s) {
		if check = checkOf(s, id); check != nil {
			update = &command.CheckUpdate{Service: s.Name, Instance: s.Id, Id: check.Id}
		}
	}
	if check == nil && err == nil {
		err = v.NodeChecks(node, func(_ string, have *record.Check) error {
			if have.Id == id {
				check = have
			}
			return nil
		})
	}
	if check == nil || err != nil {
		return nil, err
	}
	if check.Kind != uint32(command.Check_TTL) {
		return nil, refuse500("CheckID %q does not have associated TTL", id)
	}
	return update, nil
}
