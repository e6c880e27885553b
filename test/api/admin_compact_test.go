package api_test

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

// maintaining is a node whose maintenance methods a test replaces.
type maintaining struct {
	service.Node
	m   mvcc.Maintained
	err error
}

func (n *maintaining) Compact(context.Context, *raftstore.Drop) (mvcc.Maintained, error) {
	return n.m, n.err
}
func (n *maintaining) CollectGarbage(context.Context) (mvcc.Maintained, error) {
	return n.m, n.err
}

func TestMaintenanceResponses(t *testing.T) {
	t.Parallel()
	node := &maintaining{Node: apitest.NewLocal(t), m: mvcc.Maintained{Took: 7_000_000}}
	node.m.Before.SST, node.m.Before.History = 100, 20
	node.m.After.SST, node.m.After.History = 40, 10
	s := apitest.Start(t, apitest.Config{}, node, nil)
	for target, message := range map[string]string{"/admin/gc": "garbage collected", "/admin/compact": "compacted"} {
		node.err = nil
		a := s.Post(target, "").Want(200)
		after, _ := a.Object()["after"].(map[string]any)
		if a.String("message") != message || a.Uint("reclaimed_bytes") != 70 || a.Uint("duration_ms") != 7 ||
			after["sst"] != json.Number("40") {
			t.Errorf("%s: %s", target, a.Body)
		}
		node.err = mvcc.ErrMaintaining
		s.Post(target, "{}").Want(409, "already_running")
		node.err = fmt.Errorf("compacting: %w: 1 byte left", mvcc.ErrNoSpace)
		s.Post(target, "").Want(503, "disk_full")
		node.err = context.DeadlineExceeded
		if a := s.Post(target, "").Want(202); a.Object()["after"] != nil {
			t.Errorf("%s: %s", target, a.Body)
		}
		node.err = raftstore.Unknown(context.DeadlineExceeded) // the entry of a drop
		s.Post(target, "").Want(504, "outcome_unknown")
		node.err = nil
		s.Post(target+"?all=true", "").Want(400, "bad_request")
		s.Post(target, `{"ratio":1}`).Want(400, "bad_request")
		s.Get(target).Want(405, "method_not_allowed")
	}
	node.m.After = node.m.Before
	if a := s.Post("/admin/gc", "").Want(200); a.Object()["hint"] == nil {
		t.Errorf("a collection that frees nothing does not say why: %s", a.Body)
	}
}

// The report has the size of every part of a real node's data, and a compaction frees overwritten
// data.
func TestDiskUseByPart(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 1})
		node := c.Nodes[0]
		s := apitest.Serve(t, apitest.New(apitest.Config{
			Service: service.Config{
				Admin: admin.Config{
					RaftDir:     datadir.LogDir(node.Dir),
					SnapshotDir: datadir.SnapshotDir(node.Dir),
					BackupDir:   t.TempDir(),
				},
			},
		}, service.NodeOf(node.Store), node.Manager))
		rounds := testkit.Size(5, 40)
		for i := range rounds {
			for k := range 4 {
				s.Put(fmt.Sprintf("/kv/k%d", k), strings.Repeat(fmt.Sprintf("%07d ", i*1000+k), 64<<10)).Want(200)
			}
		}
		a := s.Post("/admin/compact", "").Want(200)
		var got struct{ Before, After map[string]int64 }
		apitest.Parse(t, a.Body, &got)
		if got.After["snapshots"] == 0 || got.After["raft"] == 0 || got.After["sst"] == 0 || got.After["history"] == 0 {
			t.Errorf("%s", a.Body)
		}
		var health struct {
			Persistence struct {
				Disk  map[string]int64
				Total int64 `json:"disk_usage_bytes"`
			}
		}
		apitest.Parse(t, s.Get("/health").Want(200).Body, &health)
		var sum int64
		for part, n := range health.Persistence.Disk {
			if part != "backups" {
				sum += n
			}
		}
		if sum != health.Persistence.Total || sum == 0 {
			t.Errorf("%+v", health)
		}
		metrics := string(s.Get("/metrics").Want(200).Body)
		for _, part := range []string{"raft", "snapshots", "backups"} {
			if !strings.Contains(metrics, `konsul_persistence_database_size_bytes{type="`+part+`"}`) {
				t.Errorf("no %s in /metrics", part)
			}
		}
		for k := range 4 {
			got := s.Get(fmt.Sprintf("/kv/k%d?raw=true", k)).Want(200)
			if !strings.HasPrefix(string(got.Body), fmt.Sprintf("%07d ", (rounds-1)*1000+k)) {
				t.Errorf("k%d begins with %.8s", k, got.Body)
			}
		}
	})
}

