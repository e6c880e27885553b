package wire

// ErrorCodeHeader has the Code of an error below /v1, where the body is plain text as in Consul.
const ErrorCodeHeader = "X-Konsul-Error-Code"

// Error is the body of a response with an error status, and the data of a watch's error event. Each
// code has only some of the details.
type Error struct {
	Text string `json:"error"`
	Code string `json:"code"`

	// ModifyIndex is the current one of the key; 0 = the key does not exist.
	ModifyIndex *uint64 `json:"modify_index,omitzero"`
	// Limit is the limit that the request exceeds.
	Limit *uint64 `json:"limit,omitzero"`
	// OldestIndex and NewestIndex bound the indexes that can be read.
	OldestIndex *uint64 `json:"oldest_index,omitzero"`
	NewestIndex *uint64 `json:"newest_index,omitzero"`
	// OldestTime is the start of the history in RFC 3339, if the request has a time before it.
	OldestTime string `json:"oldest_time,omitzero"`
	// Op is the number of the failed operation of a transaction, from 0.
	Op *uint64 `json:"op,omitzero"`

	// Line and Offset locate the invalid record of an import.
	Line   *uint64 `json:"line,omitzero"`
	Offset *uint64 `json:"offset,omitzero"`
	// KV, Services and Skipped count the records that an import has processed before the error.
	// An apply, an undo or a rollback sets KV if it has written keys.
	KV       *uint64 `json:"kv,omitzero"`
	Services *uint64 `json:"services,omitzero"`
	Skipped  *uint64 `json:"skipped,omitzero"`
	// Nodes is set if the import has processed nodes.
	Nodes *uint64 `json:"nodes,omitzero"`
	// Index names the change that the request has left unfinished.
	Index *uint64 `json:"index,omitzero"`

	// Session is the session that holds the key.
	Session string `json:"session,omitzero"`
	// Wait is the rest of the lock delay, such as "1.5s".
	Wait string `json:"wait,omitzero"`
	// Field is the invalid field of a cluster request.
	Field string `json:"field,omitzero"`
	// Key is the key that the error is about, if the request has several. KeyEncoding is "base64"
	// if the key is not valid UTF-8.
	Key         *string `json:"key,omitzero"`
	KeyEncoding string  `json:"key_encoding,omitzero"`
	// Removed marks the not_ready of a node that was removed from its cluster.
	Removed bool `json:"removed,omitzero"`
	// RequestID identifies the request in the node's log, for a status from 500.
	RequestID string `json:"request_id,omitzero"`
}
