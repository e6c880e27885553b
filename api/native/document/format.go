package document

import (
	"cmp"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/transfer"
)

// entry is the value of a key. Text without flags and TTL may be a plain string instead.
type entry struct {
	Value    wire.Text     `json:"value"`
	Encoding string        `json:"encoding,omitzero"`
	Flags    uint64        `json:"flags,omitzero"`
	TTL      wire.Duration `json:"ttl,omitzero"`
}

// decodeBytes reverses wire.Encode. subject is for the error.
func decodeBytes(subject string, text wire.Text, encoding string) ([]byte, error) {
	b, err := text.Decode(encoding)
	if err != nil {
		return nil, apierror.BadRequest("%s: %v", subject, err)
	}
	return b, nil
}

// node is a record of the section nodes.
type node struct {
	Member    bool              `json:"member,omitzero"`
	Address   string            `json:"address,omitzero"`
	UUID      string            `json:"uuid,omitzero"`
	Addresses map[string]string `json:"addresses,omitempty"`
	Meta      map[string]string `json:"meta,omitempty"`
	Checks    []check           `json:"checks,omitzero"`
}

func nodeOf(n transfer.ExportedNode) node {
	return node{
		Member: n.Member, Address: n.Address, UUID: n.Uuid,
		Addresses: record.MapOf(n.Addresses), Meta: record.MapOf(n.Meta), Checks: checksOf(n.Checks),
	}
}

func (n *node) record(name string) (transfer.ExportedNode, error) {
	checks, err := checkRecords(n.Checks)
	rec := &record.Node{
		Name: name, Member: n.Member, Address: n.Address, Uuid: n.UUID,
		Addresses: record.PairsOf(n.Addresses), Meta: record.PairsOf(n.Meta),
	}
	return transfer.ExportedNode{Checks: checks, Node: rec}, cmp.Or(err, convert.CheckNodeAddresses(rec))
}

// namedInstance is a record of the section services. If the service has other instances than one
// with its own name, the record also has the field "instances", and the fields here repeat the
// first one.
type namedInstance struct {
	Name string `json:"name"`
	instance
}

// instance has the fields of a native registration, and those that only /v1 or the engine sets.
type instance struct {
	ID *string `json:"id,omitzero"` // default: the name of the service
	wire.InstanceFields
	Data         wire.Text `json:"data,omitzero"`
	DataEncoding string    `json:"data_encoding,omitzero"`
	Checks       []check   `json:"checks,omitzero"`

	Node            string   `json:"node,omitzero"`
	DependsOnNode   bool     `json:"depends_on_node,omitzero"`
	InheritsAddress bool     `json:"inherits_address,omitzero"`
	LocalID         string   `json:"local_id,omitzero"`
	Weights         *weights `json:"weights,omitzero"`
	// Extra is JSON in a string, so that it may contain null.
	Extra string `json:"extra,omitzero"`
}

type weights struct {
	Passing uint32 `json:"passing"`
	Warning uint32 `json:"warning"`
}

func instanceOf(s *record.Service) instance {
	in := instance{
		InstanceFields:  convert.InstanceFields(s),
		Checks:          checksOf(s.Checks),
		Node:            s.Node,
		DependsOnNode:   s.DependsOnNode,
		InheritsAddress: s.InheritsAddress,
		LocalID:         s.LocalId,
		Extra:           string(s.Extra),
	}
	if len(in.Tags) == 0 {
		in.Tags = nil
	}
	if len(in.Meta) == 0 {
		in.Meta = nil
	}
	if s.Id != s.Name {
		in.ID = &s.Id
	}
	if len(s.Data) > 0 {
		in.Data, in.DataEncoding = wire.Encode(s.Data)
	}
	if w := s.Weights; w != nil {
		in.Weights = &weights{w.Passing, w.Warning}
	}
	return in
}

func (in *instance) record(name string) (*record.Service, error) {
	switch {
	case in.Data != nil: // the engine registers no address and no port
		in.Port = cmp.Or(in.Port, new(0))
	case in.Address == "" && !in.InheritsAddress:
		return nil, apierror.BadRequest("address is missing or empty")
	}
	s, err := convert.ParseRegistration(name, wire.Registration{ID: in.ID, InstanceFields: in.InstanceFields})
	if err == nil && in.Data != nil {
		s.Data, err = decodeBytes("data", in.Data, in.DataEncoding)
	}
	if err != nil {
		return nil, err
	}
	s.Node = in.Node
	s.DependsOnNode = in.DependsOnNode
	s.InheritsAddress = in.InheritsAddress
	s.LocalId = in.LocalID
	s.Extra, err = convert.ParseExtra([]byte(in.Extra))
	if err != nil {
		return nil, apierror.BadRequest("extra: %v", err)
	}
	if w := in.Weights; w != nil {
		s.Weights = &record.Weights{Passing: w.Passing, Warning: w.Warning}
	}
	s.Checks, err = checkRecords(in.Checks)
	return s, cmp.Or(err, convert.CheckInstanceAddresses(s)) // now with the tagged addresses
}
