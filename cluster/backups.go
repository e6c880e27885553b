package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// backupStatus describes the cluster's scheduled backups from the responses of its members, so that
// every node gives the same result. It returns nil if none of them has a schedule.
//
// Each member has its own configuration. Usually all name the same node to save the backups. If
// they differ, the result is that of the first such node that fails.
func backupStatus(peers []Peer, infos []*nodeInfo) *wire.BackupStatus {
	var status *wire.BackupStatus
	var newest time.Time
	var anyFailure bool
	for _, info := range infos {
		if info == nil || info.Backup == nil {
			continue
		}
		if status == nil || status.Error == "" {
			status = statusOfSaver(info.Backup.Node, peers, infos)
		}
		anyFailure = anyFailure || info.Backup.Error != ""
		if info.Backup.RecoveryPoint.After(newest) {
			newest = info.Backup.RecoveryPoint
		}
	}
	// A new leader knows no recovery point until it has listed the destination, but a former one
	// does. That point is void if a member reports a failure, which may be damage of older files.
	if status != nil && status.RecoveryPoint.IsZero() && !anyFailure {
		status.RecoveryPoint = newest
	}
	return status
}

// statusOfSaver returns the status of the node that should save the backups: the node with an id,
// or the leader for "".
func statusOfSaver(id string, peers []Peer, infos []*nodeInfo) *wire.BackupStatus {
	at := slices.IndexFunc(peers, func(p Peer) bool { return isNamed(p, id) })
	switch {
	case at < 0 && id == "":
		return &wire.BackupStatus{Error: "no node saves backups, because the cluster has no leader"}
	case at < 0:
		return &wire.BackupStatus{
			Node: id,
			Error: fmt.Sprintf("no node saves backups, because backup.node is %q, which is not a member: "+
				"set it to the id of a member, or to leader", id),
		}
	}
	saver, info := peers[at], infos[at]
	status := &wire.BackupStatus{Node: saver.ID}
	switch {
	case info == nil:
		status.Error = fmt.Sprintf("%s should save the backups, but does not respond: start it, or change backup.node",
			saver.ID)
	case info.Backup == nil || !isNamed(saver, info.Backup.Node):
		status.Error = fmt.Sprintf("%s should save the backups, but its configuration differs: "+
			"give all nodes the same backup options", saver.ID)
	default:
		*status = *info.Backup
		status.Node = saver.ID
	}
	return status
}

// isNamed reports whether p has an id or, for "", is the leader.
func isNamed(p Peer, id string) bool { return p.ID == id || (id == "" && p.Leader) }
