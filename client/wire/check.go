package wire

// CheckFields says how a check gets its results. Exactly one of TTL, Passive, HTTP, TCP and GRPC is
// set. The other fields are for the last three.
type CheckFields struct {
	TTL     Duration `json:"ttl,omitzero"`
	Passive *bool    `json:"passive,omitzero"`
	HTTP    string   `json:"http,omitzero"`
	TCP     string   `json:"tcp,omitzero"`
	GRPC    string   `json:"grpc,omitzero"`
	// TLS is for TCP and GRPC. TLSServerName and TLSSkipVerify are also for HTTP.
	TLS           bool   `json:"tls,omitzero"`
	TLSServerName string `json:"tls_server_name,omitzero"`
	TLSSkipVerify bool   `json:"tls_skip_verify,omitzero"`
	// Interval is 10 s by default. Timeout is 5 s by default, or the interval if that is shorter.
	Interval *Duration `json:"interval,omitzero"`
	Timeout  *Duration `json:"timeout,omitzero"`
	// PassingAfter and CriticalAfter are the numbers of consecutive results that change the status;
	// 0 means 1.
	PassingAfter  uint64 `json:"passing_after,omitzero"`
	CriticalAfter uint64 `json:"critical_after,omitzero"`
}

// CheckSpec is the definition of a check, in a Registration or as the body of PUT /checks/{check}.
type CheckSpec struct {
	// ID is by default the kind: ttl, passive, http, tcp or grpc.
	ID   *string `json:"id,omitzero"`
	Name string  `json:"name,omitzero"`
	// Status is the initial status, by default critical.
	Status *string `json:"status,omitzero"`
	CheckFields
}

// Check is a registered check with its last result.
type Check struct {
	// Service, Instance and Node name the owner of the check. An Instance omits them in its checks.
	Service  string `json:"service,omitzero"`
	Instance string `json:"instance,omitzero"`
	Node     string `json:"node,omitzero"`

	ID          string `json:"id"`
	Name        string `json:"name"`
	Kind        string `json:"kind"`
	Status      string `json:"status"`
	Output      string `json:"output"`
	CreateIndex uint64 `json:"create_index"`
	// ModifyIndex is the index of the last change of the status.
	ModifyIndex uint64 `json:"modify_index"`
	CheckFields
}

// CheckResult is the body of an update of a check.
type CheckResult struct {
	Status string `json:"status"`
	Output string `json:"output,omitzero"`
}

// CheckUpdated is the response to an update. It has Name and ID of an instance, or Node.
type CheckUpdated struct {
	Message string `json:"message"`
	Name    string `json:"name,omitzero"`
	ID      string `json:"id,omitzero"`
	Node    string `json:"node,omitzero"`
	Check   string `json:"check"`
	Status  string `json:"status"`
}

// NodeCheckChanged is the response to PUT and DELETE /checks/{check}.
type NodeCheckChanged struct {
	Message     string `json:"message"`
	Node        string `json:"node"`
	ID          string `json:"id"`
	ModifyIndex uint64 `json:"modify_index"`
}
