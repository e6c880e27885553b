package v1_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// statusInV1 derives the status of the only instance of web from its checks, as Consul's clients
// do.
func statusInV1(t *testing.T, s *apitest.Member) string {
	t.Helper()
	resp := s.Get("/v1/health/service/web").Want(200)
	var entries []struct{ Checks []struct{ Status string } }
	apitest.Parse(t, resp.Body, &entries)
	require.Len(t, entries, 1)
	worst := record.Status_PASSING
	for _, c := range entries[0].Checks {
		status, _ := record.ParseStatus(c.Status)
		worst = max(worst, status)
	}
	return worst.Name()
}

func responseHas(t *testing.T, s *apitest.Member, target, text string) bool {
	t.Helper()
	resp := s.Get(target)
	return resp.Status == http.StatusOK && strings.Contains(string(resp.Body), text)
}

// The checks of a node count for an instance of /v1, also if the token may not read them, and never
// for a native instance.
func TestNodeChecksCountOnlyForDependentInstances(t *testing.T) {
	t.Parallel()
	const (
		native = `/services/web {"address":"10.0.0.9","port":80}`
		agent  = `/v1/agent/service/register {"Name":"web","Address":"10.0.0.9"}`
	)
	for _, c := range []struct{ change, native, agent string }{
		{`/checks/disk {"passive":true,"status":"warning"}`, "passing", "warning"},
		{`/checks/disk {"passive":true}`, "passing", "critical"},
		{`/v1/agent/maintenance?enable=true`, "passing", "critical"},
	} {
		for register, want := range map[string]string{native: c.native, agent: c.agent} {
			s := startMember(t, service.Config{ACL: true})
			admin, _ := s.Node.Token(t, `{"services":{"":"write"},"checks":"write"}`, 0)
			s.PutAll([]string{register, c.change}, "Authorization", "Bearer "+admin)
			for _, policy := range []string{`{"services":{"":"read"},"checks":"read"}`, `{"services":{"":"read"}}`} {
				s.Node.SetPolicy(t, acl.Anonymous, policy)
				name := fmt.Sprintln(register, c.change, policy)
				require.Equal(t, want, statusInV1(t, s), name)
				require.Equal(t, want == "passing",
					responseHas(t, s, "/v1/health/service/web?passing", "10.0.0.9"), name)
				require.Equal(t, want == "passing" && register == agent,
					responseHas(t, s, "/v1/agent/health/service/id/web", "10.0.0.9"), name)
				require.Equal(t, want != "critical", responseHas(t, s, "/services/web?healthy", "10.0.0.9"), name)
			}
		}
	}
}

func TestBlockingReadsWakeWhenTheMemberIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, target := range []string{
			"/services/web?healthy", "/services?healthy", "/v1/health/service/web?passing",
		} {
			s := startMember(t, service.Config{})
			s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
			blocking := fmt.Sprintf("%s&index=%d&wait=1m", target, s.Node.Published())
			begin := time.Now()
			time.AfterFunc(time.Second, func() { s.SetLost(true) })
			require.NotContains(t, string(s.Get(blocking).Want(200).Body), "10.0.0.1", target)
			require.Less(t, time.Since(begin), 30*time.Second, target)
		}
	})
}

// healthChanges returns the next changes of a watch of services, each as "ID=HEALTHY ...".
func healthChanges(t *testing.T, watch *apitest.Events, n int) (all []string) {
	t.Helper()
	var change []string
	for len(all) < n {
		f := watch.Next()
		type instance struct {
			ID      string
			Healthy bool
		}
		var e struct {
			instance
			Prev *instance
		}
		apitest.Parse(t, []byte(f.Data), &e)
		if f.Event == "delete" {
			e.instance = instance{"deleted:" + e.ID, e.Prev.Healthy}
		}
		require.NotEqual(t, "error", f.Event, f.Data)
		change = append(change, fmt.Sprint(e.ID, "=", e.Healthy))
		if f.ID != "" {
			all = append(all, strings.Join(change, " "))
			change = nil
		}
	}
	return all
}

