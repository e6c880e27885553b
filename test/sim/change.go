package sim

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
)

// change is a write in two forms: the command that the log must get, and the request for it.
type change struct {
	command proto.Message
	request request
}

// single returns the change that uses the endpoint of one key.
func single(op *command.Op) change {
	req, query := request{method: http.MethodPut, body: op.Value}, url.Values{}
	path := "/kv/" + string(op.Key)
	switch op.Kind {
	case command.Op_ADD:
		req.method, path = http.MethodPost, "/add"
		query.Set("key", string(op.Key))
		query.Set("delta", fmt.Sprint(op.Delta))
	case command.Op_DELETE:
		req.method = http.MethodDelete
	case command.Op_ACQUIRE:
		query.Set("acquire", op.Session)
	case command.Op_RELEASE:
		query.Set("release", op.Session)
	}
	if op.Cas != nil {
		query.Set("cas", fmt.Sprint(*op.Cas))
	}
	if op.Flags != 0 {
		query.Set("flags", fmt.Sprint(op.Flags))
	}
	if op.Ttl != 0 {
		query.Set("ttl", time.Duration(op.Ttl).String())
	}
	req.target = withQuery(path, query)
	return change{&command.Txn{Then: []*command.Op{op}}, req}
}

func deletePrefix(prefix string) change {
	op := &command.Op{Kind: command.Op_DELETE_PREFIX, Key: []byte(prefix)}
	return change{
		&command.Txn{Then: []*command.Op{op}}, request{method: http.MethodDelete, target: "/kv?prefix=" + prefix},
	}
}

func renewSession(id string) change {
	return change{&command.SessionRenew{Id: id}, request{method: http.MethodPut, target: "/sessions/" + id + "/renew"}}
}

func destroySession(id string) change {
	return change{&command.SessionDestroy{Id: id}, request{method: http.MethodDelete, target: "/sessions/" + id}}
}

// withMessage adds the parameter message to a write of keys, unless message is empty.
func (ch change) withMessage(message string) change {
	txn, writesKeys := ch.command.(*command.Txn)
	if !writesKeys || message == "" {
		return ch
	}
	txn.Message = message
	separator := "?"
	if strings.Contains(ch.request.target, "?") {
		separator = "&"
	}
	ch.request.target += separator + "message=" + url.QueryEscape(message)
	return ch
}

// transaction returns the change that uses POST /txn.
func transaction(txn *command.Txn) change {
	body := wire.Txn{Then: encodeOps(txn.Then), Else: encodeOps(txn.Else), Message: txn.Message}
	for _, c := range txn.Compare {
		compare := wire.Compare{Target: "exists", Op: "=", Value: fmt.Append(nil, c.Exists)}
		switch c.Target {
		case command.Compare_LOCK_INDEX:
			compare = wire.Compare{Target: "lock_index", Op: "=", Value: fmt.Append(nil, c.Number)}
		case command.Compare_MODIFY_INDEX:
			compare = wire.Compare{Target: "modify_index", Op: ">", Value: fmt.Append(nil, c.Number)}
		}
		compare.Key = c.Key
		body.Compare = append(body.Compare, compare)
	}
	return change{txn, post("/txn", body)}
}

func encodeOps(ops []*command.Op) (encoded []wire.Op) {
	for _, op := range ops {
		e := wire.Op{Op: strings.ToLower(op.Kind.String()), TTL: wire.Duration(op.Ttl)}
		e.Key, e.Value = op.Key, op.Value
		if op.Kind == command.Op_ADD {
			e.Delta = &op.Delta
		}
		encoded = append(encoded, e)
	}
	return encoded
}
