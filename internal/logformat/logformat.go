// Package logformat numbers the formats of the Raft log. Snapshots, backups and data directories
// have the format of the log that they come from.
//
// Every kind of entry, field and enumeration value belongs to a format. So does every change of an
// entry's effect. A cluster raises its format when every member reads the new one, and never lowers
// it. fsm/DESIGN.md says how to add a format.
package logformat

import (
	"errors"
	"fmt"
)

// First is the format of a log that was never raised, and the oldest one that this version reads.
// Lower numbers belong to versions that were never released.
const First = 6

// V7 is the format after First. fsm/DESIGN.md lists what it changes.
const V7 = 7

// Only package formattest changes these variables, before any node starts.
var (
	// Newest is the newest format that this version reads.
	Newest uint32 = V7

	// Added has the format of each part of a command that First does not have, by its full name.
	// Commands also contain the messages Service, Check and Node of record.proto.
	Added = map[string]uint32{
		"konsul.command.v1.Acl.LIMIT_TOKENS":    V7,
		"konsul.command.v1.Acl.limits":          V7,
		"konsul.command.v1.Acl.SET_SIGN_IN_KEY": V7,
		"konsul.command.v1.Acl.sign_in_key":     V7,
		"konsul.command.v1.TokenLimit":          V7,
		"konsul.command.v1.TokenLimit.id":       V7,
		"konsul.command.v1.TokenLimit.ttl":      V7,
		"konsul.command.v1.Txn.change":          V7,
		"konsul.command.v1.Txn.more":            V7,
	}
)

// ErrTooOld means that data has a format before First.
var ErrTooOld = errors.New("the format is too old")

// TooOld returns ErrTooOld with the steps that move the data to this version.
func TooOld(subject string) error {
	return fmt.Errorf("%w: %s is from a development version before format %d; run `konsul export` with that version, "+
		"then `konsul import` into a new cluster of this version", ErrTooOld, subject, First)
}
