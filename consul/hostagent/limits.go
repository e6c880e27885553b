package hostagent

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// maxDefinitions bounds the definitions and tokens of all records, in bytes.
	maxDefinitions = 4 << 20
	// outputCost is what each check adds to the size of its instance, in bytes. The agent cannot
	// refuse a result, so the number of checks must bound the outputs in memory and in the file.
	outputCost = 1 << 10
)

// ownerOf returns for whom a record counts: the name of the token that has registered it, or else
// that token, and then its service.
func ownerOf(m proto.Message, from source) fair.Owner {
	if in, ok := m.(*record.Service); ok {
		return fair.Owner{Group: "token " + cmp.Or(from.Name, from.Token), Member: keys.Fold(in.Name)}
	}
	return fair.Owner{Group: "node"}
}

// usage says how much of the host's limits each owner has.
type usage struct{ records, bytes fair.Set[ref] }

func usageOf(records map[ref]proto.Message, sources map[ref]source) *usage {
	u := new(usage)
	for of, m := range records {
		size := len(sources[of].Token)
		if in, ok := m.(*record.Service); ok {
			size += proto.Size(in.Definition()) + len(in.Checks)*outputCost
		} else {
			size += proto.Size(m.(*record.Check).Definition())
		}
		owner := ownerOf(m, sources[of])
		u.records.Add(of, owner, 1)
		u.bytes.Add(of, owner, int64(size))
	}
	return u
}

// check returns an error if an owner has grown beyond its limit since before.
func (u *usage) check(before *usage) error {
	if fits(&before.records, &u.records, catalog.MaxHostRecords) && fits(&before.bytes, &u.bytes, maxDefinitions) {
		return nil
	}
	return apierror.New("limit_reached", "a host has at most %d instances and checks of its node, with %d bytes: deregister some", catalog.MaxHostRecords, maxDefinitions)
}

// fits reports whether each owner that has grown stays within the limit and its part of the
// reserve. A change that does not increase the total always fits.
func fits(before, after *fair.Set[ref], limit int64) bool {
	if after.Size() <= max(limit, before.Size()) {
		return true
	}
	for of := range after.All() {
		owner := after.OwnerOf(of)
		had, _ := before.Held(owner)
		has, _ := after.Held(owner)
		if has > had && after.Size() > limit+reserveFor(after, owner, limit) {
			return false
		}
	}
	return true
}

// reserveFor returns by how much an owner may exceed the limit of the host. A registration cannot
// be revoked, so smaller owners get a reserve instead of the largest one's records. The smaller
// services of the largest token get only half of it, because that token may invent services.
func reserveFor(held *fair.Set[ref], owner fair.Owner, limit int64) int64 {
	switch larger, ok := held.Victim(owner, 0); {
	case !ok:
		return 0
	case larger.Group == owner.Group:
		return limit / 4
	}
	return limit / 2
}
