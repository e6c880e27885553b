package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/peer"
)

// The methods of this package on internal/peer. Bodies are JSON: requests as in types.go, responses
// in an envelope.
const (
	methodInfo     uint16 = 100 // none -> nodeInfo; any node
	methodJoin     uint16 = 101 // JoinRequest -> JoinResponse; leader
	methodLeave    uint16 = 102 // idRequest -> none; leader
	methodTransfer uint16 = 103 // idRequest -> idRequest (who leads now); leader
	methodSnapshot uint16 = 104 // none -> indexResponse; leader
	methodRemoved  uint16 = 105 // none -> none; the leader notifies a node that it was removed
	methodVote     uint16 = 106 // BootstrapRequest -> BootstrapResponse; any node, even without a cluster
	methodEnter    uint16 = 107 // JoinRequest -> JoinResponse; any member, for nodes that are not members
	methodStatus   uint16 = 108 // none -> Status without peers; any node, even without a cluster
)

type idRequest struct {
	ID string `json:"id"`
}

type indexResponse struct {
	Index uint64 `json:"index"`
}

type none struct{}

// envelope carries a response or an error with its code.
type envelope struct {
	Result json.RawMessage `json:"result,omitempty"`
	Error  *wireError      `json:"error,omitempty"`
}

type wireError struct {
	Code  string `json:"code,omitempty"`
	Field string `json:"field,omitempty"`
	Text  string `json:"text"`
}

// handler turns a function into a peer handler.
func handler[Req, Resp any](fn func(context.Context, Req) (Resp, error)) peer.Handler {
	return func(ctx context.Context, _ string, body []byte) ([]byte, error) {
		var req Req
		if err := json.Unmarshal(body, &req); err != nil {
			return json.Marshal(envelope{Error: &wireError{Code: "bad_request", Field: "body", Text: err.Error()}})
		}
		resp, err := fn(ctx, req)
		if err != nil {
			return json.Marshal(envelope{Error: toWire(err)})
		}
		b, err := json.Marshal(resp)
		if err != nil {
			return nil, fmt.Errorf("encoding response: %w", err)
		}
		return json.Marshal(envelope{Result: b})
	}
}

func toWire(err error) *wireError {
	if invalid, ok := errors.AsType[*InvalidError](err); ok {
		return &wireError{Code: Code(err), Field: invalid.Field, Text: invalid.Why}
	}
	return &wireError{Code: Code(err), Text: err.Error()}
}

// call sends a request to node id at a Raft address. An error of internal/peer means that there was
// no response; any other comes from the node.
func call[Resp any](ctx context.Context, peers caller, id, addr string, method uint16, req any) (Resp, error) {
	var resp Resp
	send := func(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error) {
		return peers.Call(ctx, id, addr, method, body)
	}
	err := exchange(ctx, send, addr, method, req, &resp)
	return resp, err
}

func exchange(
	ctx context.Context,
	send func(context.Context, string, uint16, []byte) ([]byte, error),
	addr string,
	method uint16,
	req, resp any,
) error {
	body, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encoding request: %w", err)
	}
	b, err := send(ctx, addr, method, body)
	if err != nil {
		return fmt.Errorf("asking %s: %w", addr, err)
	}
	var e envelope
	if err := json.Unmarshal(b, &e); err != nil {
		return fmt.Errorf("decoding response of %s: %w", addr, err)
	}
	if e.Error != nil {
		return fromCode(e.Error.Code, e.Error.Field, e.Error.Text)
	}
	if err := json.Unmarshal(e.Result, resp); err != nil {
		return fmt.Errorf("decoding response of %s: %w", addr, err)
	}
	return nil
}
