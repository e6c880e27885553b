package api_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

// TestFieldNames checks that the response of each endpoint has exactly these fields.
func TestFieldNames(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{Service: service.Config{Admin: admin.Config{Version: "v1"}}},
		apitest.NewLocal(t), apitest.SomeCluster())
	for _, c := range []struct {
		do     func() *apitest.Response
		fields string
	}{
		{func() *apitest.Response { return s.Put("/kv/a", "x") }, "create_index key message modify_index"},
		{
			func() *apitest.Response { return s.PutJSON("/kv/b", `{"value":"x"}`) },
			"create_index key message modify_index",
		},
		{func() *apitest.Response { return s.Get("/kv/a") }, "create_index flags key modify_index time value"},
		{func() *apitest.Response { return s.Put("/kv/bin", "\xff") }, "create_index key message modify_index"},
		{
			func() *apitest.Response { return s.Get("/kv/bin") },
			"create_index encoding flags key modify_index time value",
		},
		{func() *apitest.Response { return s.Get("/kv") }, "keys next"},
		{func() *apitest.Response { return s.Get("/kv?values=true") }, "entries next"},
		{func() *apitest.Response { return s.Delete("/kv/a") }, "deleted key message"},
		{func() *apitest.Response { return s.Delete("/kv?prefix=b") }, "deleted index"},
		{func() *apitest.Response { return s.Post("/batch/set", `{"items":{"a":"x"}}`) }, "count message modify_index"},
		{func() *apitest.Response { return s.Post("/batch/get", `{"keys":["a"]}`) }, "found index not_found"},
		{func() *apitest.Response { return s.Post("/batch/delete", `{"keys":["a"]}`) }, "count deleted message"},
		{
			func() *apitest.Response { return s.Post("/txn", `{"then":[{"op":"get","key":"a"}]}`) },
			"index results succeeded",
		},
		{
			func() *apitest.Response { return s.Get("/cluster/status") },
			"address api_address applied_index bootstrap_expect cluster_id commit_index " +
				"failure_tolerance format has_state incarnation last_log_index last_log_term leader_addr leader_id " +
				"newest_format node_id peers state term tls version",
		},
		{func() *apitest.Response { return s.Get("/cluster/leader") }, "api_address leader_addr leader_id"},
		{func() *apitest.Response { return s.Get("/cluster/peers") }, "peers"},
		{func() *apitest.Response { return s.Get("/cluster/digest") }, "digest index records"},
		{func() *apitest.Response { return s.Post("/cluster/transfer", `{"to":"n2"}`) }, "leader_id message"},
		{func() *apitest.Response { return s.Post("/cluster/snapshot", ``) }, "duration_ms index message"},
		{func() *apitest.Response { return s.Delete("/cluster/leave/n2") }, "message node_id"},
		{func() *apitest.Response { return s.Get("/health") }, "persistence raft status"},
		{func() *apitest.Response { return s.Get("/health/live") }, "status"},
		{func() *apitest.Response { return s.Get("/health/ready") }, "status"},
	} {
		a := c.do().Want(200)
		if got := strings.Join(slices.Sorted(maps.Keys(a.Object())), " "); got != c.fields {
			t.Errorf("fields %q, want %q: %s", got, c.fields, a.Body)
		}
	}
	peer := s.Get("/cluster/peers").Object()["peers"].([]any)[0].(map[string]any)
	got := strings.Join(slices.Sorted(maps.Keys(peer)), " ")
	if got != "address api_address applied_index behind clock_offset_ms disk_free_bytes disk_full disk_wanted_bytes "+
		"diverged format healthy history_fetching history_quiet_seconds history_seconds history_shortened id "+
		"last_contact_ms last_log_index last_log_term leader stalled unreachable version voter" {
		t.Errorf("peer: %s", got)
	}
	for field, want := range map[string]string{
		"persistence": "disk disk_usage_bytes enabled healthy history num_keys num_services registry_bytes " +
			"registry_quota_bytes type",
		"raft": "applied_index commit_index failure_tolerance healthy last_contact_ms leader_id " +
			"node_id state term",
	} {
		part := s.Get("/health").Object()[field].(map[string]any)
		if got := strings.Join(slices.Sorted(maps.Keys(part)), " "); got != want {
			t.Errorf("%s: %s", field, got)
		}
	}
}

