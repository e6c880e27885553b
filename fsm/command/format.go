package command

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// The formats of the log. Every kind of entry, field and enumeration value belongs to a
// format, and so does every change of what applying an entry does, because replicas of
// earlier versions do not know them. The cluster's format is replicated state. It is
// raised when every member reads the new one, and never lowered.
const (
	// Format1 is the first format. It applies if the state has no record of a format.
	Format1 uint32 = 1
	// Format2 adds FormatRaise and BackupMark. From this format on, entries end many
	// records in several steps, delete a prefix without counting the keys, and keep the
	// answers to idempotency keys for a fixed time and with a share for each client.
	Format2 uint32 = 2
	// Format3 adds Acl, and what a restore does with policies and tokens.
	Format3 uint32 = 3

	// Format4 adds Batch, nodes with their own records, user events, passive checks, the checks of sessions,
	// names and ids with more characters (keys.CheckID), and longer tags.
	Format4 uint32 = 4

	// NewestFormat is the newest one that this version reads.
	NewestFormat = Format4
)

// formatNeeded has the format of everything in command.proto that is not of Format1, by its full name:
// types of entries, messages, fields and enumeration values. A command that uses them is not
// proposed before the log has their format. Fields of Result, which is stored with an idempotency
// key, are set only from their format on (package fsm).
var formatNeeded = map[protoreflect.FullName]uint32{
	"konsul.command.v1.TYPE_FORMAT_RAISE":   Format2,
	"konsul.command.v1.FormatRaise":         Format2,
	"konsul.command.v1.FormatRaise.format":  Format2,
	"konsul.command.v1.ServiceDelete.up_to": Format2,
	"konsul.command.v1.OpResult.uncounted":  Format2,

	"konsul.command.v1.TYPE_BACKUP_MARK": Format2,
	"konsul.command.v1.BackupMark":       Format2,
	"konsul.command.v1.BackupMark.index": Format2,
	"konsul.command.v1.BackupMark.since": Format2,
	"konsul.command.v1.BackupMark.done":  Format2,

	"konsul.command.v1.Header.client":         Format2,
	"konsul.command.v1.Result.ANSWERS_FULL":   Format2,
	"konsul.command.v1.Result.without_values": Format2,

	"konsul.command.v1.TYPE_ACL":             Format3,
	"konsul.command.v1.Acl":                  Format3,
	"konsul.command.v1.Acl.step":             Format3,
	"konsul.command.v1.Acl.id":               Format3,
	"konsul.command.v1.Acl.description":      Format3,
	"konsul.command.v1.Acl.rules":            Format3,
	"konsul.command.v1.Acl.sha256":           Format3,
	"konsul.command.v1.Acl.policies":         Format3,
	"konsul.command.v1.Acl.ttl":              Format3,
	"konsul.command.v1.Acl.STEP_UNSPECIFIED": Format3,
	"konsul.command.v1.Acl.SET_POLICY":       Format3,
	"konsul.command.v1.Acl.DELETE_POLICY":    Format3,
	"konsul.command.v1.Acl.CREATE_TOKEN":     Format3,
	"konsul.command.v1.Acl.ROTATE_TOKEN":     Format3,
	"konsul.command.v1.Acl.DELETE_TOKEN":     Format3,
	"konsul.command.v1.Acl.BOOTSTRAP":        Format3,
	"konsul.command.v1.Acl.RESET":            Format3,

	"konsul.command.v1.Restore.with_acl":        Format3,
	"konsul.command.v1.Result.ACL_EXISTS":       Format3,
	"konsul.command.v1.Result.ACL_NOT_FOUND":    Format3,
	"konsul.command.v1.Result.ACL_IN_USE":       Format3,
	"konsul.command.v1.Result.ACL_BOOTSTRAPPED": Format3,
	"konsul.command.v1.Result.name":             Format3,

	"konsul.command.v1.Batch":                        Format4,
	"konsul.command.v1.Batch.expect":                 Format4,
	"konsul.command.v1.Batch.parts":                  Format4,
	"konsul.command.v1.Check.PASSIVE":                Format4,
	"konsul.command.v1.Check.deregister_after":       Format4,
	"konsul.command.v1.Check.extra":                  Format4,
	"konsul.command.v1.Expect":                       Format4,
	"konsul.command.v1.Expect.check":                 Format4,
	"konsul.command.v1.Expect.instance":              Format4,
	"konsul.command.v1.Expect.modify_index":          Format4,
	"konsul.command.v1.Expect.node":                  Format4,
	"konsul.command.v1.Expect.service":               Format4,
	"konsul.command.v1.NodeDelete":                   Format4,
	"konsul.command.v1.NodeDelete.id":                Format4,
	"konsul.command.v1.NodeSet":                      Format4,
	"konsul.command.v1.NodeSet.address":              Format4,
	"konsul.command.v1.NodeSet.addresses":            Format4,
	"konsul.command.v1.NodeSet.id":                   Format4,
	"konsul.command.v1.NodeSet.lost":                 Format4,
	"konsul.command.v1.NodeSet.member":               Format4,
	"konsul.command.v1.NodeSet.meta":                 Format4,
	"konsul.command.v1.NodeSet.name":                 Format4,
	"konsul.command.v1.NodeSet.uuid":                 Format4,
	"konsul.command.v1.Op.unless_same":               Format4,
	"konsul.command.v1.OpResult.lock_count":          Format4,
	"konsul.command.v1.Part":                         Format4,
	"konsul.command.v1.Part.check_delete":            Format4,
	"konsul.command.v1.Part.check_set":               Format4,
	"konsul.command.v1.Part.check_update":            Format4,
	"konsul.command.v1.Part.node_delete":             Format4,
	"konsul.command.v1.Part.node_set":                Format4,
	"konsul.command.v1.Part.service_delete":          Format4,
	"konsul.command.v1.Part.service_set":             Format4,
	"konsul.command.v1.Part.txn":                     Format4,
	"konsul.command.v1.Result.NODE_NOT_FOUND":        Format4,
	"konsul.command.v1.Result.parts":                 Format4,
	"konsul.command.v1.ServiceSet.extra":             Format4,
	"konsul.command.v1.SessionCreate.node_checks":    Format4,
	"konsul.command.v1.SessionCreate.service_checks": Format4,
	"konsul.command.v1.TYPE_BATCH":                   Format4,
	"konsul.command.v1.TYPE_NODE_DELETE":             Format4,
	"konsul.command.v1.TYPE_NODE_SET":                Format4,
	"konsul.command.v1.TYPE_USER_EVENT":              Format4,
	"konsul.command.v1.UserEvent":                    Format4,
	"konsul.command.v1.UserEvent.id":                 Format4,
	"konsul.command.v1.UserEvent.name":               Format4,
	"konsul.command.v1.UserEvent.node_filter":        Format4,
	"konsul.command.v1.UserEvent.payload":            Format4,
	"konsul.command.v1.UserEvent.service_filter":     Format4,
	"konsul.command.v1.UserEvent.tag_filter":         Format4,
}

