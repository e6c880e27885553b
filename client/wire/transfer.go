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
	Keys     uint64 `json:"kv"`
	Services uint64 `json:"services"`
	// Skipped counts the records that existed, with Skip.
	Skipped uint64 `json:"skipped"`
	Nodes   uint64 `json:"nodes,omitzero"`
}

// Imported is the response of POST /import.
type Imported struct {
	Message string `json:"message"`
	ImportResult
}
