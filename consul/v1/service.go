package v1

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// serviceExtra is the JSON in Service.extra: the fields of a registration that have no field of
// their own in the record, by Consul's names.
type serviceExtra map[string]json.RawMessage

// weights are those of an instance in JSON.
type weights struct{ Passing, Warning uint32 }

// fieldDefaults are the values in responses of fields that a registration left out.
type fieldDefaults []struct{ name, value string }

var (
	defaultWeights = &record.Weights{Passing: 1, Warning: 1}

	agentDefaults = fieldDefaults{
		{"Kind", `""`}, {"SocketPath", `""`}, {"TaggedAddresses", `{}`}, {"EnableTagOverride", `false`},
	}
	// catalogDefaults is for responses of the catalog.
	catalogDefaults = append(slices.Clone(agentDefaults), fieldDefaults{
		{"Proxy", `{"MeshGateway":{},"Expose":{}}`},
		{"Connect", `{}`},
	}...)
)

// appendExtra appends the weights and the extra fields of an instance, with a prefix on each name.
func appendExtra(dst []byte, prefix string, s *record.Service, defaults fieldDefaults) []byte {
	var e serviceExtra
	if len(s.Extra) > 0 {
		_ = json.Unmarshal(s.Extra, &e) // the state has only valid JSON
	}
	w := cmp.Or(s.Weights, defaultWeights)
	dst = jsonwire.AppendStringField(dst, ",", prefix+"Weights")
	dst = jsonwire.AppendUintField(dst, `:{"Passing":`, uint64(w.Passing))
	dst = append(jsonwire.AppendUintField(dst, `,"Warning":`, uint64(w.Warning)), '}')
	field := func(name, value string) {
		dst = append(append(jsonwire.AppendStringField(dst, ",", prefix+name), ':'), value...)
	}
	for _, part := range defaults {
		if _, set := e[part.name]; !set {
			field(part.name, part.value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e)) {
		field(name, string(e[name]))
	}
	return dst
}

// appendService appends an instance as most responses have it.
func (f *frontend) appendService(dst []byte, n *record.Node, s *record.Service, defaults fieldDefaults) []byte {
	dst = f.appendRegistration(dst, n, s, defaults)
	return appendIndexes(dst, s.CreateIndex, s.ModifyIndex)
}

// appendRegistration appends the registered fields of an instance, without the closing brace. n is
// its node, and may be nil for that of an agent.
func (f *frontend) appendRegistration(dst []byte, n *record.Node, s *record.Service, defaults fieldDefaults) []byte {
	dst = jsonwire.AppendStringField(dst, `{"ID":`, registry.ServiceID(s))
	dst = jsonwire.AppendStringField(dst, `,"Service":`, s.Name)
	dst = appendStrings(dst, `,"Tags":`, s.Tags)
	dst = appendPairs(dst, `,"Meta":`, s.Meta)
	dst = jsonwire.AppendUintField(dst, `,"Port":`, uint64(s.Port))
	dst = jsonwire.AppendStringField(dst, `,"Address":`, registry.OwnAddress(s, n))
	return appendExtra(dst, "", s, defaults)
}

// appendCatalogService appends an instance together with its node, as /v1/catalog/service has it.
func (f *frontend) appendCatalogService(dst []byte, n *record.Node, s *record.Service) []byte {
	dst = jsonwire.AppendStringField(dst, `{"ID":`, n.Uuid)
	dst = jsonwire.AppendStringField(dst, `,"Node":`, n.Name)
	dst = jsonwire.AppendStringField(dst, `,"Address":`, n.Address)
	dst = jsonwire.AppendStringField(dst, `,"Datacenter":`, f.datacenter())
	dst = appendPairs(dst, `,"TaggedAddresses":`, n.Addresses)
	dst = appendPairs(dst, `,"NodeMeta":`, n.Meta)
	dst = jsonwire.AppendStringField(dst, `,"ServiceID":`, registry.ServiceID(s))
	dst = jsonwire.AppendStringField(dst, `,"ServiceName":`, s.Name)
	dst = appendStrings(dst, `,"ServiceTags":`, s.Tags)
	dst = appendPairs(dst, `,"ServiceMeta":`, s.Meta)
	dst = jsonwire.AppendUintField(dst, `,"ServicePort":`, uint64(s.Port))
	dst = jsonwire.AppendStringField(dst, `,"ServiceAddress":`, registry.OwnAddress(s, n))
	dst = appendExtra(dst, "Service", s, catalogDefaults)
	return appendIndexes(dst, s.CreateIndex, s.ModifyIndex)
}
