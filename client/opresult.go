package client

import (
	"bytes"
	"encoding/json"
)

// OpResult is the result of one operation of a transaction. Which fields are set depends on the
// operation.
type OpResult struct {
	// Found means that a get has found the key, and Entry has it.
	Found bool
	Entry Entry
	// Deleted is how many keys a delete or delete_prefix removed.
	Deleted int
	// AtLeast is set if the node could not count all keys of a delete_prefix. They are all
	// deleted, and Deleted is a lower bound.
	AtLeast bool
	// Sum is the value of the key after an add.
	Sum int64

	raw json.RawMessage
}

// MarshalJSON returns the JSON of the server.
func (r OpResult) MarshalJSON() ([]byte, error) {
	if r.raw == nil {
		return []byte("{}"), nil
	}
	return r.raw, nil
}

// UnmarshalJSON decodes one element of "results".
func (r *OpResult) UnmarshalJSON(b []byte) error {
	var j struct {
		entryJSON
		Found   *bool  `json:"found"`
		Sum     *int64 `json:"sum"`
		Deleted bool   `json:"deleted"`
		Count   int    `json:"count"`
		AtLeast bool   `json:"at_least"`
	}
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	if err := r.Entry.fromJSON(&j.entryJSON); err != nil {
		return err
	}
	r.raw = bytes.Clone(b)
	r.Found = j.Value != nil && j.Sum == nil
	if j.Sum != nil {
		r.Sum = *j.Sum
	}
	if j.Found != nil {
		r.Found = *j.Found
	}
	r.Deleted = j.Count
	r.AtLeast = j.AtLeast
	if j.Deleted {
		r.Deleted = 1
	}
	return nil
}
