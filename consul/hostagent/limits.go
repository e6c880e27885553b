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

// tenantOf returns for whom a record counts: the name of the token that has registered it, or else
// that token, and then its service.
func tenantOf(m proto.Message, from source) fair.Tenant {
	if in, ok := m.(*record.Service); ok {
		return fair.Tenant{Group: "token " + cmp.Or(from.Name, from.Token), Member: keys.Fold(in.Name)}
	}
	return fair.Tenant{Group: "node"}
}

// usage says how much of the host's limits each tenant has.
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
		tenant := tenantOf(m, sources[of])
		u.records.Add(of, tenant, 1)
		u.bytes.Add(of, tenant, int64(size))
	}
	return u
}

// check returns an error if a tenant has grown beyond its limit since before.
func (u *usage) check(before *usage) error {
	if fits(&before.records, &u.records, catalog.MaxHostRecords) && fits(&before.bytes, &u.bytes, maxDefinitions) {
		return nil
	}
	return apierror.New("limit_reached",
		"a host may have at most %d instances and checks of its node, with %d bytes: deregister some",
		catalog.MaxHostRecords, maxDefinitions)
}

// fits reports whether each tenant that has grown stays within the limit and its part of the
// reserve. A change that does not increase the total always fits.
func fits(before, after *fair.Set[ref], limit int64) bool {
	if after.Size() <= max(limit, before.Size()) {
		return true
	}
	for of := range after.All() {
		tenant := after.TenantOf(of)
		had, _ := before.Held(tenant)
		has, _ := after.Held(tenant)
		if has > had && after.Size() > limit+reserveFor(after, tenant, limit) {
			return false
		}
	}
	return true
}

// reserveFor returns by how much a tenant may exceed the limit of the host. The excess is a
// reserve for smaller tenants. The smaller services of the largest token get only half of it,
// because that token may invent services.
func reserveFor(held *fair.Set[ref], tenant fair.Tenant, limit int64) int64 {
	switch larger, ok := held.Victim(tenant, 0); {
	case !ok:
		return 0
	case larger.Group == tenant.Group:
		return limit / 4
	}
	return limit / 2
}