// plainNames are the fields that had only A-Z a-z 0-9 . _ - before Format4.
var plainNames = map[protoreflect.FullName]bool{
	"konsul.command.v1.Op.session":           true,
	"konsul.command.v1.ServiceSet.name":      true,
	"konsul.command.v1.ServiceSet.id":        true,
	"konsul.command.v1.ServiceSet.node":      true,
	"konsul.command.v1.ServiceDelete.name":   true,
	"konsul.command.v1.ServiceDelete.id":     true,
	"konsul.command.v1.Heartbeat.name":       true,
	"konsul.command.v1.Heartbeat.id":         true,
	"konsul.command.v1.Check.id":             true,
	"konsul.command.v1.CheckSet.node":        true,
	"konsul.command.v1.CheckDelete.node":     true,
	"konsul.command.v1.CheckDelete.id":       true,
	"konsul.command.v1.CheckUpdate.service":  true,
	"konsul.command.v1.CheckUpdate.instance": true,
	"konsul.command.v1.CheckUpdate.node":     true,
	"konsul.command.v1.CheckUpdate.id":       true,
	"konsul.command.v1.SessionCreate.id":     true,
	"konsul.command.v1.SessionCreate.name":   true,
	"konsul.command.v1.SessionCreate.node":   true,
	"konsul.command.v1.SessionRenew.id":      true,
	"konsul.command.v1.SessionDestroy.id":    true,
}

func (m *FormatRaise) validate() error {
	if m.Format <= Format1 || m.Format > NewestFormat {
		return &InvalidError{Field: "format", Problem: fmt.Sprintf("is %d; this version reads %d to %d", m.Format, Format1, NewestFormat)}
	}
	return nil
}
