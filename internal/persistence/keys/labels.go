package keys

import "bytes"

// The labels of entries (record.Label) are the versions of a few stored keys. One key would soon
// have more versions than a compaction can hold in memory, so blocks of indexes take turns among
// LabelKeys keys.
const (
	// LabelBlock is the number of consecutive indexes that use the same key.
	LabelBlock = 1 << 16
	// LabelKeys is the number of keys.
	LabelKeys = 64

	labelPrefix = SysPrefix + "label:"
)

var labelKeys = func() (all [LabelKeys][]byte) {
	for i := range all {
		all[i] = join(labelPrefix, []byte{byte(i)})
	}
	return all
}()

// LabelKey returns the stored key that has the label of the entry at index. Do not modify it.
func LabelKey(index uint64) []byte { return labelKeys[index/LabelBlock%LabelKeys] }

// IsLabel reports whether a stored key has labels.
func IsLabel(stored []byte) bool { return bytes.HasPrefix(stored, []byte(labelPrefix)) }
