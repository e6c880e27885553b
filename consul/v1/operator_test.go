package v1_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

// threeNodes is a cluster whose third member does not answer. calls has what was asked of it.
func threeNodes() (cl *apitest.Cluster, calls *[]string) {
	calls = new([]string)
	peers := []cluster.Peer{
		{ID: "a", Address: "10.0.0.1:7000", Voter: true, Leader: true, AppliedIndex: 9, Healthy: true, Version: "1"},
		{
			ID:            "b",
			Address:       "10.0.0.2:7000",
			Voter:         true,
			AppliedIndex:  8,
			Healthy:       true,
			Version:       "1",
			LastContactMS: 12,
		},
		{ID: "c", Address: "10.0.0.3:7000", Voter: true, LastContactMS: -1},
	}
	return &apitest.Cluster{
		PeersFunc: func() []cluster.Peer { return peers },
		LeaveFunc: func(id string) error {
			*calls = append(*calls, "remove "+id)
			return nil
		},
		TransferFunc: func(to string) (string, error) {
			*calls = append(*calls, "transfer to "+to)
			if to == "c" {
				return "", cluster.ErrTransferFailed
			}
			return "b", nil
		},
	}, calls
}

func startConsulOf(t *testing.T, cl admin.Cluster) *apitest.Server {
	t.Helper()
	l := apitest.NewLocal(t)
	return apitest.Start(t, apitest.Config{Frontends: withV1}, l, cl)
}

func TestConsulStatus(t *testing.T) {
	t.Parallel()
	cl, _ := threeNodes()
	s := startConsulOf(t, cl)
	consulIndex(t, ask(t, s, "GET", "/v1/status/leader", "", 200, `"127.0.0.1:7000"`))
	ask(t, s, "GET", "/v1/status/peers", "", 200, `["10.0.0.1:7000","10.0.0.2:7000","10.0.0.3:7000"]`)
	ask(t, s, "GET", "/v1/status/leader?dc=moon", "", 500, "No path to datacenter")
	alone, l := startConsul(t)
	ask(t, alone, "GET", "/v1/status/peers", "", 200, `[]`)
	cut := apitest.Start(t, apitest.Config{Frontends: withV1}, leaderless{l}, nil)
	ask(t, cut, "GET", "/v1/status/leader", "", 200, `""`)
}

type leaderless struct{ service.Node }

func (leaderless) Leader() (id, addr string, ok bool) { return "", "", false }

func TestTheRaftConfiguration(t *testing.T) {
	t.Parallel()
	cl, _ := threeNodes()
	a := startConsulOf(t, cl).Get("/v1/operator/raft/configuration")
	for _, want := range []string{
		`{"Servers":[{"ID":"a","Node":"a","Address":"10.0.0.1:7000","Leader":true,"ProtocolVersion":"3",` +
			`"Voter":true,"LastIndex":9},`,
		fmt.Sprintf(`"Index":%d}`, consulIndex(t, a)),
	} {
		if !strings.Contains(string(a.Body), want) {
			t.Errorf("%d %s\nwant %s", a.Status, a.Body, want)
		}
	}
}

func TestServersAreRemovedByIDAndByAddress(t *testing.T) {
	t.Parallel()
	cl, calls := threeNodes()
	s := startConsulOf(t, cl)
	ask(t, s, "DELETE", "/v1/operator/raft/peer?id=b", "", 200, "")
	ask(t, s, "DELETE", "/v1/operator/raft/peer?address=10.0.0.3:7000", "", 200, "")
	ask(t, s, "POST", "/v1/operator/raft/transfer-leader", "", 200, `{"Success":true}`)
	ask(t, s, "POST", "/v1/operator/raft/transfer-leader?id=b", "", 200, `{"Success":true}`)
	ask(t, s, "POST", "/v1/operator/raft/transfer-leader?address=10.0.0.1:7000", "", 200, `{"Success":true}`)
	s.Post("/v1/operator/raft/transfer-leader?id=b&address=10.0.0.1:7000", "").Want(500)
	if got := strings.Join(*calls, ", "); got != "remove b, remove c, transfer to , transfer to b, transfer to a" {
		t.Error(got)
	}
	for _, target := range []string{"peer?id=x", "peer?address=10.0.0.9:1"} {
		a := s.Do("DELETE", "/v1/operator/raft/"+target, "")
		if a.Status != 500 || !strings.Contains(string(a.Body), "is no server of this cluster") {
			t.Errorf("%s: %d %s", target, a.Status, a.Body)
		}
	}
	for _, target := range []string{"peer", "peer?id=b&address=10.0.0.2:7000"} {
		if a := s.Do("DELETE", "/v1/operator/raft/"+target, ""); a.Status != 400 {
			t.Errorf("%s: %d %s", target, a.Status, a.Body)
		}
	}
	a := s.Do("POST", "/v1/operator/raft/transfer-leader?id=c", "")
	if a.Status != 503 || !strings.Contains(string(a.Body), cluster.ErrTransferFailed.Error()) {
		t.Errorf("%d %s", a.Status, a.Body)
	}
}

