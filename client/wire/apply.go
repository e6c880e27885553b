package wire

// The limits of POST /apply: the number of items, and the bytes of the JSON.
const (
	MaxApplyKeys  = 10_000
	MaxApplyBytes = 8 << 20
)

// The kinds of a difference in the responses to GET /diff and POST /apply.
const (
	KeyAdded   = "added"
	KeyChanged = "changed"
	KeyRemoved = "removed"
)

// Applied is the response to POST /apply without its differences. client.ApplyResult describes the
// fields.
type Applied struct {
	From         uint64       `json:"from"`
	FirstIndex   uint64       `json:"first_index,omitzero"`
	LastIndex    uint64       `json:"last_index,omitzero"`
	Transactions uint64       `json:"transactions"`
	Added        uint64       `json:"added"`
	Changed      uint64       `json:"changed"`
	Removed      uint64       `json:"removed"`
	Unchanged    uint64       `json:"unchanged"`
	Extra        uint64       `json:"extra"`
	Skipped      uint64       `json:"skipped"`
	Conflicts    uint64       `json:"conflicts"`
	ExtraKeys    []EncodedKey `json:"extra_keys"`
	SkippedKeys  []EncodedKey `json:"skipped_keys"`
	ConflictKeys []EncodedKey `json:"conflict_keys"`
}