func TestClusterRequests(t *testing.T) {
	t.Parallel()
	cl := apitest.SomeCluster()
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), cl)
	var joined cluster.JoinRequest
	cl.JoinFunc = func(r cluster.JoinRequest) (cluster.JoinResponse, error) {
		joined = r
		return cluster.JoinResponse{NodeID: r.NodeID, ClusterID: "c"}, nil
	}
	a := s.Post("/cluster/join",
		`{"node_id":"n2","address":"h:1","api_address":"h:2","cluster_id":"c","voter":false}`).Want(200)
	if joined.NodeID != "n2" || joined.Address != "h:1" || joined.APIAddress != "h:2" || joined.ClusterID != "c" ||
		joined.Voter == nil || *joined.Voter || a.String("node_id") != "n2" {
		t.Fatalf("%+v %s", joined, a.Body)
	}
	var asked []string
	cl.SendJoinFunc = func(addr string) (cluster.JoinResponse, error) {
		asked = append(asked, addr)
		if addr == "bad" {
			return cluster.JoinResponse{}, raftstore.ErrNoLeader
		}
		return cluster.JoinResponse{ClusterID: "there"}, nil
	}
	a = s.Post("/cluster/join", `{"join":["bad","good","more"]}`).Want(200)
	if a.String("cluster_id") != "there" || !slices.Equal(asked, []string{"bad", "good"}) {
		t.Fatalf("%q %s", asked, a.Body)
	}
	s.Post("/cluster/join", `{"join":["bad"]}`).Want(503, "no_leader")
	for _, body := range []string{
		`{"join":["a"],"node_id":"x"}`, `{"nodeid":"x"}`, `{"voter":1}`, `[]`, `{"join":[1]}`,
		`{"node_id":"a","node_id":"b"}`,
	} {
		s.Post("/cluster/join", body).Want(400, "bad_request")
	}
	var left string
	cl.LeaveFunc = func(id string) error { left = id; return nil }
	s.Delete("/cluster/leave/a%2Fb").Want(200)
	if left != "a/b" {
		t.Fatalf("left %q", left)
	}
	cl.BootstrapFunc = func(r cluster.BootstrapRequest) (cluster.BootstrapResponse, error) {
		return cluster.BootstrapResponse{
			NodeID: "n1",
			OK:     r.Phase == cluster.PhasePrepare && r.Ballot.Round == 3 && r.Expect == 3,
		}, nil
	}
	const prepare = `{"phase":"prepare","from":"n2","expect":3,"ballot":{"round":3,"node":"n2"}}`
	a = s.Post("/cluster/bootstrap", prepare).Want(200)
	if a.Object()["ok"] != true {
		t.Fatalf("%s", a.Body)
	}
}

