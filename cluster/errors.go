package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/neogan74/konsul/raftstore"
)

// The errors of membership operations. Errors of raftstore (ErrNotLeader, ErrNoLeader, ErrNotReady,
// ErrWrongCluster, ErrRemoved, ErrNotMember, ErrShuttingDown) are returned as they are. An
// operation that returns one of these has changed nothing.
var (
	// ErrUnknownMember: no node with that id belongs to the cluster.
	ErrUnknownMember = errors.New("no such member")
	// ErrLastVoter: the node is the only voter. To end the cluster, stop the node.
	ErrLastVoter = errors.New("the last voter cannot leave")
	// ErrWouldLoseQuorum: too few of the remaining voters are available to form a majority.
	ErrWouldLoseQuorum = errors.New("the remaining voters would have no majority")
	// ErrNotVoter: leadership can only be transferred to a voter.
	ErrNotVoter = errors.New("the node is not a voter")
	// ErrTransferFailed: the leader could not transfer leadership and still leads.
	ErrTransferFailed = errors.New("leadership was not transferred")
	// ErrAddressInUse: another member runs, or may still run, at that Raft address.
	ErrAddressInUse = errors.New("address is used by another member")
	// ErrMemberExists: a member has that id, and its data is in another directory.
	ErrMemberExists = errors.New("a member with this id exists, and this is not its data directory")
	// ErrNotAdmitted: the node has a certificate of its own, and no operator has added it.
	ErrNotAdmitted = errors.New("the node is not admitted to the cluster")
	// ErrUnreachable: no node responds at the address that this node should join.
	ErrUnreachable = errors.New("no konsul node responds at this address")
	// ErrNotFormed: the node that received the request is not part of a cluster yet.
	ErrNotFormed = errors.New("not part of a cluster yet")
)

// InvalidError is returned for a request that can never succeed.
type InvalidError struct {
	Field string // name of the JSON field
	Why   string
}

func (e *InvalidError) Error() string { return fmt.Sprintf("%s: %s", e.Field, e.Why) }

// codes maps errors to their names in responses to other nodes, over internal/peer and HTTP. The
// first match wins. This package's errors precede only the last of raftstore, ErrNotReady: a
// transfer that has failed because the node was not ready is "transfer_failed".
var codes = func() []raftstore.ErrorCode {
	ofStore := raftstore.ErrorCodes()
	return slices.Insert(ofStore, len(ofStore)-1, []raftstore.ErrorCode{
		{Name: "member_not_found", Err: ErrUnknownMember},
		{Name: "last_voter", Err: ErrLastVoter},
		{Name: "would_lose_quorum", Err: ErrWouldLoseQuorum},
		{Name: "not_voter", Err: ErrNotVoter},
		{Name: "transfer_failed", Err: ErrTransferFailed},
		{Name: "address_in_use", Err: ErrAddressInUse},
		{Name: "member_exists", Err: ErrMemberExists},
		{Name: "not_admitted", Err: ErrNotAdmitted},
		{Name: "not_formed", Err: ErrNotFormed},
	}...)
}()

// Code returns the stable name of an error of this package or of raftstore, as in the HTTP API; ""
// if it has none.
func Code(err error) string {
	for _, c := range codes {
		if errors.Is(err, c.Err) {
			return c.Name
		}
	}
	if errors.As(err, new(*InvalidError)) {
		return "bad_request"
	}
	return ""
}

// remoteError is an error that another node returned: its text, and the sentinel error for its
// code.
type remoteError struct {
	text string
	err  error
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.err }

// fromCode returns the error of another node's response. With an unknown code it only has the text.
func fromCode(code, field, text string) error {
	if code == "bad_request" {
		return &remoteError{text: text, err: &InvalidError{Field: field, Why: text}}
	}
	for _, c := range codes {
		if c.Name == code {
			return &remoteError{text: text, err: c.Err}
		}
	}
	return &remoteError{text: text}
}
