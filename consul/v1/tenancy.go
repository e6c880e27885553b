package v1

import "cmp"

// Consul has a catalog for each datacenter, peer, partition and namespace, and Konsul has one. It
// refuses a request for another catalog, because the client would take the local instances for
// those that it has asked for, or overwrite them.

// tenancy has the fields of a body that choose a catalog within a datacenter.
type tenancy struct{ Namespace, Partition, PeerName string }

// requireDefault returns an error if the fields name a catalog that Konsul does not have.
func (t tenancy) requireDefault() error {
	return cmp.Or(
		namespaces.check("field", "Namespace", t.Namespace),
		partitions.check("field", "Partition", t.Partition),
		peers.check("field", "PeerName", t.PeerName),
	)
}

// division is one way in which Consul divides its data.
type division struct {
	plural string
	// local is the value besides "" that means Konsul's data.
	local string
}

var (
	namespaces     = division{"namespaces", "default"}
	partitions     = division{"partitions", "default"}
	peers          = division{"cluster peers", ""}
	samenessGroups = division{"sameness groups", ""}
	segments       = division{"network segments", "_all"}
)

// check returns an error unless value means Konsul's data. kind and name say where a request has
// the value.
func (d division) check(kind, name, value string) error {
	if value == "" || value == d.local {
		return nil
	}
	return refuse("Invalid %s: %q - Konsul has no %s; omit it", kind, name, d.plural)
}

// requireOwnCatalog returns an error if a parameter or a header names another catalog.
func (c *call) requireOwnCatalog() error {
	parameter := func(d division, name string) error { return d.check("query parameter", name, c.query.Get(name)) }
	header := func(d division, name string) error { return d.check("header", name, c.HTTP().Header.Get(name)) }
	return cmp.Or(
		c.frontend.requireOwnDatacenter(c.query.Get("dc")),
		c.frontend.requireOwnDatacenter(c.query.Get("datacenter")),
		parameter(namespaces, "ns"),
		header(namespaces, "X-Consul-Namespace"),
		parameter(partitions, "partition"),
		header(partitions, "X-Consul-Partition"),
		parameter(peers, "peer"),
		parameter(samenessGroups, "sameness-group"),
		parameter(samenessGroups, "sg"),
		parameter(segments, "segment"),
	)
}

// requireOwnDatacenter returns Consul's error for an unknown datacenter. "" means the local one.
func (f *frontend) requireOwnDatacenter(name string) error {
	if name != "" && name != f.datacenter() {
		return refuse500("No path to datacenter")
	}
	return nil
}