func TestClusterErrors(t *testing.T) {
	t.Parallel()
	cl := apitest.SomeCluster()
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), cl)
	for _, c := range []struct {
		err    error
		status int
		code   string
	}{
		{cluster.ErrUnknownMember, 404, "member_not_found"}, {cluster.ErrLastVoter, 409, "last_voter"},
		{cluster.ErrWouldLoseQuorum, 409, "would_lose_quorum"}, {cluster.ErrNotVoter, 409, "not_voter"},
		{cluster.ErrNotAdmitted, 409, "not_admitted"},
		{cluster.ErrAddressInUse, 409, "address_in_use"}, {cluster.ErrMemberExists, 409, "member_exists"},
		{cluster.ErrUnreachable, 400, "bad_request"},
		{cluster.ErrTransferFailed, 503, "transfer_failed"}, {cluster.ErrNotFormed, 503, "not_formed"},
		{raftstore.ErrWrongCluster, 409, "wrong_cluster"}, {raftstore.ErrNoLeader, 503, "no_leader"},
		{raftstore.ErrOutcomeUnknown, 504, "outcome_unknown"},
		{&cluster.InvalidError{Field: "address", Why: "is bad"}, 400, "bad_request"},
	} {
		err := fmt.Errorf("doing it: %w", c.err)
		cl.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) { return cluster.JoinResponse{}, err }
		cl.LeaveFunc = func(string) error { return err }
		cl.TransferFunc = func(string) (string, error) { return "", err }
		cl.SnapshotFunc = func() (uint64, error) { return 0, err }
		for _, a := range []*apitest.Response{
			s.Post("/cluster/join", `{"node_id":"a"}`), s.Delete("/cluster/leave/a"), s.Post("/cluster/transfer", `{}`),
			s.Post("/cluster/snapshot", `{}`),
		} {
			a.Want(c.status, c.code)
			if c.status == 503 && a.Header.Get("Retry-After") == "" {
				t.Errorf("%v: no Retry-After", c.err)
			}
		}
	}
	if a := s.Post("/cluster/join", `{"node_id":"a"}`); a.String("field") != "address" {
		t.Errorf("%s", a.Body)
	}
	cl.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) {
		return cluster.JoinResponse{}, raftstore.ErrRemoved
	}
	s.Post("/cluster/join", `{"node_id":"a"}`).Want(409, "removed")
}

func TestDigest(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	first := s.Put("/kv/a", "1").Want(200).Index()
	d := s.Get("/cluster/digest").Want(200)
	s.Put("/kv/a", "2").Want(200)
	again := s.Get(fmt.Sprintf("/cluster/digest?at=%d", first)).Want(200)
	if string(d.Body) != string(again.Body) || d.Uint("index") != first || len(d.String("digest")) != 64 {
		t.Fatalf("%s %s", d.Body, again.Body)
	}
	s.Get("/cluster/digest?at=x").Want(400, "bad_request")
	short := apitest.Start(t,
		apitest.Config{Service: service.Config{Admin: admin.Config{Timeout: time.Millisecond}}}, l, nil)
	short.Get("/cluster/digest?at=1000000").Want(503, "not_ready")
}

// largeNode is a node that needs two hours to read its state.
type largeNode struct{ service.Node }

func (largeNode) ScanTime() time.Duration { return 2 * time.Hour }

func (n largeNode) Digest(ctx context.Context, index uint64) ([32]byte, uint64, error) {
	if err := sleep.For(ctx, n.ScanTime()); err != nil {
		return [32]byte{}, 0, err
	}
	return n.Node.Digest(ctx, index)
}

// largeCluster is a cluster whose leader needs two hours for a snapshot.
type largeCluster struct{ admin.Cluster }

func (largeCluster) TakeSnapshot(ctx context.Context) (uint64, error) {
	return 7, sleep.For(ctx, 2*time.Hour)
}

func TestTheTimeForADigestOrASnapshotGrowsWithTheState(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		s := apitest.Start(t, apitest.Config{}, largeNode{apitest.NewLocal(t)}, largeCluster{apitest.SomeCluster()})
		s.Put("/kv/a", "1").Want(200)
		c, err := client.New(client.Config{Addresses: []string{s.URL}, HTTPClient: s.HTTP.Client()})
		require.NoError(t, err)
		digest, err := c.Cluster().Digest(t.Context(), 0)
		require.NoError(t, err)
		require.NotZero(t, digest.Records)
		index, err := c.Cluster().Snapshot(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 7, index)
	})
}

func TestAnUnreachableVoterDegradesHealthButNotReadiness(t *testing.T) {
	t.Parallel()
	up := cluster.Peer{Voter: true, Healthy: true}
	cl := apitest.SomeCluster()
	cl.PeersFunc = func() []cluster.Peer {
		return []cluster.Peer{up, up, up, up, {ID: "n5", Voter: true, Unreachable: true}}
	}
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), cl)
	h := s.Get("/health").Want(200)
	tolerance := fmt.Sprint(h.Object()["raft"].(map[string]any)["failure_tolerance"])
	if h.String("status") != "degraded" || !strings.Contains(h.String("reason"), "konsul cluster leave n5") ||
		tolerance != "1" {
		t.Fatalf("%s", h.Body)
	}
	s.Get("/health/ready").Want(200)
}

