package registry

import (
	"hash/fnv"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

// SetRegistrant marks the new active checks of s with the caller's name. Otherwise a token that
// may write a prefix would get a share of the runs for each name of a service that it invents.
func SetRegistrant(c *request.Caller, s *record.Service, stored []*record.Check) {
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
