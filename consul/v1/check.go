package v1

import (
	"cmp"
	"encoding/json"
	"reflect"
	"time"

	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/registry"
)

// checkExtra is the JSON in Check.extra. It describes a check that a client runs.
type checkExtra struct {
	Type       string      `json:",omitempty"`
	Definition *definition `json:",omitempty"`
}

// definition says how a client runs a check.
type definition struct {
	HTTP          string              `json:",omitempty"`
	Header        map[string][]string `json:",omitempty"`
	Method        string              `json:",omitempty"`
	Body          string              `json:",omitempty"`
	TLSServerName string              `json:",omitempty"`
	TLSSkipVerify bool                `json:",omitempty"`
	TCP           string              `json:",omitempty"`
	TCPUseTLS     bool                `json:",omitempty"`
	UDP           string              `json:",omitempty"`
	GRPC          string              `json:",omitempty"`
	GRPCUseTLS    bool                `json:",omitempty"`
	OSService     string              `json:",omitempty"`
	SessionName   string              `json:",omitempty"`

	Interval                       duration `json:",omitzero"`
	Timeout                        duration `json:",omitzero"`
	DeregisterCriticalServiceAfter duration `json:",omitzero"`
}

func (d *definition) isZero() bool { return reflect.DeepEqual(*d, definition{}) }

// kind returns the type of the check as Consul names it.
func (d *definition) kind() string {
	for _, k := range []struct{ name, target string }{
		{"http", d.HTTP},
		{"tcp", d.TCP},
		{"udp", d.UDP},
		{"grpc", d.GRPC},
		{"os_service", d.OSService},
	} {
		if k.target != "" {
			return k.name
		}
	}
	return ""
}

func extraOf(check *record.Check) (e checkExtra) {
	if len(check.Extra) > 0 {
		_ = json.Unmarshal(check.Extra, &e) // the state has only valid JSON
	}
	return e
}

// appendCheck appends a check of a node, or of an instance if of is not nil.
func (c *call) appendCheck(dst []byte, n *record.Node, of *record.Service, check *record.Check) []byte {
	extra := extraOf(check)
	owner := registry.OwnsChecks(c.Caller(), of.GetName())
	dst = jsonwire.AppendStringField(dst, `{"Node":`, n.Name)
	dst = jsonwire.AppendStringField(dst, `,"CheckID":`, registrystate.CheckID(of, check))
	dst = jsonwire.AppendStringField(dst, `,"Name":`, check.Name)
	dst = jsonwire.AppendStringField(dst, `,"Status":`, check.Status.Name())
	dst = jsonwire.AppendStringField(dst, `,"Notes":`, check.Notes)
	dst = jsonwire.AppendStringField(dst, `,"Output":`, registry.CheckOutput(c.Caller(), of.GetName(), check))
	if of != nil {
		dst = jsonwire.AppendStringField(dst, `,"ServiceID":`, registrystate.ServiceID(of))
		dst = jsonwire.AppendStringField(dst, `,"ServiceName":`, of.Name)
		dst = appendStrings(dst, `,"ServiceTags":`, of.Tags)
	} else {
		dst = append(dst, `,"ServiceID":"","ServiceName":"","ServiceTags":[]`...)
	}
	dst = jsonwire.AppendStringField(dst, `,"Type":`, cmp.Or(extra.Type, typeOf(check)))
	if check.Active() {
		dst = jsonwire.AppendStringField(dst, `,"Interval":`, time.Duration(check.Interval).String())
		dst = jsonwire.AppendStringField(dst, `,"Timeout":`, time.Duration(check.Timeout).String())
	}
	dst = appendDefinition(append(dst, `,"ExposedPort":0,"Definition":`...), extra.Definition, owner)
	return appendIndexes(dst, check.CreateIndex, check.ModifyIndex)
}

// typeOf returns Consul's name for the kind of a check.
func typeOf(check *record.Check) string {
	switch {
	case check.Kind != record.Check_PASSIVE:
		return check.Kind.Name()
	case registrystate.IsMaintenance(check):
		return "maintenance"
	}
	return ""
}

// appendDefinition appends how a client runs a check. Only the owner gets the fields that may have
// secrets.
func appendDefinition(dst []byte, d *definition, owner bool) []byte {
	if d == nil {
		return append(dst, "{}"...)
	}
	shown := *d
	if !owner {
		shown.Header = nil
		shown.Body = ""
		shown.HTTP = registry.ShownTarget(shown.HTTP)
	}
	b, err := json.Marshal(shown)
	if err != nil {
		return append(dst, "{}"...)
	}
	return append(dst, b...)
}