// copyingNode is a new node that still copies the history.
type copyingNode struct{ service.Node }

func (copyingNode) HistoryReady() error { return raftstore.ErrNotReady }

func TestANodeThatCopiesTheHistoryServesButIsNotReady(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{}, copyingNode{apitest.NewLocal(t)}, apitest.SomeCluster())
	s.Get("/health/ready").Want(503, "not_ready")
	s.Get("/health/live").Want(200)
	s.Put("/kv/a", "x").Want(200)
	s.Get("/kv/a").Want(200)
}

func TestHealth(t *testing.T) {
	t.Parallel()
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	cl := apitest.SomeCluster()
	s := apitest.Start(t, apitest.Config{Service: service.Config{Admin: admin.Config{PersistenceType: "memory"}}}, node,
		cl)
	s.Put("/kv/a", "x").Want(200)
	h := s.Get("/health").Want(200).Object()
	p := h["persistence"].(map[string]any)
	if h["status"] != "healthy" || p["type"] != "memory" || p["enabled"] != false || fmt.Sprint(p["num_keys"]) != "1" {
		t.Fatalf("%v", h)
	}
	cl.FaultFunc = func() error { return fmt.Errorf("a member: %w", cluster.ErrMemberExists) }
	degraded := s.Get("/health").Want(200)
	if degraded.String("status") != "degraded" || !strings.Contains(degraded.String("reason"), "a member") {
		t.Fatalf("%s", degraded.Body)
	}
	s.Get("/health/ready").Want(503, "not_ready")
	s.Put("/kv/a", "y").Want(503, "not_ready")
	s.Post("/import", `{"kv":{"a":"y"}}`).Want(503, "not_ready")
	s.Get("/kv/a?raw=true").Want(200)
	cl.FaultFunc = nil
	node.ReadyFunc = func(context.Context) error { return fmt.Errorf("waiting: %w", raftstore.ErrNoLeader) }
	degraded = s.Get("/health").Want(200)
	if degraded.String("status") != "degraded" || !strings.Contains(degraded.String("reason"), "no leader") {
		t.Fatalf("%s", degraded.Body)
	}
	s.Get("/health/ready").Want(503, "no_leader")
	node.ReadyFunc = func(context.Context) error { return errors.New("behind") }
	s.Get("/health/ready").Want(503, "not_ready")
	s.Get("/health/live").Want(200)
	node.StateFunc = func() string { return "shutdown" }
	if h := s.Get("/health"); h.Status != 503 || h.String("status") != "unhealthy" {
		t.Fatalf("%s", h.Body)
	}
	node.StateFunc = nil
	node.UsageFunc = func() (mvcc.Usage, error) { return mvcc.Usage{}, mvcc.ErrClosed }
	if h := s.Get("/health"); h.Status != 503 || h.Object()["persistence"].(map[string]any)["healthy"] != false {
		t.Fatalf("%s", h.Body)
	}
	s.Get("/health/live").Want(200)
}

func TestHealthRespondsWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	var blocked atomic.Int32
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	node.UsageFunc = func() (mvcc.Usage, error) {
		blocked.Add(1)
		<-t.Context().Done()
		return mvcc.Usage{}, mvcc.ErrClosed
	}
	s := apitest.Start(t, apitest.Config{}, node, apitest.SomeCluster())
	for range 2 {
		h := s.Get("/health").Want(200)
		if h.String("status") != "degraded" || !strings.Contains(h.String("reason"), "disk hangs") {
			t.Fatalf("%s", h.Body)
		}
	}
	if n := blocked.Load(); n > 1 {
		t.Errorf("%d goroutines wait for the disk, want one", n)
	}
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/a", "x").Want(200)
	s.Get("/nowhere").Want(404)
	m := string(s.Get("/metrics").Want(200).Body)
	for _, line := range []string{
		`konsul_build_info{goversion="go`,
		`konsul_http_request_duration_seconds_count{method="PUT",route="/kv/{key}",status="200"} 1`,
		`konsul_http_request_duration_seconds_count{method="any",route="not found",status="404"} 1`,
		"konsul_watchers 0", "konsul_http_waiting 0",
		"konsul_http_requests_in_flight 0",
	} {
		if !strings.Contains(m, line) {
			t.Errorf("no %s in\n%s", line, m)
		}
	}
}

