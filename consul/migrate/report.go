package migrate

// maxNamed bounds the number of keys in each list of a report.
const maxNamed = 10_000

// Report says what a copy did; in a dry run what it would have done.
type Report struct {
	// Keys were written, Unchanged were the same already or have not changed since the last pass,
	// Deleted were removed because Consul no longer has them.
	Keys      uint64 `json:"kv"`
	Unchanged uint64 `json:"unchanged"`
	Deleted   uint64 `json:"deleted"`
	// Overwritten are those of Keys that had a value which no earlier pass had copied.
	Overwritten Named `json:"overwritten"`
	// Before is an index from before the first write of keys; 0 = none was tried.
	Before uint64 `json:"before,omitempty"`
	// Change is the index of the transaction that has written the keys; 0 = none or several.
	Change uint64 `json:"-"`
	// Skipped existed with another value, and were not to be overwritten.
	Skipped uint64 `json:"skipped"`
	// Gone keys were copied by an earlier pass and have been deleted in Consul since, but not here.
	Gone uint64 `json:"gone"`
	// Locked keys were held by a session in Consul. Locks are not copied.
	Locked Named `json:"locked"`
	// Kept keys have changed in Konsul since they were copied, and in Consul, too. They keep
	// Konsul's value.
	Kept Named `json:"kept"`
	// Refused keys, services, policies and tokens cannot be copied.
	Refused Named `json:"refused"`
	// Services are the instances of services.
	Services Counts `json:"services"`
	// Nodes are the nodes, with or without instances.
	Nodes Counts `json:"nodes"`
	// Policies and Tokens count only with Options.WithACL.
	Policies Counts `json:"policies"`
	Tokens   Counts `json:"tokens"`
	// Differences name the rules and settings of the ACLs that Konsul does not follow exactly.
	Differences Named `json:"acl_differences"`
	// Ignored rules need no action: Consul ignores them, too, or Konsul lacks their feature.
	Ignored Named `json:"ignored_rules"`
	// Moved nodes of Consul are not copied, because a host agent of Konsul has their name.
	Moved Named `json:"moved"`
	// LeftBehind has the other things in Consul that are not copied, by their kind.
	LeftBehind map[string]Named `json:"left_behind,omitempty"`
	// Unknown has the kinds for which LeftBehind may be incomplete.
	Unknown Named `json:"unknown"`
	// Filtered means that Consul omitted entries that the token may not read.
	Filtered bool `json:"filtered,omitempty"`
}

// unreadable adds a key or a service that cannot be read because of its name.
func (r *Report) unreadable(name string, err error) {
	r.Refused.add(name, "it cannot be read, so rename or delete it: "+err.Error())
}

// leave adds a thing to LeftBehind. kind is a plural, such as "prepared queries".
func (r *Report) leave(kind, name string) {
	if r.LeftBehind == nil {
		r.LeftBehind = map[string]Named{}
	}
	list := r.LeftBehind[kind]
	list.add(name, "")
	r.LeftBehind[kind] = list
}

// Counts are the numbers of instances, nodes, policies or tokens in one pass. Consul no longer has
// the Deleted and the Gone ones, and Konsul still has the Gone ones.
type Counts struct {
	Copied    uint64 `json:"copied"`
	Unchanged uint64 `json:"unchanged"`
	Deleted   uint64 `json:"deleted"`
	Gone      uint64 `json:"gone"`
}

// Named is a list of keys in a report.
type Named struct {
	Count uint64 `json:"count"`
	// Keys are the first of them, at most 10,000.
	Keys []Key `json:"keys"`
}

// Key is a key with an optional reason why the report lists it.
type Key struct {
	Key    string `json:"key"`
	Reason string `json:"reason,omitempty"`
}

func (n *Named) add(key, reason string) {
	n.Count++
	if len(n.Keys) < maxNamed {
		n.Keys = append(n.Keys, Key{key, reason})
	}
}
