package fsm

import (
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// markRevoked records that the present sessions of an owner must end. An owner may have more
// sessions than one entry can end, so the leader ends them afterwards (service/registry/reconcile).
// The index in the marker spares the sessions that a later token with the same name creates.
func markRevoked(tx *entryTx, owner string) error {
	marker := keys.RevokedKey(owner)
	if err := tx.lease(marker, int64(command.RevokedFor)); err != nil {
		return err
	}
	lease, _, err := tx.Lease(marker)
	if err != nil {
		return err
	}
	lease.RevokedAt = tx.Index()
	if err := setRecord(tx, marker, lease); err != nil {
		return err
	}
	return keepRevocation(tx, owner)
}

// keepRevocation stores a revocation with the tokens, where it outlasts its marker and a restore.
// So the leader also ends the sessions that a restore brings back.
func keepRevocation(tx *entryTx, owner string) error {
	format, err := readFormat(tx)
	if err != nil || format < logformat.V7 {
		return err
	}
	stored, hash := keys.RevocationsOf(owner)
	group := new(record.AclRevocations)
	if _, err := tx.read(stored, group); err != nil {
		return err
	}
	names := slices.DeleteFunc(group.Names, func(n *record.AclRevocations_Name) bool { return n.Hash == hash })
	names = append(names, &record.AclRevocations_Name{Hash: hash, Index: tx.Index()})
	group.Names = names[max(len(names)-acl.MaxRevocations, 0):]
	return setRecord(tx, stored, group)
}
