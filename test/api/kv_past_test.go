package api_test

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

func serveNode(t *testing.T, n *clustertest.Node) *apitest.Server {
	t.Helper()
	return apitest.Start(t, apitest.Config{}, service.NodeOf(n.Store), n.Manager)
}

// writePast changes keys, services and sessions, one a second. It returns the index and the time
// of each state. It must run in a bubble.
func writePast(t *testing.T, s *apitest.Server) (points []string) {
	t.Helper()
	step := func(a *apitest.Response) {
		points = append(points, fmt.Sprint(a.Want(200).Index()), wire.FormatTime(time.Now()))
		time.Sleep(time.Second)
		// A tick is due at this instant, and must come first. A deletion does not store the time,
		// so a recent state would have that of the previous tick, unlike the history.
		synctest.Wait()
	}
	step(s.Post("/batch/set", `{"items":{"p/a":"1","p/d/b":"1","p/d/c":"1","p/same":"1","q":"1"}}`))
	step(s.PutJSON("/services/web", `{"address":"h","port":1,"ttl":"1h","checks":[{"ttl":"1h"}]}`))
	step(s.PutJSON("/checks/disk", `{"ttl":"1h","status":"passing"}`))
	id := session(t, s, `{"ttl":"1h","behavior":"delete"}`)
	step(s.Put("/kv/p/d/lock?acquire="+id, "held"))
	step(s.Put("/kv/p/lock?acquire="+id, "held"))
	step(s.Put("/kv/p/a?ttl=1h&flags=7", "2"))
	step(s.PutJSON("/services/web/checks/ttl", `{"status":"warning","output":"slow"}`))
	step(s.Delete("/kv?prefix=p/d/"))
	step(s.Post("/txn", `{"then":[{"op":"delete","key":"p/a"}],"message":"why"}`))
	step(s.PutJSON("/checks/disk/status", `{"status":"critical","output":"full"}`))
	step(s.Delete("/sessions/" + id))
	step(s.Delete("/services/web"))
	step(s.Delete("/checks/disk"))
	step(s.Put("/kv/p/a", "3"))
	return points
}

// remaining matches the rest of a TTL. Leases and ticks have no history, so below the GC watermark
// it is exact only for a key at the index of a change. A watch counts it from the present.
var remaining = regexp.MustCompile(`,"expires_in":"[^"]+"|"flags":7,"ttl":"[^"]+"`)

// readPast returns the responses about each point, by request.
func readPast(t *testing.T, s *apitest.Server, points []string) map[string]string {
	t.Helper()
	last := points[len(points)-2]
	responses := map[string]string{}
	for _, point := range points[:len(points)-2] {
		for _, target := range []string{
			"/kv/p/a?at=", "/kv/p/lock?at=", "/kv?prefix=p/&at=", "/kv?prefix=p/&values=true&limit=2&at=",
			"/kv?prefix=p/&separator=/&at=", "/changes?key=p/a&at=", "/changes?key=p/d/b&at=",
			"/changes?at=", "/changes?prefix=p/&since=", "/diff?values=true&to=" + last + "&from=",
			"/export?at=", "/services?detail=true&at=", "/services/web?at=", "/services/web/checks?at=",
			"/checks?at=", "/sessions?at=",
		} {
			a := s.Get(target + point)
			// A single key or service is missing at some points. A list always exists.
			isSingle := strings.HasPrefix(target, "/kv/") || strings.HasPrefix(target, "/services/")
			if !isSingle || a.Status != 404 {
				assert.Equal(t, 200, a.Status, "%s: %s", target, a.Body)
			}
			responses[target+point] = string(a.Body)
			if !strings.HasPrefix(target, "/kv") || strings.HasSuffix(point, "Z") {
				responses[target+point] = remaining.ReplaceAllString(string(a.Body), "")
			}
		}
		for _, filter := range []string{"prefix=p/", "key=p/a", "services=true"} {
			target := "/watch?prev=true&wait=10ms&" + filter + "&from=" + point
			for line := range bytes.Lines(s.Get(target).Want(200).Body) {
				if bytes.HasPrefix(line, []byte("data:")) {
					responses[target] += remaining.ReplaceAllString(string(line), "")
				}
			}
		}
	}
	return responses
}

// The first responses come from Badger and from memory, and the second ones from the files.
func TestThePastIsTheSameBelowTheWatermark(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 1})
		n := c.Nodes[0]
		s := serveNode(t, n)
		points := writePast(t, s)
		want := readPast(t, s, points)
		require.Zero(t, n.Store.DB().Watermark())

		last := n.Store.DB().Published()
		s.Post("/admin/compact", "").Want(200)
		n.Stop()
		n.Start()
		c.WaitLeader(n)
		require.GreaterOrEqual(t, n.Store.DB().Watermark(), last)
		got := readPast(t, serveNode(t, n), points)
		for target := range want {
			if got[target] != want[target] {
				t.Errorf("GET %s:\n%swant\n%s", target, got[target], want[target])
			}
		}
	})
}

func TestSignsOfLifeAddNothingToTheHistory(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := clustertest.Started(t, clustertest.Options{Nodes: 1}).Nodes[0]
		s := serveNode(t, n)
		size := func() int64 {
			require.NoError(t, n.Store.TakeSnapshot(t.Context())) // writes the buffered changes
			var health wire.Health
			apitest.Parse(t, s.Get("/health").Want(200).Body, &health)
			return health.Persistence.History.Bytes
		}
		s.PutJSON("/services/web", `{"address":"h","port":1,"ttl":"10s","checks":[{"ttl":"10s"}]}`).Want(200)
		s.PutJSON("/checks/disk", `{"ttl":"10s"}`).Want(200)
		id := session(t, s, `{"ttl":"10s"}`)
		renew := func(status string, round int) {
			body := fmt.Sprintf(`{"status":%q,"output":"round %d"}`, status, round)
			s.Put("/services/web/heartbeat", "").Want(200)
			s.Put("/sessions/"+id+"/renew", "").Want(200)
			s.PutJSON("/services/web/checks/ttl", body).Want(200)
			s.PutJSON("/checks/disk/status", body).Want(200)
		}
		renew("passing", 0)
		before, first := size(), n.Store.AppliedIndex()
		const rounds = 20
		for round := range rounds {
			time.Sleep(6 * time.Second)
			renew("passing", round)
		}
		require.Greater(t, n.Store.AppliedIndex(), first+4*rounds, "the log has ticks too")
		require.Equal(t, before, size())
		renew("warning", 0)
		require.Greater(t, size(), before)
	})
}
