package wire

import "encoding/json"

// PrefixDeleted is the response to DELETE /kv.
type PrefixDeleted struct {
	Deleted uint64 `json:"deleted"`
	// AtLeast is set if the node could not count all deleted keys, so Deleted is a lower bound.
	AtLeast bool   `json:"at_least,omitzero"`
	Index   uint64 `json:"index"`
}

// DeletionPlan is the response to DELETE /kv with dry_run.
type DeletionPlan struct {
	// Undoable is set if the node's history would keep the keys.
	Undoable bool `json:"undoable"`
}

// BatchItems is the body of POST /batch/set. An Item is a string or an EncodedValue. Names in JSON
// are text, so all keys are in base64 if one is not UTF-8.
type BatchItems[Item any] struct {
	Items        map[string]Item `json:"items"`
	KeysEncoding string          `json:"keys_encoding,omitempty"`
}

// BatchKeys is the body of POST /batch/get and POST /batch/delete.
type BatchKeys struct {
	Keys         []string `json:"keys"`
	KeysEncoding string   `json:"keys_encoding,omitempty"`
}

// BatchSet is the response to POST /batch/set.
type BatchSet struct {
	Message     string `json:"message"`
	Count       int    `json:"count"`
	ModifyIndex uint64 `json:"modify_index"`
}

// BatchDeleted is the response to POST /batch/delete. Deleted is the number of keys that existed.
type BatchDeleted struct {
	Message string `json:"message"`
	Count   int    `json:"count"`
	Deleted int    `json:"deleted"`
}

// Txn is the body of POST /txn.
type Txn struct {
	Compare []Compare `json:"compare,omitempty"`
	Then    []Op      `json:"then,omitempty"`
	Else    []Op      `json:"else,omitempty"`
	Message string    `json:"message,omitempty"`
}

// Compare is a condition of a transaction.
type Compare struct {
	EncodedKey
	Target string `json:"target"`
	Op     string `json:"op"`
	// Value is a string, a number or a boolean, depending on Target.
	Value    json.RawMessage `json:"value"`
	Encoding string          `json:"encoding,omitempty"`
	// Bytes, if not nil, replaces a string in Value. Only protobuf sets it.
	Bytes Text `json:"-"`
}

// Op is an operation of a transaction.
type Op struct {
	Op string `json:"op"`
	EncodedKey
	EncodedValue
	CAS     *uint64  `json:"cas,omitempty"`
	Flags   uint64   `json:"flags,omitzero"`
	TTL     Duration `json:"ttl,omitzero"`
	Session string   `json:"session,omitempty"`
	Delta   *int64   `json:"delta,omitempty"`
}

// Bulk is the body of POST /bulk.
type Bulk struct {
	Ops []BulkOp `json:"ops"`
	// IdempotencyKey covers the writes that have none of their own.
	IdempotencyKey *string `json:"idempotency_key,omitempty"`
}

// BulkOp is an independent get, set, delete, add or txn.
type BulkOp struct {
	Op
	Txn            *Txn    `json:"txn,omitempty"`
	IdempotencyKey *string `json:"idempotency_key,omitempty"`
}

// MaxBulkValue is the size in bytes of the largest value that a get of POST /bulk returns. A larger
// value would delay the other operations, and gains little from a shared request.
const MaxBulkValue = 32 << 10

// The kinds of a change of a key, in the responses to GET /changes, GET /diff and POST /apply.
const (
	KeyCreated = "created"
	KeyUpdated = "updated"
	KeyDeleted = "deleted"
)

// KeyChange is a key in the response to POST /undo, POST /rollback or POST /apply. The fields after
// Kind describe the change that the request replaces, or that it keeps in a conflict.
type KeyChange struct {
	EncodedKey
	Kind    string `json:"kind"`
	Index   uint64 `json:"index,omitzero"`
	Time    string `json:"time,omitzero"`
	Author  string `json:"author,omitzero"`
	Message string `json:"message,omitzero"`
	Undoes  uint64 `json:"undoes,omitzero"`
	// Merged and NotMerged are as in client.Difference.
	Merged    bool   `json:"merged,omitzero"`
	NotMerged string `json:"not_merged,omitzero"`
}

// Written says where the log has the writes of a request. client.RollbackResult describes the
// fields.
type Written struct {
	FirstIndex uint64   `json:"first_index,omitzero"`
	LastIndex  uint64   `json:"last_index,omitzero"`
	Indexes    []uint64 `json:"indexes,omitzero"`
}

// CodeWithheld is the code of a response with a result for which WroteNothing holds, unless the
// request was a dry run.
const CodeWithheld = "withheld"

// RolledBack is the response to POST /undo and POST /rollback. client.RollbackResult describes the
// fields.
type RolledBack struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	Written
	Restored     uint64       `json:"restored"`
	Reverted     uint64       `json:"reverted"`
	Deleted      uint64       `json:"deleted"`
	Unchanged    uint64       `json:"unchanged"`
	Skipped      uint64       `json:"skipped"`
	Conflicts    uint64       `json:"conflicts"`
	Withheld     uint64       `json:"withheld,omitzero"`
	SkippedKeys  []EncodedKey `json:"skipped_keys"`
	ConflictKeys []KeyChange  `json:"conflict_keys"`
	Keys         []KeyChange  `json:"keys"`
	Unfinished   bool         `json:"unfinished,omitzero"`
	Incomplete   bool         `json:"incomplete,omitzero"`
	Repeated     bool         `json:"repeated,omitzero"`
	MergeAt      uint64       `json:"merge_at,omitzero"`
	Unparsable   uint64       `json:"unparsable,omitzero"`
}

// WroteNothing reports whether keys differ from the wanted state, and none is written.
func (r RolledBack) WroteNothing() bool {
	return r.Restored+r.Reverted+r.Deleted == 0 && r.Conflicts+r.Skipped > 0
}
