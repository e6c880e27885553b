package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/neogan74/konsul/raftstore"
)

// Every member has all data, and serves all requests, so one node with less protection exposes it.
// See cluster/DESIGN.md, "No new member weakens the cluster".

// protectionField is the Field of the InvalidError that refuses such a node.
const protectionField = "protection"

// demands returns the protection that this node demands of new members.
func (c Config) demands() Protection {
	p := c.Protection
	p.Encryption = p.Encryption && !c.AdmitUnencrypted
	return p
}

// missingOptions returns the options that a node needs to meet demands.
func missingOptions(has, demands Protection) (options []string) {
	if demands.Tokens && !has.Tokens {
		options = append(options, "acl.enabled: true")
	}
	if demands.Encryption && !has.Encryption {
		options = append(options, "persistence.encryption.key_file (and an empty data directory)")
	}
	if demands.Audit && !has.Audit {
		options = append(options, "audit.file")
	}
	for _, prefix := range demands.HistoryExclude {
		if !slices.ContainsFunc(has.HistoryExclude, func(own string) bool { return strings.HasPrefix(prefix, own) }) {
			options = append(options, fmt.Sprintf("%q in persistence.history_exclude", prefix))
		}
	}
	return options
}

func sameProtection(a, b Protection) bool {
	return len(missingOptions(a, b)) == 0 && len(missingOptions(b, a)) == 0
}

// checkProtection refuses the node id if it lacks a protection that member demands.
func checkProtection(id string, has Protection, member string, demands Protection) error {
	options := missingOptions(has, demands)
	if len(options) == 0 {
		return nil
	}
	return &InvalidError{
		Field: protectionField,
		Why: fmt.Sprintf("node %s would expose the data that member %s protects: start it with %s; "+
			"if it has these options, upgrade it and the members at its join addresses",
			id, member, strings.Join(options, " and ")),
	}
}

// isUnprotected reports whether err is that of checkProtection, here or on another node.
func isUnprotected(err error) bool {
	invalid, ok := errors.AsType[*InvalidError](err)
	return ok && invalid.Field == protectionField
}

// entersEmpty reports whether req is the join of a node that is not in the cluster yet. Only the
// response to it gives the node the cluster id, without which it gets no data.
func entersEmpty(req JoinRequest) bool {
	return req.Incarnation != "" && !req.Rejoin && req.ClusterID == ""
}

// checkNewMember refuses a join that would add a node with less protection than a member demands.
// It asks the members, because they differ while an operator turns a protection on or off.
func (l *leader) checkNewMember(ctx context.Context, req JoinRequest) error {
	servers := l.store.Servers()
	self, _ := find(servers, req.NodeID, "")
	has := req.Protection
	switch {
	case entersEmpty(req), self == nil && req.Incarnation != "" && !req.Rejoin:
	case self == nil && req.Incarnation == "":
		// An operator adds the node. An empty one does not respond, and is checked at its own join.
		// But a former member still has the cluster id, and would get the data at once.
		info, err := l.poller.ask(ctx, raftstore.Server{ID: req.NodeID, Address: req.Address})
		if err != nil {
			return nil //nolint:nilerr // see above
		}
		has = info.Protection
	default:
		return nil
	}
	others := slices.DeleteFunc(servers, func(s raftstore.Server) bool { return s.ID == req.NodeID })
	for _, member := range l.poller.askServers(ctx, others) {
		if member == nil {
			continue
		}
		if err := checkProtection(req.NodeID, has, member.ID, member.Demands); err != nil {
			return err
		}
	}
	return nil
}

// otherProtection is the reason why two nodes form no cluster with each other.
const otherProtection = "the nodes protect the data differently: give all of them the same version, " +
	"acl.enabled and persistence.history_exclude, and give all or none of them " +
	"persistence.encryption.key_file and audit.file"
