package hostapi

import (
	"hash/fnv"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// InstanceFingerprint returns a hash by which a host agent compares its instance with that in the
// catalog. It covers the definition and the statuses, and whether each check has an output. It
// omits tags that other clients may override.
func InstanceFingerprint(s *record.Service) string {
	plain := s.Definition()
	plain.Id, plain.LocalId, plain.Node = registry.ServiceID(s), "", ""
	if registry.AllowsTagOverride(s) {
		plain.Tags = nil
	}
	for i, c := range s.Checks {
		plain.Checks[i].Output = strconv.FormatBool(c.Output != "")
	}
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(plain) // stored records are valid
	h := fnv.New64a()
	_, _ = h.Write(b)
	return strconv.FormatUint(h.Sum64(), 36)
}

// CheckFingerprint is InstanceFingerprint for a check of a node.
func CheckFingerprint(c *record.Check) string {
	return InstanceFingerprint(&record.Service{Checks: []*record.Check{c}})
}
