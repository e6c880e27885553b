package keys

import (
	"bytes"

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
	markerCost  = 128 // an expired instance; less than the instance, so that an expiry always fits
)

var (
	serviceType = (*record.Service)(nil).ProtoReflect().Descriptor()
	checkType   = (*record.Check)(nil).ProtoReflect().Descriptor()
	nodeType    = (*record.Node)(nil).ProtoReflect().Descriptor()
	leaseType   = (*record.Lease)(nil).ProtoReflect().Descriptor()

	fixedCost = map[protoreflect.MessageDescriptor]int64{serviceType: 700, checkType: 512, nodeType: 500, leaseType: 0}
)

// RegistryKey returns the stored key of the sum of the costs of all records.
func RegistryKey() []byte { return []byte(registryKey) }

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
	case bytes.HasPrefix(stored, []byte(LeasePrefix)), bytes.HasPrefix(stored, []byte(gonePrefix)):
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
	case bytes.HasPrefix(stored, []byte(gonePrefix)):
		return markerCost + int64(len(stored)), nil
	case of == nodeType:
		var n record.Node
		if err := DecodeAt(stored, value, &n); err != nil || n.Member || n.Lost {
			return 0, err
		}
	}
	return messageCost(of, value[1:])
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
