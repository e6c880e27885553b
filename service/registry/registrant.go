package registry

import (
	"hash/fnv"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/request"
)

// attributed returns an edit that runs fn, and then setRegistrant for each changed instance.
func attributed(c *request.Caller, fn editFunc) editFunc {
	return func(e *registry.Edit) error {
		if err := fn(e); err != nil {
			return err
		}
		for _, change := range e.Changes().Instances {
			setRegistrant(c, change.New, change.Old.GetChecks())
		}
		return nil
	}
}

// setRegistrant marks the new active checks of s with the caller's name. Otherwise a token that
// may write a prefix would get a share of the runs for each name of a service that it invents.
func setRegistrant(c *request.Caller, s *record.Service, stored []*record.Check) {
	token := c.Token()
	if token == nil {
		return
	}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(token.Name))
	for _, check := range s.GetChecks() {
		if check.Active() && check.Registrant == 0 && !slices.Contains(stored, check) {
			check.Registrant = hash.Sum64()
		}
	}
}
