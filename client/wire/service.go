package wire

// InstanceFields has the fields that a client registers and that responses return unchanged.
type InstanceFields struct {
	Address string `json:"address"`
	// Port is required; it may be 0.
	Port *int              `json:"port,omitzero"`
	Tags []string          `json:"tags,omitzero"`
	Meta map[string]string `json:"meta,omitzero"`
	// TTL is how long the instance exists without a heartbeat; 0 = until it is deregistered.
	TTL Duration `json:"ttl,omitzero"`
}

// Registration is the body of PUT /services/{name}.
type Registration struct {
	// ID is by default the name of the service.
	ID *string `json:"id,omitzero"`
	InstanceFields
	Checks []CheckSpec `json:"checks,omitzero"`
}

// Instance is a live instance of a service.
type Instance struct {
	// Name is omitted in the list of a service's instances.
	Name string `json:"name,omitzero"`
	ID   string `json:"id"`
	InstanceFields
	// ExpiresIn is the rest of the TTL. Events omit it, because a heartbeat causes no event.
	ExpiresIn   *Duration `json:"expires_in,omitzero"`
	CreateIndex uint64    `json:"create_index"`
	ModifyIndex uint64    `json:"modify_index"`
	Node        string    `json:"node"`
	// Data is the argument of the engine's SetService. DataEncoding is "base64" if it is not UTF-8.
	Data         Text    `json:"data,omitzero"`
	DataEncoding string  `json:"data_encoding,omitzero"`
	Healthy      bool    `json:"healthy"`
	Checks       []Check `json:"checks,omitzero"`
}

// Service is the response to GET /services/{name}. The response also has the fields of the first
// instance, without its checks.
type Service struct {
	Name      string     `json:"name"`
	Instances []Instance `json:"instances"`
}

// Registered is the response to a registration of an instance.
type Registered struct {
	Message     string `json:"message"`
	Name        string `json:"name"`
	ID          string `json:"id"`
	ModifyIndex uint64 `json:"modify_index"`
}

// Deregistered is the response to DELETE /services/{name}.
type Deregistered struct {
	Message string `json:"message"`
	Name    string `json:"name"`
	ID      string `json:"id,omitzero"`
	// Deleted is the number of instances.
	Deleted     uint64 `json:"deleted"`
	ModifyIndex uint64 `json:"modify_index"`
}

// Renewed is the response to a heartbeat, and to the renewal of a session, which has no Name.
type Renewed struct {
	Message   string   `json:"message"`
	Name      string   `json:"name,omitzero"`
	ID        string   `json:"id"`
	ExpiresIn Duration `json:"expires_in,omitzero"`
	// RestoreIndex is, for an instance, the index of the cluster's last restore.
	RestoreIndex uint64 `json:"restore_index,omitzero"`
}
