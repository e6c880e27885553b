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
	switch op.Kind {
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
	req.target = withQuery("/kv/"+string(op.Key), query)
	return change{&command.Txn{Then: []*command.Op{op}}, req}
}

func deletePrefix(prefix string) change {
	op := &command.Op{Kind: command.Op_DELETE_PREFIX, Key: []byte(prefix)}
	return change{&command.Txn{Then: []*command.Op{op}}, request{method: http.MethodDelete, target: "/kv?prefix=" + prefix}}
}

// transaction returns the change that uses POST /txn.
func transaction(txn *command.Txn) change {
	body := wire.Txn{Then: encodeOps(txn.Then), Else: encodeOps(txn.Else)}
	for _, c := range txn.Compare {
		compare := wire.Compare{Target: "exists", Op: "=", Value: fmt.Append(nil, c.Exists)}
		if c.Target == command.Compare_MODIFY_INDEX {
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
		encoded = append(encoded, e)
	}
	return encoded
}