func TestAWatchOfServicesIncludesTheHealthOfNodes(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	from := s.Node.Published()
	watches := map[string]*apitest.Events{}
	open := func(kind string) {
		for _, subject := range []string{"service=web", "services=true"} {
			watches[kind+" "+subject] = s.Watch(fmt.Sprintf("/watch?prev&from=%d&%s", from, subject))
		}
	}
	check := func() {
		for name, watch := range watches {
			want := []string{
				"native=true", "a=true", "a=false", "b=false", "a=true b=true", "a=false b=false",
				"deleted:a=false", "b=true", "deleted:native=true",
			}
			if strings.HasSuffix(name, "true") {
				want = slices.Insert(want, 4, "db=false")
				want[5], want[6], want[8] = "db=true "+want[5], "db=false "+want[6], "db=true "+want[8]
			}
			require.Equal(t, want, healthChanges(t, watch, len(want)), name)
		}
		clear(watches)
	}
	open("live")
	s.PutAll([]string{
		`/services/web {"id":"native","address":"10.0.0.9","port":80}`,
		`/v1/agent/service/register {"Name":"web","ID":"a"}`,
	})
	s.SetLost(true)
	s.PutAll([]string{
		`/v1/agent/service/register {"Name":"web","ID":"b"}`,
		`/v1/agent/service/register {"Name":"db"}`,
		`/checks/disk {"passive":true,"status":"warning"}`,
	})
	s.SetLost(false)
	s.PutAll([]string{
		`/v1/agent/maintenance?enable=true`,
		`/v1/agent/service/deregister/a`,
		`/v1/agent/maintenance?enable=false`,
	})
	s.Delete("/services/web?id=native").Want(200)
	check()

	open("resumed")
	check()

	for range 16 { // more than the recent changes that a node keeps in memory
		s.Put("/kv/later", strings.Repeat("v", command.MaxValueLen)).Want(200)
	}
	s.Node.RaiseWatermark(t)
	open("from the history")
	check()
}

func TestAWatchOfServicesNeedsNoHistoryOfKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &apitest.Member{Node: apitest.NewLocalWithHistory(t, history.Limits{MinBytes: 64 << 10})}
		s.Server = apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{frontendV1}}, s.Node, nil)
		s.SetLost(false)
		from := s.Node.Published()
		for _, step := range []func(){
			func() { s.Put("/v1/agent/service/register", `{"Name":"web","ID":"a"}`).Want(200) },
			func() { s.SetLost(true) },
			func() { s.SetLost(false) },
			func() { s.Put("/v1/agent/service/deregister/a", "").Want(200) },
		} {
			step()
			for range 200 {
				value := ""
				for range 40 {
					value += rand.Text()
				}
				s.Put("/kv/busy", value).Want(200)
				time.Sleep(time.Millisecond)
			}
			s.Node.RaiseWatermark(t)
			require.NoError(t, s.Node.History().Purge(t.Context()))
		}
		v, err := s.Node.ViewAt(from + 1)
		if err == nil {
			_, err = v.Instance("web", "a")
			v.Close()
		}
		require.ErrorIs(t, err, mvcc.ErrCompacted, "the history of the keys is still complete")

		watch := s.Watch(fmt.Sprint("/watch?service=web&prev&from=", from))
		require.Equal(t, []string{"a=true", "a=false", "a=true", "deleted:a=true"}, healthChanges(t, watch, 4))
	})
}

// pausing is a subscription that calls pause before it returns its first events.
type pausing struct {
	service.Subscription
	pause func()
}

func (p pausing) Next(ctx context.Context) ([]fsm.Event, uint64, error) {
	events, complete, err := p.Subscription.Next(ctx)
	if len(events) > 0 {
		p.pause()
	}
	return events, complete, err
}

