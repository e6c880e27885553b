package wire

// Conflict selects how an import treats a key, a service or a node that exists.
type Conflict string

// The values of the parameter on_conflict.
const (
	Overwrite      Conflict = "overwrite"
	Skip           Conflict = "skip"
	FailOnConflict Conflict = "fail"
)

// ImportResult counts the imported records, or in a dry run those that would be imported.
type ImportResult struct {
	// Keys is the sum of Created, Updated and Unchanged, unless the keys are withheld.
	Keys     uint64 `json:"kv"`
	Services uint64 `json:"services"`
	// Skipped counts the records that existed, with Skip.
	Skipped uint64 `json:"skipped"`
	Nodes   uint64 `json:"nodes,omitzero"`
	// UpdatedServices counts those of the services that had instances before.
	UpdatedServices uint64 `json:"updated_services,omitzero"`

	// Created, Updated and Unchanged are numbers of keys. Unchanged keys are not written.
	Created   uint64 `json:"created"`
	Updated   uint64 `json:"updated"`
	Unchanged uint64 `json:"unchanged"`
	// Conflicts are keys that have changed after the requested From, and are kept. Withheld counts
	// the other keys that are not written because of them.
	Conflicts uint64 `json:"conflicts,omitzero"`
	Withheld  uint64 `json:"withheld,omitzero"`
	// From is the index of the state with which the import has begun to compare.
	From uint64 `json:"from"`
	// Written names the change of the keys. Its undo does not revert services and nodes.
	Written
}

// WroteNothing reports whether conflicts have prevented every write.
func (r ImportResult) WroteNothing() bool {
	return r.Conflicts > 0 && r.Created+r.Updated+r.Services+r.Nodes == 0
}

// Imported is the response of POST /import.
type Imported struct {
	Message string `json:"message"`
	ImportResult
	// UpdatedKeys and ConflictKeys have the first ten of each, with their last changes.
	UpdatedKeys  []KeyChange `json:"updated_keys,omitempty"`
	ConflictKeys []KeyChange `json:"conflict_keys,omitempty"`
}
