package hostapi

import (
	"encoding/json"

	"github.com/neogan74/konsul/client/wire"
)

// HostRenewal is the body of PUT /hosts/{name}, which registers a host and renews its lease.
type HostRenewal struct {
	// ID is the UUID of the host's node.
	ID      string            `json:"id"`
	Address string            `json:"address"`
	Meta    map[string]string `json:"meta,omitempty"`
	// RemoveAfter is how long the host stays in the registry without a lease; 0 = for ever.
	RemoveAfter wire.Duration `json:"remove_after,omitzero"`
	// Version is that of the last response; 0 if the other fields have changed since. Only a
	// renewal with 0 registers a host.
	Version uint64 `json:"version,omitzero"`
	// Revive renews a lease that has expired. The agent first brings its records up to date.
	Revive bool `json:"revive,omitzero"`
}

// HostState is the response to a HostRenewal.
type HostState struct {
	// Alive is false if the lease has expired and was not renewed.
	Alive      bool   `json:"alive"`
	Datacenter string `json:"datacenter"`
	// DNSDomain is the option dns.domain of the server.
	DNSDomain string `json:"dns_domain,omitempty"`
	// Version changes with the records of the host.
	Version uint64 `json:"version"`
	// Records is nil if the request has the same version.
	Records *HostRecords `json:"records,omitzero"`
	// Removed has the ids of the instances that were removed when this agent took over the node.
	Removed []string `json:"removed,omitempty"`
}

// HostRecords has a fingerprint of each instance of a host and of each check of its node, by id.
type HostRecords struct {
	Instances map[string]string `json:"instances"`
	Checks    map[string]string `json:"checks"`
}

// HostChange is the body of POST /hosts/{name}/changes. It writes or removes one record.
type HostChange struct {
	// ID is that of the HostRenewal.
	ID string `json:"id"`
	// Instance and Check are stored records in protobuf's JSON form. Their checks are passive.
	Instance       json.RawMessage `json:"instance,omitzero"`
	Check          json.RawMessage `json:"check,omitzero"`
	RemoveInstance string          `json:"remove_instance,omitzero"`
	RemoveCheck    string          `json:"remove_check,omitzero"`
	// KeepTags ignores the tags of Instance if the registry has that instance already.
	KeepTags bool `json:"keep_tags,omitzero"`
	// Failed says that RemoveInstance was critical for too long, so that it counts as expired.
	Failed bool `json:"failed,omitzero"`
}

// HostLeave is the body of POST /hosts/{name}/leave. Its fields are those of the HostRenewal.
type HostLeave struct {
	ID      string `json:"id"`
	Address string `json:"address"`
}
