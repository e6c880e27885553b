package keys

import (
	"bytes"
	"encoding/binary"
)

const (
	restoreKey         = SysPrefix + "restore"
	restoreChunkPrefix = SysPrefix + "restore-chunk:"
	resetKey           = SysPrefix + "reset"
)

// RestoreKey returns the stored key of the restore in progress.
func RestoreKey() []byte { return []byte(restoreKey) }

// RestoreChunkPrefix returns the prefix of the chunks of the restore in progress.
func RestoreChunkPrefix() []byte { return []byte(restoreChunkPrefix) }

// RestoreChunkKey returns the stored key of chunk seq.
func RestoreChunkKey(seq uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(restoreChunkPrefix), seq)
}

// ResetKey returns the stored key of the last restore.
func ResetKey() []byte { return []byte(resetKey) }

// OfRestore reports whether a stored key belongs to the restore in progress; watches do not show
// it.
func OfRestore(stored []byte) bool { return bytes.HasPrefix(stored, []byte(restoreKey)) }

// OfCluster reports whether a stored key belongs to the cluster and not to its data: the cluster's
// id, the format of its log, its members, the markers of its backups, its annotation, its dropped
// prefixes, its log events and its restores. A restore leaves these records of the backup out.
func OfCluster(stored []byte) bool {
	switch string(stored) {
	case clusterKey, formatKey, backupsKey, resetKey, annotationKey, droppedKey, logEventsKey:
		return true
	}
	return bytes.HasPrefix(stored, []byte(memberPrefix)) || OfRestore(stored)
}
