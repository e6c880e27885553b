//go:build e2e

package fault

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// recordKind has the requests for one kind of record, as "METHOD TARGET BODY". NAME stands for the
// name of the record.
type recordKind struct{ create, use, remove, list string }

var recordKinds = map[string]recordKind{
	"registry": {
		`PUT /services/NAME {"address":"192.0.2.1","port":80,"ttl":"1h"}`,
		"PUT /services/NAME/heartbeat", "DELETE /services/NAME", "GET /services",
	},
	"v1-registry": {
		`PUT /v1/agent/service/register {"Name":"NAME","Address":"192.0.2.1","Check":{"TTL":"1h"}}`,
		"GET /v1/health/service/NAME?index=1&wait=1s", "PUT /v1/agent/service/deregister/NAME",
		"GET /v1/catalog/services?consistent",
	},
	"v1-kv": {
		"PUT /v1/kv/records/NAME value", "GET /v1/kv/records/NAME?consistent",
		"DELETE /v1/kv/records/NAME", "GET /v1/kv/records/?keys&consistent",
	},
	"tokens": {
		`POST /acl/tokens {"id":"NAME","policies":["read-only"]}`,
		"GET /acl/self", "DELETE /acl/tokens/NAME", "GET /acl/tokens",
	},
}

// send sends a request of a recordKind.
func send(ctx context.Context, c *harness.Client, request, name string) (*harness.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	method, rest, _ := strings.Cut(strings.ReplaceAll(request, "NAME", name), " ")
	target, body, _ := strings.Cut(rest, " ")
	return c.Do(ctx, method, target, []byte(body))
}

// records returns a workload that creates and uses 200 records of a kind, and removes every other
// one. It notes in m.exists the acknowledged state of each.
func records(kind string) func(context.Context, *mixture, *rand.Rand) {
	k := recordKinds[kind]
	return func(ctx context.Context, m *mixture, r *rand.Rand) {
		for i := 0; i < 200 && ctx.Err() == nil; i++ {
			name := fmt.Sprintf("record-%s-%016x", kind, r.Uint64())
			a := m.askRecord(ctx, r, m.token, k.create, name)
			if a == nil {
				harness.Hold(ctx, 20*time.Millisecond) // a node that is down refuses at once
				continue
			}
			token := struct{ Secret string }{m.token}
			_ = a.JSON(&token) // only a new token has a secret
			m.askRecord(ctx, r, token.Secret, k.use, name)
			if i%2 == 0 {
				m.exists.Store(name, true)
			} else if m.askRecord(ctx, r, m.token, k.remove, name) != nil {
				m.exists.Store(name, false)
			}
		}
	}
}

// askRecord sends a request to any node, and returns the response if it is a success. The record
// and the token exist, so only a fault may cause an error.
func (m *mixture) askRecord(ctx context.Context, r *rand.Rand, token, request, name string) *harness.Response {
	n, start := m.Nodes[r.IntN(len(m.Nodes))], time.Now()
	a, err := send(ctx, n.As(token), request, name)
	switch {
	case err != nil:
		m.errors.Saw(n, err, start)
	case a.Status < 300:
		return a
	case a.Status < http.StatusTooManyRequests:
		m.t.Errorf("%s: %v", n.Name, a.Err())
	case !strings.HasPrefix(a.Target, "/v1/"): // its errors have no code, and most have status 500
		m.errors.Saw(n, a.Err(), start)
	}
	return nil
}

// verifyRecords checks that every node lists the records whose creation was acknowledged, and none
// whose removal was. Then it removes all records.
func (m *mixture) verifyRecords() {
	for kind, k := range recordKinds {
		names := regexp.MustCompile("record-" + kind + "-[0-9a-f]{16}")
		var listed map[string]bool
		checked := 0
		for _, n := range m.Nodes {
			listed, checked = map[string]bool{}, 0
			for _, name := range names.FindAllString(m.insist(n, k.list, ""), -1) {
				listed[name] = true
			}
			for key, want := range m.exists.Range {
				if name := key.(string); names.MatchString(name) {
					checked++
					if listed[name] != want {
						m.t.Fatalf("%s: %s exists: %v, acknowledged: %v", n.Name, name, listed[name], want)
					}
				}
			}
		}
		m.t.Logf("%s: %d acknowledged records", kind, checked)
		for name := range listed {
			m.insist(m.Nodes[0], k.remove, name)
		}
	}
	m.exists.Clear()
}

// insist repeats a request until it succeeds or finds nothing, and returns the body.
func (m *mixture) insist(n *harness.Node, request, name string) (body string) {
	testkit.Eventually(m.t, request, func() error {
		a, err := send(m.t.Context(), n.Client, request, name)
		if err != nil || a.Status == http.StatusNotFound {
			return err
		}
		body = string(a.Body)
		return a.Want(http.StatusOK)
	})
	return body
}