func TestACollectionFreesLargeValuesThatWereJustDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node := clustertest.Started(t, clustertest.Options{Nodes: 1}).Nodes[0]
		s := apitest.Serve(t, apitest.New(apitest.Config{}, service.NodeOf(node.Store), node.Manager))
		random := make([]byte, 75_000)
		_, _ = rand.Read(random)
		value := base64.StdEncoding.EncodeToString(random)
		for _, key := range []string{"a", "b", "kept"} {
			s.Put("/kv/"+key, value).Want(200)
		}
		s.Put("/kv/a", "small").Want(200)
		s.Delete("/kv/b").Want(200)
		synctest.Wait() // the history reads the old values

		var got struct{ Before, After map[string]int64 }
		apitest.Parse(t, s.Post("/admin/gc", "").Want(200).Body, &got)
		require.Greater(t, got.Before["vlog"], int64(300_000))
		require.Less(t, got.After["vlog"], int64(200_000))
		require.Equal(t, value, string(s.Get("/kv/kept?raw=true").Want(200).Body))
	})
}

func TestACompactionHintsAtALargeHistory(t *testing.T) {
	t.Parallel()
	node := &maintaining{Node: apitest.NewLocal(t)}
	s := apitest.Start(t, apitest.Config{}, node, nil)
	for history, want := range map[int64]bool{10 << 20: false, 90 << 20: true} {
		node.m.After.SST, node.m.After.History = 100<<20, history
		if a := s.Post("/admin/compact", "").Want(200); strings.Contains(string(a.Body), "--drop-history") != want {
			t.Errorf("%d bytes of history: %s", history, a.Body)
		}
	}
}

// The snapshot before the compaction took too long: no compaction continues in the background.
func TestACompactionThatDidNotBegin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node := clustertest.Started(t, clustertest.Options{Nodes: 1}).Nodes[0]
		s := apitest.Serve(t, apitest.New(apitest.Config{}, service.NodeOf(node.Store), node.Manager))
		s.Put("/kv/a", "1").Want(200)
		ctx, cancel := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
		defer cancel()
		response := httptest.NewRecorder()
		s.ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodPost, "/admin/compact", nil))
		if response.Code != 503 || !strings.Contains(response.Body.String(), "nothing was compacted") ||
			response.Header().Get("Retry-After") == "" {
			t.Errorf("%d %s", response.Code, response.Body)
		}
	})
}

func TestMoveToDiskResponses(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{
		Service: service.Config{Admin: admin.Config{PersistenceType: "memory", MoveTo: "/somewhere"}},
	}, apitest.NewLocal(t), nil)
	s.Put("/kv/a", "1").Want(200)
	s.Post("/admin/sync", "").Want(409, "wrong_state")
	for _, bad := range []string{
		``, `{}`, `{"persistence":{}}`, `{"persistence":{"enabled":false}}`, `{"persistence":{"type":"memory"}}`,
		`{"persistence":{"type":"badger","data_dir":"/etc"}}`, `{"log":{}}`,
	} {
		s.Post("/admin/config", bad).Want(400, "bad_request")
	}
	s.Post("/admin/sync", "").Want(409, "wrong_state")
	a := s.Post("/admin/config", `{"persistence":{"enabled":true,"type":"badger"}}`).Want(200)
	if p, _ := a.Object()["persistence"].(map[string]any); p["data_dir"] != "/somewhere" || p["enabled"] != true {
		t.Errorf("%s", a.Body)
	}
	a = s.Post("/admin/sync", "").Want(200)
	if a.Uint("num_keys") != 1 || a.String("data_dir") != "/somewhere" || a.Uint("index") == 0 {
		t.Errorf("%s", a.Body)
	}
	disk, _ := apitest.StartLocal(t)
	disk.Post("/admin/config", `{"persistence":{"enabled":true}}`).Want(200)
	disk.Post("/admin/sync", "").Want(200)
}

func TestRefusedDropsOfAPrefix(t *testing.T) {
	t.Parallel()
	node := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{}, node, nil)
	s.Post("/admin/compact", `{"prefix":"a/"}`).Want(400)
	for i := range command.MaxDroppedPrefixes {
		node.Apply0(&command.HistoryDrop{Prefix: fmt.Appendf(nil, "%d/", i)}, command.Type_TYPE_HISTORY_DROP)
	}
	refusal := s.Post("/admin/compact", `{"drop_history":true,"prefix":"a/"}`).Want(409)
	if !strings.Contains(string(refusal.Body), "drop a shorter prefix") {
		t.Errorf("no advice: %s", refusal.Body)
	}
}
