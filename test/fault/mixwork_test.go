//go:build e2e

package fault

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/test/harness"
)

// workloads are the heaviest requests that the API allows. Each ends by itself, soon after ctx
// at the latest, and may leave keys behind.
var workloads = []named[func(ctx context.Context, m *mixture, r *rand.Rand)]{
	{"delete-prefix", deletePrefix},
	{"large-session", largeSession},
	{"large-compares", largeCompares},
	{"large-events", largeEvents},
	{"slow-bodies", func(ctx context.Context, m *mixture, r *rand.Rand) { silent(ctx, m, r, 150, 8<<20) }},
	{"idle-connections", func(ctx context.Context, m *mixture, r *rand.Rand) { silent(ctx, m, r, 600, 0) }},
	{"queue", queue},
	{"answers", answers},
	{"backups", backups},
	{"transfers", transfers},
	{"registry", records("registry")},
	{"v1-registry", records("v1-registry")},
	{"v1-kv", records("v1-kv")},
	{"tokens", records("tokens")},
	{"snapshots", func(ctx context.Context, m *mixture, r *rand.Rand) {
		m.ask(ctx, r, "POST", "/cluster/snapshot", nil)
		m.ask(ctx, r, "POST", "/admin/compact", nil)
	}},
}

// ask sends a request to one of the nodes and records an error that is not allowed.
func (m *mixture) ask(
	ctx context.Context, r *rand.Rand, method, target string, body []byte, header ...string,
) *harness.Response {
	n := m.Nodes[r.IntN(len(m.Nodes))]
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	start := time.Now()
	a, err := n.Do(ctx, method, target, body, header...)
	if err == nil && a.Status >= 300 {
		err = a.Err()
	}
	m.errors.Saw(n, err, start)
	if err != nil {
		return nil
	}
	return a
}

// keys imports n small keys below prefix.
func (m *mixture) keys(ctx context.Context, r *rand.Rand, prefix string, n int) {
	var b bytes.Buffer
	b.WriteString(`{"kv":{`)
	for i := range n {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, `"%s%07d":"value %d"`, prefix, i, i)
	}
	b.WriteString(`}}`)
	m.ask(ctx, r, "POST", "/import", b.Bytes(), "Content-Type", "application/json")
}

func deletePrefix(ctx context.Context, m *mixture, r *rand.Rand) {
	prefix := fmt.Sprintf("mass/%d/", r.Uint32())
	m.keys(ctx, r, prefix, 100_000)
	m.ask(ctx, r, "DELETE", "/kv?prefix="+prefix, nil)
}

// largeSession ends a session that holds 100 MB.
func largeSession(ctx context.Context, m *mixture, r *rand.Rand) {
	a := m.ask(ctx, r, "POST", "/sessions", []byte(`{"ttl":"30s","lock_delay":"0s"}`), "Content-Type",
		"application/json")
	var s struct {
		ID string `json:"id"`
	}
	if a == nil || a.JSON(&s) != nil {
		return
	}
	value := []byte(harness.Text(512 << 10))
	for i := 0; i < 200 && ctx.Err() == nil; i++ {
		m.ask(ctx, r, "PUT", fmt.Sprintf("/kv/held/%d?acquire=%s", i, s.ID), value, "Content-Type",
			"application/octet-stream")
	}
	m.ask(ctx, r, "DELETE", "/sessions/"+s.ID, nil)
}

// largeCompares checks the existence of many large values, several times at once.
func largeCompares(ctx context.Context, m *mixture, r *rand.Rand) {
	value := []byte(harness.Text(512 << 10))
	for i := 0; i < 100 && ctx.Err() == nil; i++ {
		m.ask(ctx, r, "PUT", fmt.Sprintf("/kv/large/%d", i), value, "Content-Type", "application/octet-stream")
	}
	var compares []string
	for i := range 1024 {
		compares = append(compares, fmt.Sprintf(`{"key":"large/%d","target":"exists","op":"=","value":true}`, i%100))
	}
	body := []byte(`{"compare":[` + strings.Join(compares, ",") + `],"then":[]}`)
	var wg sync.WaitGroup
	for range 8 {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		wg.Go(func() { m.ask(ctx, own, "POST", "/txn", body, "Content-Type", "application/json") })
	}
	wg.Wait()
}

