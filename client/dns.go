package client

import (
	"context"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"
)

// dnsTimeout bounds one attempt of ExchangeDNS. Resolvers wait for a few seconds in all.
const dnsTimeout = time.Second

// ExchangeDNS sends a DNS query in its wire format, and returns the answer. With a udpSize of 512
// or more, the answer is that over UDP with at most so many bytes; with 0, that over TCP. It has
// the records that the token may read, or with write on a host those of the policy dns.
func (c *Client) ExchangeDNS(ctx context.Context, query []byte, udpSize int) ([]byte, error) {
	req := &request{method: http.MethodPost, path: "/dns-query", contentType: "application/dns-message", body: query, read: true}
	if udpSize != 0 {
		req.query = url.Values{"udp_size": {strconv.Itoa(udpSize)}}
	}
	brief := *c
	brief.timeout = dnsTimeout
	brief.failFast = true
	brief.maxResponse = math.MaxUint16
	// A query that hangs at a recursor times out at every node, although none has failed. So the
	// query changes the client's current node only if it gets an answer.
	first := c.first(ctx)
	brief.current = new(atomic.Pointer[endpoint])
	brief.current.Store(first)
	resp, err := brief.do(ctx, req)
	if err != nil {
		return nil, err
	}
	c.current.CompareAndSwap(first, brief.current.Load())
	return resp.body, nil
}
