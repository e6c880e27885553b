package raftstore

import (
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore/timing"
)

// Proposal is a command for Store.Apply, and who makes it. Command and By are required.
type Proposal struct {
	// Command is the message of one of the types in command.Type.
	Command proto.Message
	// By has authorized the command. If its token or one of its policies changes before the entry
	// is applied, the result is ACCESS_CHANGED. A write that needs no token has an identity from
	// acl.Unrestricted.
	By *acl.Identity
	// StatedName is the name that the client has stated; see command.Header.StatedName.
	StatedName string
	// Tenant says whose share of the queues the command uses while it waits.
	Tenant fair.Tenant

	// IdempotencyKey, if not empty, makes a repeated command return its first result.
	IdempotencyKey string
	// Client says whose share of the stored results the key uses, in at most command.MaxClientLen
	// bytes. All proposals without a client have one share.
	Client string
	// RequestHash, if not nil, identifies the command under its key; see command.Header.Request.
	RequestHash []byte

	// CheckClient, if not nil, is called before each attempt. Its error ends the write without
	// effect, because a client that has given up may have written again through another node.
	CheckClient func() error

	// RequestID names the client's request in the leader's log lines about the command.
	RequestID string
	// Timing, if not nil, gets the time of each stage added before Apply returns.
	Timing *timing.Stages
}

// Own returns the proposal for a write that a node makes for itself, for a cause such as
// "membership". It has an operator's rights, and uses no client's share.
func Own(cause string, m proto.Message) Proposal {
	return Proposal{Command: m, By: acl.Unrestricted(cause), Tenant: fair.System}
}

// encode returns the log entry of a proposal whose command is valid and has type t.
func (p *Proposal) encode(t command.Type, registryQuota uint64) ([]byte, error) {
	if !p.By.MayPropose() {
		return nil, command.ErrNoIdentity
	}
	h := &command.Header{
		Token: p.By.ID(), TokenVersion: p.By.Version, Operator: p.By.IsOperator(),
		StatedName: p.StatedName, RegistryQuota: command.QuotaFor(t, registryQuota),
	}
	if p.IdempotencyKey != "" {
		h.IdempotencyKey, h.Client, h.Request = p.IdempotencyKey, p.Client, p.RequestHash
	}
	return command.Encode(h, t, p.Command)
}
