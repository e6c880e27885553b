package keys

import (
	"bytes"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// The cost of a record estimates the memory that it takes when it is decoded and indexed, in bytes.
// The amounts are constants of the log's format, because they decide which entries are refused.
const (
	// FreeOutput is the length up to which the output of a check costs nothing. The fixed cost of
	// the check covers it, so a result with such an output always fits.
	FreeOutput = 128

	elementCost = 32  // a tag, or the value of a header
	partCost    = 100 // a pair, a header, the weights
	markerCost  = 200 // an expired instance; less than the instance, so that an expiry always fits

	indexedTagCost = 64  // an entry in the index of tags, without its texts
	freeTagIndex   = 512 // the entries of a few usual tags, which most instances of a service share
)

var (
	serviceType = (*record.Service)(nil).ProtoReflect().Descriptor()
	checkType   = (*record.Check)(nil).ProtoReflect().Descriptor()
	nodeType    = (*record.Node)(nil).ProtoReflect().Descriptor()
	leaseType   = (*record.Lease)(nil).ProtoReflect().Descriptor()

	tagsField = serviceType.Fields().ByName("tags").Number()

	fixedCost = map[protoreflect.MessageDescriptor]int64{serviceType: 700, checkType: 512, nodeType: 500, leaseType: 0}
)

// RegistryKey returns the stored key of the sum of the costs of all records.
func RegistryKey() []byte { return []byte(registryKey) }

// Account is the stored key of the cost of one owner's records. A service owns its instances with
// their checks, also expired ones. A node owns its record and its own checks.
type Account string

// AccountOf returns the account of a record with a cost.
func AccountOf(stored []byte) Account {
	kind, rest := KindOf(bytes.TrimPrefix(stored, []byte(LeasePrefix)))
	name, _, _ := bytes.Cut(rest, []byte("/"))
	if kind == KindNode || kind == KindCheck {
		return AccountPrefix + NodePrefix + Account(name)
	}
	return AccountPrefix + ServicePrefix + Account(name)
}

// OfNode reports whether the owner is a node.
func (a Account) OfNode() bool { return strings.HasPrefix(string(a), AccountPrefix+NodePrefix) }

// HasCost reports whether a stored key belongs to the registry.
func HasCost(stored []byte) bool { return costType(stored) != nil }

func costType(stored []byte) protoreflect.MessageDescriptor {
	switch {
	case bytes.HasPrefix(stored, []byte(ServicePrefix)):
		return serviceType
	case bytes.HasPrefix(stored, []byte(CheckPrefix)):
		return checkType
	case bytes.HasPrefix(stored, []byte(NodePrefix)):
		return nodeType
	case bytes.HasPrefix(stored, []byte(LeasePrefix)), bytes.HasPrefix(stored, []byte(GonePrefix)):
		return leaseType
	}
	return nil
}

// Cost returns what a stored record takes of the registry's quota: a fixed amount for the record
// and for each of its parts, and the length of its texts. Numbers cost nothing more, so a new
// status, index or deadline does not change the cost. The records of members and former members,
// and records outside the registry, cost nothing.
func Cost(stored, value []byte) (int64, error) {
	of := costType(stored)
	switch {
	case of == nil || len(value) == 0:
		return 0, nil
	case bytes.HasPrefix(stored, []byte(GonePrefix)):
		name, _, _ := GoneName(stored) // two more indexes have a copy of it
		return markerCost + int64(len(stored)+2*len(name)), nil
	case of == nodeType:
		var n record.Node
		if err := DecodeAt(stored, value, &n); err != nil || n.Member || n.Lost {
			return 0, err
		}
	}
	cost, err := messageCost(of, value[1:])
	if err == nil && of == serviceType {
		cost += tagIndexCost(stored, value[1:])
	}
	return cost, err
}

// tagIndexCost returns the cost of an instance's entries in the index of tags. Each entry has a
// copy of the tag and of the service's name. b must be a valid message.
func tagIndexCost(stored, b []byte) int64 {
	name, _, _ := bytes.Cut(stored[len(ServicePrefix):], []byte("/"))
	cost := 0
	for len(b) > 0 {
		number, _, n := protowire.ConsumeField(b)
		if number == tagsField {
			cost += indexedTagCost + len(name) + n
		}
		b = b[n:]
	}
	return int64(max(cost-freeTagIndex, 0))
}

// messageCost reads the encoded message by its descriptor, so that it also counts future fields.
func messageCost(of protoreflect.MessageDescriptor, b []byte) (int64, error) {
	cost, known := fixedCost[of]
	if !known {
		cost = partCost
	}
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return 0, badWire(n)
		}
		if f := of.Fields().ByNumber(number); f != nil && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			content, _ := protowire.ConsumeBytes(b[tag:])
			more, err := fieldCost(f, content)
			if err != nil {
				return 0, err
			}
			cost += more
		}
		b = b[n:]
	}
	return cost, nil
}

func fieldCost(f protoreflect.FieldDescriptor, content []byte) (int64, error) {
	size := int64(len(content))
	switch {
	case f.Message() != nil:
		return messageCost(f.Message(), content)
	case f.IsList():
		return elementCost + size, nil
	case f.Name() == "output":
		return max(size-FreeOutput, 0), nil
	case f.Name() == "node": // the same registration through another member must not grow
		return 0, nil
	}
	return size, nil
}
