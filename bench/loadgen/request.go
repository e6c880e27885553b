package loadgen

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
)

// API is the interface to which single requests go.
type API uint8

// The interfaces. Only NativeAPI has batches.
const (
	NativeAPI API = iota // Konsul's /kv
	ConsulAPI            // /v1/kv
	EtcdAPI              // /v3/kv of etcd's JSON gateway
)

// request is an operation in terms of HTTP.
type request struct {
	method, path string
	// contentType is empty if the request has no body.
	contentType string
	body        []byte
}

// request encodes an operation. A get requests the raw value, as a client that needs only the value
// would do; it is also the cheapest for both sides.
func (t *HTTPTarget) request(op *Op) request {
	key := t.KeyName(op.Key)
	path, stale := "/kv/", "&consistency=stale"
	if t.API == ConsulAPI {
		path, stale = "/v1/kv/", "&stale"
	}
	if !t.Stale {
		stale = ""
	}
	switch {
	case op.Kind == Batch:
		return request{http.MethodPost, "/batch/set", "application/json", t.batchBody(op.Items)}
	case t.API == EtcdAPI:
		return t.etcdRequest(op, key)
	case op.Kind == Put:
		return request{http.MethodPut, path + key, "application/octet-stream", op.Value}
	case op.Kind == Delete:
		return request{method: http.MethodDelete, path: path + key}
	case op.Kind == Get:
		return request{method: http.MethodGet, path: path + key + "?raw=true" + stale}
	case t.API == ConsulAPI:
		return request{method: http.MethodGet, path: path + ListPrefix(key) + "?recurse" + stale}
	}
	return request{method: http.MethodGet, path: "/kv?values=true&prefix=" + ListPrefix(key) + stale}
}

// etcdRequest encodes an operation on a key for etcd's gateway, which takes bytes as base64.
func (t *HTTPTarget) etcdRequest(op *Op, key string) request {
	body := append(make([]byte, 0, 64+3*len(key)+2*len(op.Value)), '{')
	field := func(name string, value []byte) {
		body = append(append(append(body, '"'), name...), `":"`...)
		body = append(base64.StdEncoding.AppendEncode(body, value), `",`...)
	}
	path := "/v3/kv/range"
	switch op.Kind {
	case Put:
		path = "/v3/kv/put"
		field("value", op.Value)
	case Delete:
		path = "/v3/kv/deleterange"
	case List:
		key = ListPrefix(key)
		end := []byte(key)
		end[len(end)-1]++
		field("range_end", end)
	}
	if t.Stale && op.Kind.reads() {
		body = append(body, `"serializable":true,`...)
	}
	field("key", []byte(key))
	body[len(body)-1] = '}'
	return request{http.MethodPost, path, "application/json", body}
}

// appendRequest appends the request of an operation to b, as HTTP/1.1.
func (t *HTTPTarget) appendRequest(b []byte, address *url.URL, op *Op) []byte {
	r := t.request(op)
	b = fmt.Appendf(b, "%s %s%s HTTP/1.1\r\nHost: %s\r\n", r.method, address.Path, r.path, address.Host)
	if t.Token != "" {
		b = fmt.Appendf(b, "Authorization: Bearer %s\r\n", t.Token)
	}
	if r.contentType != "" {
		b = fmt.Appendf(b, "Content-Type: %s\r\nContent-Length: %d\r\n", r.contentType, len(r.body))
	}
	return append(append(b, "\r\n"...), r.body...)
}

// batchBody returns the JSON of a batch. Keys and values need no escaping, because of the
// characters allowed in Prefix and used in values.
func (t *HTTPTarget) batchBody(items []Item) []byte {
	body := []byte(`{"items":{`)
	for i, item := range items {
		if i > 0 {
			body = append(body, ',')
		}
		body = fmt.Appendf(body, `"%s":"%s"`, t.KeyName(item.Key), item.Value)
	}
	return append(body, "}}"...)
}
