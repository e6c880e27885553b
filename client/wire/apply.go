package wire

// The limits of one request to POST /apply: the number of items, and the bytes of the JSON.
const (
	MaxApplyKeys  = 10_000
	MaxApplyBytes = 8 << 20
)

// The bounds of the lists in the result of a request that writes many keys.
const (
	// MaxPlanKeys bounds the differences of a dry run: all items, and as many removals.
	MaxPlanKeys = 2 * MaxApplyKeys
	// MaxLeftKeys is how many keys a result names of each kind that is not written.
	MaxLeftKeys = 10
	// MaxNamedKeys bounds the keys that a result names. Each author of replaced writes gets only
	// some of them, so that one key of a colleague appears among thousands of a pipeline.
	MaxNamedKeys      = 1000
	MaxNamedPerAuthor = 100
)

// ApplyItems is the body of POST /apply. Flags and TTLs have the names of Items, and
// client.ApplyOptions describes them.
type ApplyItems[Item any] struct {
	BatchItems[Item]
	Flags map[string]uint64   `json:"flags,omitzero"`
	TTLs  map[string]Duration `json:"ttls,omitempty"`
}

// Applied is the response to POST /apply without its differences. client.ApplyResult describes the
// fields.
type Applied struct {
	From uint64 `json:"from"`
	Written
	Transactions uint64       `json:"transactions"`
	Created      uint64       `json:"created"`
	Updated      uint64       `json:"updated"`
	Deleted      uint64       `json:"deleted"`
	Unchanged    uint64       `json:"unchanged"`
	Extra        uint64       `json:"extra"`
	Skipped      uint64       `json:"skipped"`
	Conflicts    uint64       `json:"conflicts"`
	Withheld     uint64       `json:"withheld,omitzero"`
	ExtraKeys    []EncodedKey `json:"extra_keys"`
	SkippedKeys  []EncodedKey `json:"skipped_keys"`
	ConflictKeys []KeyChange  `json:"conflict_keys"`
	Keys         []KeyChange  `json:"keys"`
	Author       string       `json:"author,omitzero"`

	HistoryExcluded bool `json:"history_excluded,omitzero"`
}

// WroteNothing is as in RolledBack.
func (a Applied) WroteNothing() bool {
	return a.Created+a.Updated+a.Deleted == 0 && a.Conflicts+a.Skipped > 0
}