// A condition in the body of a deletion must not be ignored: it has to be a parameter.
func TestDeletionsTakeNoBody(t *testing.T) {
	t.Parallel()
	cl := apitest.SomeCluster()
	var left []string
	cl.LeaveFunc = func(id string) error { left = append(left, id); return nil }
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), cl)
	s.Put("/kv/k", "x").Want(200)
	s.PutJSON("/services/web", `{"address":"a","port":1}`).Want(200)
	s.PutJSON("/checks/c", `{"ttl":"30s"}`).Want(200)
	session := s.Post("/sessions", `{}`).Want(201).String("id")
	targets := []string{
		"/kv/k", "/kv?prefix=k", "/services/web", "/checks/c", "/sessions/" + session, "/cluster/leave/n2",
	}
	index := s.Get("/kv/k").Want(200).Index()
	for _, target := range targets {
		for _, body := range []string{`{"cas":5}`, `[]`, `null`, "x", "{}{}"} {
			s.Do("DELETE", target, body).Want(400, "bad_request")
		}
	}
	if now := s.Get("/kv/k").Want(200).Index(); now != index || len(left) > 0 {
		t.Fatalf("index %d, was %d; left: %q", now, index, left)
	}
	for _, target := range targets {
		s.Do("DELETE", target, "{}").Want(200)
	}
}

// Names are compared exactly in administrative requests, too, in objects within objects as well,
// and only an object is a request.
func TestAdministrativeFieldsAreExact(t *testing.T) {
	t.Parallel()
	cl := apitest.SomeCluster()
	cl.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) { return cluster.JoinResponse{}, nil }
	cl.BootstrapFunc = func(cluster.BootstrapRequest) (cluster.BootstrapResponse, error) {
		return cluster.BootstrapResponse{}, nil
	}
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), cl)
	for target, bodies := range map[string][]string{
		"/restore":          {`{"path":"a","PATH":"b"}`, `{"Path":"a"}`},
		"/backup":           {`{"Path":"a"}`, `{"stale":true,"STALE":false}`},
		"/cluster/join":     {`{"Node_ID":"x"}`, `{"JOIN":["a"]}`, `{"JoinRequest":{}}`, `{"NodeID":"x"}`},
		"/cluster/transfer": {`{"TO":"n2"}`},
		"/cluster/snapshot": {`{"to":1}`},
		"/cluster/bootstrap": {
			`{"Phase":"prepare"}`, `{"ballot":{"ROUND":1}}`, `{"value":{"members":[{"id":"a","ID":"b"}]}}`,
		},
		"/admin/config": {`{"persistence":{"Enabled":true}}`, `{"PERSISTENCE":{"enabled":true}}`},
	} {
		for _, body := range append(bodies, `null`, `[]`, `"x"`, `1`, ` `) {
			s.Do("POST", target, body).Want(400, "bad_request")
		}
	}
	for target, body := range map[string]string{
		"/cluster/join":     `{"node_id":"x","voter":null}`,
		"/cluster/transfer": `{"to":"n2"}`,
		"/cluster/snapshot": `{}`,
		"/cluster/bootstrap": `{"phase":"accept","ballot":{"round":1,"node":"n"},` +
			`"value":{"cluster_id":"c","members":[{"id":"a"}]}}`,
		"/admin/config": `{"persistence":{"enabled":true}}`,
	} {
		s.Do("POST", target, body).Want(200)
	}
}