func TestAWatchOfServicesReportsThatTheStateWasReplaced(t *testing.T) {
	t.Parallel()
	for code, continueAt := range map[string]uint64{"reset": 1000, "not_ready": 0} {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			leader, follower := startMember(t, service.Config{}), startMember(t, service.Config{})
			for i := range 9 {
				leader.SetLost(i%2 == 0)
			}
			paused, replaced := make(chan struct{}), make(chan struct{})
			pause := sync.OnceFunc(func() {
				close(paused)
				select {
				case <-replaced:
				case <-t.Context().Done():
				}
			})
			node := &apitest.Node{Node: follower.Node}
			node.SubscribeFunc = func(f fsm.Filter, from uint64) (service.Subscription, error) {
				sub, err := follower.Node.Subscribe(f, from)
				return pausing{sub, pause}, err
			}
			watch := apitest.Start(t, apitest.Config{}, node, nil).Watch("/watch?service=web")
			follower.SetLost(true)
			<-paused
			installState(t, follower.Node, leader.Node, continueAt)
			close(replaced)
			require.Contains(t, watch.Next().Data, `"code":"`+code+`"`)
		})
	}
}

func TestAWatchReportsEachInstanceOfALargeNodeOnce(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	set := func(i int, address string) *command.Part {
		return &command.Part{ServiceSet: &record.Service{
			Name: "web", Id: fmt.Sprint(i), Node: apitest.LocalID, Address: address, DependsOnNode: true,
		}}
	}
	var want []string
	for chunk := range 20 {
		b := new(command.Batch)
		for i := chunk * 50; i < (chunk+1)*50; i++ {
			b.Parts = append(b.Parts, set(i, "h"))
			want = append(want, fmt.Sprint(i, "=false"))
		}
		s.Node.Apply0(b, command.Type_TYPE_BATCH)
	}
	watch := s.Watch("/watch?service=web")
	lost := &record.Node{Id: apitest.LocalID, Name: "one", Address: "10.0.0.1", Member: true, Lost: true}
	s.Node.Apply0(&command.Batch{Parts: []*command.Part{set(7, "moved"), {NodeSet: lost}}}, command.Type_TYPE_BATCH)
	got := strings.Fields(healthChanges(t, watch, 1)[0])
	require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got)))
}

// readCounter counts the instances that watches read.
type readCounter struct {
	service.Node
	instances atomic.Int64
}

func (n *readCounter) RegistryAt(index uint64) (service.View, error) {
	v, err := n.Node.RegistryAt(index)
	return countedView{v, &n.instances}, err
}

type countedView struct {
	service.View
	instances *atomic.Int64
}

func (v countedView) Instance(name, id string) (*record.Service, error) {
	v.instances.Add(1)
	return v.View.Instance(name, id)
}

func (v countedView) Scan(prefix, start []byte, fn func(key, value []byte) error) error {
	return v.View.Scan(prefix, start, func(key, value []byte) error {
		v.instances.Add(1)
		return fn(key, value)
	})
}

func TestAWatchReadsOnlyTheInstancesOfAFailedNode(t *testing.T) {
	t.Parallel()
	for _, subject := range []string{"service=web", "services"} {
		s := startMember(t, service.Config{})
		place := func(id, node string) {
			in := &record.Service{Name: "web", Id: id, Node: node, Address: "h", DependsOnNode: true}
			s.Node.Apply0(&command.Batch{Parts: []*command.Part{{ServiceSet: in}}}, command.Type_TYPE_BATCH)
		}
		for i := range 50 {
			place(fmt.Sprint(i), "other")
		}
		place("a", apitest.LocalID)
		place("b", apitest.LocalID)
		target := fmt.Sprintf("/watch?%s&from=%d", subject, s.Node.Published())
		s.SetLost(true)
		s.SetLost(false)
		place("late", "other")
		node := &readCounter{Node: s.Node}
		front := apitest.Start(t, apitest.Config{}, node, nil)
		want := []string{"a=false b=false", "a=true b=true"}
		require.Equal(t, want, healthChanges(t, front.Watch(target), 2))
		require.EqualValues(t, 4, node.instances.Load())

		// The newest state must not decide which instances the node had earlier.
		place("a", "other")
		require.Equal(t, want, healthChanges(t, front.Watch(target), 2))
	}
}

func TestTheReasonOfAMaintenanceMayBeInvalidUTF8(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	s.PutAll([]string{"/v1/agent/maintenance?enable=true&reason=caf%e9"})
	require.True(t, responseHas(t, s, "/v1/agent/checks", "caf\uFFFD"))
}
