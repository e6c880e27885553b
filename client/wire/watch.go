package wire

// WatchState is the data of the event "reset", with which a watch begins to send the keys of its
// prefix.
type WatchState struct {
	// Index is the index at which a list returns these keys, and Cluster the id of its cluster.
	Index   uint64 `json:"index"`
	Cluster string `json:"cluster"`
	// Partial reports that the token may not read every possible key with the prefix.
	Partial bool `json:"partial"`
}
