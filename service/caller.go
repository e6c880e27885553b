package service

import (
	"github.com/neogan74/konsul/raftstore/timing"
	"github.com/neogan74/konsul/service/request"
)

// Frontends must not import package request, because its functions propose commands and read
// without a filter. These aliases give them the types that they need. Package request has the full
// descriptions.
type (
	// Caller is one request. Every operation takes one.
	Caller = request.Caller
	// Action describes the route of a request.
	Action = request.Action
	// AuditEntry has the transport's part of a line in the audit log.
	AuditEntry = request.AuditEntry
	// Settings has the part of Config that all operations share.
	Settings = request.Config
	// Origin has the facts about the client of a request.
	Origin = request.Origin
	// Leader describes the leader as this node knows it.
	Leader = request.Leader
	// Position says which state a request has read or written.
	Position = request.Position
	// ReadOptions selects the state that a read returns.
	ReadOptions = request.ReadOptions
	// View is one version of the data.
	View = request.View

	// StateView is the unfiltered view that a Node returns.
	StateView = request.StateView
	// Subscription is the cursor over changes that a Node returns.
	Subscription = request.Subscription
)

// SlowRequest is the duration from which a request is logged with its Caller.TimingFields.
const SlowRequest = timing.SlowRequest