// largeEvents writes large values while one node has 200 watchers for them.
func largeEvents(ctx context.Context, m *mixture, r *rand.Rand) {
	n := m.Nodes[r.IntN(len(m.Nodes))]
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			stream, err := n.Watch(ctx, "prefix=events/", 0)
			if err != nil {
				return
			}
			defer stream.Close()
			stream.Discard() // 2 GB: decoding would take CPU time from the other clients
		})
	}
	for i := range 20 {
		m.ask(ctx, r, "PUT", fmt.Sprintf("/kv/events/%d", i), []byte(harness.Text(500_000)), "Content-Type",
			"application/octet-stream")
	}
	wg.Wait()
}

// silent opens connections to one node that never complete a request: either the last byte of
// the body is missing, or they send nothing at all.
func silent(ctx context.Context, m *mixture, r *rand.Rand, connections, body int) {
	n := m.Nodes[r.IntN(len(m.Nodes))]
	ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for range connections {
		wg.Go(func() {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", n.HTTP)
			if err != nil {
				return
			}
			defer context.AfterFunc(ctx, func() { c.Close() })()
			defer c.Close()
			if body > 0 {
				fmt.Fprintf(c, "POST /txn HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n"+
					"Content-Length: %d\r\n\r\n", n.HTTP, m.token, body)
				piece := bytes.Repeat([]byte(" "), 64<<10)
				for sent := len(piece); sent < body && err == nil; sent += len(piece) {
					_, err = c.Write(piece)
				}
			}
			<-ctx.Done()
		})
	}
	wg.Wait()
}

// queue repeatedly deletes the first keys of a range.
func queue(ctx context.Context, m *mixture, r *rand.Rand) {
	prefix := fmt.Sprintf("queue/%d/", r.Uint32())
	m.keys(ctx, r, prefix, 20_000)
	for ctx.Err() == nil {
		a := m.ask(ctx, r, "GET", "/kv?limit=500&prefix="+prefix, nil)
		var page struct{ Keys []string }
		if a == nil || a.JSON(&page) != nil || len(page.Keys) == 0 {
			return
		}
		m.ask(ctx, r, "POST", "/batch/delete", []byte(`{"keys":["`+strings.Join(page.Keys, `","`)+`"]}`),
			"Content-Type", "application/json")
	}
}

// answers sends many requests with large answers that the cluster must store.
func answers(ctx context.Context, m *mixture, r *rand.Rand) {
	m.ask(ctx, r, "PUT", "/kv/answer", []byte(harness.Text(512<<10)), "Content-Type", "application/octet-stream")
	for i := 0; i < 150 && ctx.Err() == nil; i++ {
		m.ask(ctx, r, "POST", "/txn", []byte(`{"then":[{"op":"get","key":"answer"}]}`),
			"Content-Type", "application/json", "Idempotency-Key", fmt.Sprint(r.Uint64()))
	}
}

func backups(ctx context.Context, m *mixture, r *rand.Rand) {
	n := m.Nodes[r.IntN(len(m.Nodes))]
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	a, err := n.Post(ctx, "/backup", map[string]any{"path": "mixture.snap", "overwrite": true})
	if err == nil && a.Status != 200 {
		err = a.Err()
	}
	m.errors.Saw(n, err, start)
}

// transfers transfers leadership to any member, three times in a row.
func transfers(ctx context.Context, m *mixture, r *rand.Rand) {
	s, err := m.Nodes[r.IntN(len(m.Nodes))].Status(ctx)
	if err != nil || len(s.Peers) == 0 {
		return
	}
	for range 3 {
		to := s.Peers[r.IntN(len(s.Peers))].ID
		m.ask(ctx, r, "POST", "/cluster/transfer", fmt.Appendf(nil, `{"to":%q}`, to), "Content-Type",
			"application/json")
		harness.Hold(ctx, time.Second)
	}
}
