package consul

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/catalog/checkstatus"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// serviceID returns the id that the instance has on its node.
func serviceID(s *record.Service) string { return checkstatus.ServiceID(s) }

func byServiceID(a, b registry.Instance) int {
	return strings.Compare(serviceID(a.Service), serviceID(b.Service))
}

// serviceExtra is what Service.extra has: the parts of a registration for which the state has no field, by Consul's
// names. An empty Address is one: the state then has that of the node.
type serviceExtra map[string]json.RawMessage

func serviceExtraOf(s *record.Service) (e serviceExtra) {
	if len(s.Extra) > len("{}") {
		_ = json.Unmarshal(s.Extra, &e) // the state has only valid JSON
	}
	return e
}

// fieldDefaults are the values in answers of fields that a registration left out.
type fieldDefaults []struct{ name, value string }

var (
	agentDefaults = fieldDefaults{
		{"Kind", `""`}, {"SocketPath", `""`}, {"TaggedAddresses", `{}`}, {"Weights", `{"Passing":1,"Warning":1}`}, {"EnableTagOverride", `false`},
	}
	// catalogDefaults is for answers of the catalog.
	catalogDefaults = append(slices.Clone(agentDefaults), fieldDefaults{{"Proxy", `{"MeshGateway":{},"Expose":{}}`}, {"Connect", `{}`}}...)
)

// appendExtra appends all parts of a registration that the state has no field for.
func appendExtra(dst []byte, prefix string, e serviceExtra, defaults fieldDefaults) []byte {
	field := func(name, value string) {
		dst = append(append(appendStr(dst, ",", prefix+name), ':'), value...)
	}
	for _, part := range defaults {
		if _, set := e[part.name]; !set {
			field(part.name, part.value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e)) {
		if name != "Address" {
			field(name, string(e[name]))
		}
	}
	return dst
}

// address returns the address that the instance was registered with.
func address(s *record.Service, e serviceExtra) string {
	if _, set := e["Address"]; set {
		return ""
	}
	return s.Address
}

// appendService appends an instance as most answers have it.
func (f *surface) appendService(dst []byte, s *record.Service, defaults fieldDefaults) []byte {
	dst = f.appendRegistration(dst, s, defaults)
	return appendIndexes(dst, s.CreateIndex, s.ModifyIndex)
}

// appendRegistration appends what an instance was registered with, without the closing brace.
func (f *surface) appendRegistration(dst []byte, s *record.Service, defaults fieldDefaults) []byte {
	e := serviceExtraOf(s)
	dst = appendStr(dst, `{"ID":`, serviceID(s))
	dst = appendStr(dst, `,"Service":`, s.Name)
	dst = appendStrings(dst, `,"Tags":`, s.Tags)
	dst = appendPairs(dst, `,"Meta":`, s.Meta)
	dst = appendNumber(dst, `,"Port":`, uint64(s.Port))
	dst = appendStr(dst, `,"Address":`, address(s, e))
	return appendExtra(dst, "", e, defaults)
}

// appendCatalogService appends an instance together with its node, as /v1/catalog/service has it.
func (f *surface) appendCatalogService(dst []byte, n *record.Node, s *record.Service) []byte {
	e := serviceExtraOf(s)
	dst = appendStr(dst, `{"ID":`, n.Uuid)
	dst = appendStr(dst, `,"Node":`, n.Name)
	dst = appendStr(dst, `,"Address":`, n.Address)
	dst = appendStr(dst, `,"Datacenter":`, f.cfg.Datacenter)
	dst = appendPairs(dst, `,"TaggedAddresses":`, n.Addresses)
	dst = appendPairs(dst, `,"NodeMeta":`, n.Meta)
	dst = appendStr(dst, `,"ServiceID":`, serviceID(s))
	dst = appendStr(dst, `,"ServiceName":`, s.Name)
	dst = appendStrings(dst, `,"ServiceTags":`, s.Tags)
	dst = appendPairs(dst, `,"ServiceMeta":`, s.Meta)
	dst = appendNumber(dst, `,"ServicePort":`, uint64(s.Port))
	dst = appendStr(dst, `,"ServiceAddress":`, address(s, e))
	dst = appendExtra(dst, "Service", e, catalogDefaults)
	return appendIndexes(dst, s.CreateIndex, s.ModifyIndex)
}
