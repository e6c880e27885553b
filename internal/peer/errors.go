package peer

import (
	"errors"
	"fmt"
)

var (
	// ErrNotSent means that the request never reached a handler: it was certainly not executed and
	// may be repeated.
	ErrNotSent = errors.New("request not sent")
	// ErrInterrupted means that the connection or the context ended after the request may have
	// been sent: it is unknown whether it was executed.
	ErrInterrupted = errors.New("no response to a request that may have been sent")
	// ErrWrongCluster means the two nodes have different cluster ids.
	ErrWrongCluster = errors.New("node belongs to another cluster")
	// ErrWrongNode means that an address leads to another node of the cluster than the intended
	// one.
	ErrWrongNode = errors.New("wrong node")
	// ErrNoCluster means one of the two nodes belongs to no cluster yet.
	ErrNoCluster = errors.New("node has not joined a cluster")
	// ErrHandshake means that the other end does not speak this protocol or refused the
	// connection.
	ErrHandshake = errors.New("handshake failed")
	// ErrSameNode is an ErrHandshake: the other process has this node's own id.
	ErrSameNode = fmt.Errorf("%w: %s", ErrHandshake, sameNode)
	// ErrFrame means that a frame violates the format or its limits.
	ErrFrame = errors.New("malformed frame")
	// ErrTooLarge means a request or a response is larger than MaxBody.
	ErrTooLarge = errors.New("message too large")
	// ErrClosed means this end was closed.
	ErrClosed = errors.New("peer connection closed")
)

// Codes of this package. Users of the package choose their own from CodeUser on.
const (
	// CodeInternal is an error without a code of its own.
	CodeInternal uint16 = 1
	// CodeUnknownMethod: the other node has no such method (an older version).
	CodeUnknownMethod uint16 = 2
	// CodeTooLarge: the response did not fit into a frame.
	CodeTooLarge uint16 = 3
	// CodeBusy: the other node has too many requests in progress. The request was not executed.
	CodeBusy uint16 = 4
	// codeLate: the request arrived after its deadline, and was not executed. Client.Call reports
	// it as ErrNotSent.
	codeLate uint16 = 5
	// CodeUser is the first code that users of this package may define.
	CodeUser uint16 = 100
)

// Error is an error that is sent to the caller. A handler returns one to choose the code.
// Client.Call returns one if, and only if, the other node responded with it.
type Error struct {
	Code uint16
	Text string
	// Detail is defined by the owner of the code, at most 64 KiB.
	Detail []byte
}

func (e *Error) Error() string {
	if e.Text == "" {
		return fmt.Sprintf("remote error %d", e.Code)
	}
	return e.Text
}
