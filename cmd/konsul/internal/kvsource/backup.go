package kvsource

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/snapshot"
)

// The command holds the selected keys of a backup in memory, so these bound them.
const (
	maxBackupKeys  = 5_000_000
	maxBackupBytes = 1 << 30
)

// errBackup stops the reader of a directory or a document. With --prune, a directory of backups
// would otherwise replace the keys with its files. The content alone must not select ReadBackup,
// because a pull request could then have a backup decrypted.
var errBackup = errors.New("it is a backup; to apply the keys in it, add --backup")

// ReadBackup returns the keys with a prefix in src, which is the full state of a backup. They have
// their flags, and the TTLs that they had left. It omits the keys that were to end with a session,
// because they would stay forever. A prefix without other keys is an error.
func ReadBackup(src snapshot.Source, prefix string) (Keys, error) {
	entries, err := backup.ReadPrefix(src, prefix, maxBackupKeys, maxBackupBytes)
	if errors.Is(err, backup.ErrLargePrefix) {
		return Keys{}, fmt.Errorf("the backup has more than %d keys or %d bytes below %q; "+
			"apply longer prefixes one by one",
			maxBackupKeys, maxBackupBytes, prefix)
	}
	if err != nil {
		return Keys{}, err
	}
	keys := Keys{Items: map[string][]byte{}, Flags: map[string]uint64{}, TTLs: map[string]time.Duration{}}
	for key, entry := range entries {
		if entry.Ephemeral {
			keys.Omitted = append(keys.Omitted, key)
			continue
		}
		keys.Items[key] = entry.Value
		if entry.Flags != 0 {
			keys.Flags[key] = entry.Flags
		}
		if entry.TTL != 0 {
			keys.TTLs[key] = entry.TTL
		}
	}
	slices.Sort(keys.Omitted)
	switch {
	case len(entries) == 0:
		return Keys{}, fmt.Errorf("the backup has no keys below %q; name the folder that has the keys, "+
			"or choose an older backup, for example with --until", prefix)
	case len(keys.Items) == 0:
		return Keys{}, fmt.Errorf("all keys below %q in the backup were to end with their sessions; "+
			"their programs must write them again", prefix)
	}
	return keys, nil
}