func TestAutopilotHealth(t *testing.T) {
	t.Parallel()
	cl, _ := threeNodes()
	s := startConsulOf(t, cl)
	type health struct {
		Healthy          bool
		FailureTolerance int
		Servers          []struct {
			ID, SerfStatus, LastContact string
			Healthy                     bool
			StableSince                 time.Time
		}
	}
	read := func(status int) (h health) {
		a := s.Get("/v1/operator/autopilot/health")
		if err := json.Unmarshal(a.Body, &h); err != nil || a.Status != status {
			t.Fatalf("%d %s: %v", a.Status, a.Body, err)
		}
		return h
	}
	h := read(429)
	if h.Healthy || h.FailureTolerance != 0 || h.Servers[1].LastContact != "12ms" || h.Servers[2].Healthy ||
		h.Servers[2].SerfStatus != "failed" {
		t.Errorf("%+v", h)
	}
	cl.PeersFunc()[2].Healthy = true
	if h := read(200); !h.Healthy || h.FailureTolerance != 1 {
		t.Errorf("%+v", h)
	}
	cl.PeersFunc()[2].Stalled = true
	if h := read(429); h.FailureTolerance != 0 || h.Servers[2].Healthy {
		t.Errorf("%+v", h)
	}
	cl.PeersFunc()[2].Stalled = false
	cl.PeersFunc()[2].Behind = true
	if h := read(429); h.FailureTolerance != 0 || h.Servers[2].Healthy || h.Servers[2].SerfStatus != "alive" {
		t.Errorf("%+v", h)
	}
}

func TestConsulSnapshots(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	ask(t, s, "PUT", "/v1/kv/a", "old", 200, "true")
	a := s.Get("/v1/snapshot")
	if a.Status != 200 || a.Header.Get("Content-Type") != "application/octet-stream" ||
		consulIndex(t, a) != l.Published() {
		t.Fatalf("%d %v", a.Status, a.Header)
	}
	ask(t, s, "PUT", "/v1/kv/a", "new", 200, "true")
	ask(t, s, "PUT", "/v1/snapshot", string(a.Body), 200, "")
	ask(t, s, "GET", "/v1/kv/a?raw", "", 200, "old")
	if a := s.Put("/v1/snapshot", "something else"); a.Status != 400 {
		t.Errorf("%d %s", a.Status, a.Body)
	}
}

func TestTokensOfConsulsClients(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: withV1}, l, nil)
	if a := s.Put("/v1/acl/bootstrap", `{"BootstrapSecret":"mine"}`); a.Status != 400 {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	var made, self struct {
		AccessorID, SecretID string
		Policies             []struct{ Name string }
	}
	a := s.Put("/v1/acl/bootstrap", "")
	err := json.Unmarshal(a.Body, &made)
	if err != nil || a.Status != 200 || made.SecretID == "" || made.Policies[0].Name != "management" {
		t.Fatalf("%d %s %v", a.Status, a.Body, err)
	}
	a = s.Get("/v1/acl/token/self?token=" + made.SecretID)
	err = json.Unmarshal(a.Body, &self)
	if err != nil || a.Status != 200 || self.SecretID != made.SecretID || self.AccessorID != made.AccessorID {
		t.Errorf("%d %s %v", a.Status, a.Body, err)
	}
	for target, want := range map[string]string{
		"PUT /v1/acl/bootstrap":              "Permission denied: ACL bootstrap no longer allowed",
		"GET /v1/acl/token/self":             "Permission denied",
		"GET /v1/acl/token/self?token=other": "ACL not found",
		"GET /v1/kv/a?token=other":           "ACL not found",
		"GET /v1/kv/a":                       "Permission denied",
	} {
		method, target, _ := strings.Cut(target, " ")
		if a := s.Do(method, target, ""); a.Status != 403 || !strings.HasPrefix(string(a.Body), want) {
			t.Errorf("%s: %d %s", target, a.Status, a.Body)
		}
	}
	off := apitest.Start(t, apitest.Config{Frontends: withV1}, l, nil)
	ask(t, off, "GET", "/v1/acl/token/self", "", 401, "ACL support disabled")
	ask(t, off, "PUT", "/v1/acl/bootstrap", "", 401, "ACL support disabled")
}
