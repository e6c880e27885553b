package registry

import (
	"bytes"
	"encoding/json"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// The functions in this file read the fields of record.Service.Extra that have an effect. Most
// instances lack them, so a search for the name comes before the decoding.

// The tagged addresses that replace the address of an instance or a node for one version of IP.
const (
	LANIPv4 = "lan_ipv4"
	LANIPv6 = "lan_ipv6"
)

// TaggedAddress returns one of the tagged addresses of an instance; "" if it lacks that one.
func TaggedAddress(s *record.Service, tag string) string {
	if !bytes.Contains(s.Extra, []byte(tag)) {
		return ""
	}
	var extra struct {
		TaggedAddresses map[string]struct{ Address string }
	}
	_ = json.Unmarshal(s.Extra, &extra) // a field of another type counts as missing
	return extra.TaggedAddresses[tag].Address
}

// AllowsTagOverride reports whether other clients may change the tags of an instance in the
// catalog. Otherwise its host agent restores them.
func AllowsTagOverride(s *record.Service) bool {
	if !bytes.Contains(s.Extra, []byte("EnableTagOverride")) {
		return false
	}
	var extra struct{ EnableTagOverride bool }
	_ = json.Unmarshal(s.Extra, &extra) // a field of another type counts as missing
	return extra.EnableTagOverride
}
