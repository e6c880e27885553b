//go:build e2e

package isolation

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// inTime bounds each activity, such as noticing a failure. That takes one interval of the check on
// an idle machine, and a minute if the check waits for those of the neighbour.
const inTime = 10 * time.Second

// service is a well-behaved service. It never repeats a request.
//
// It has three instances with HTTP checks. The instance "steady" always works, and "red" and "blue"
// fail in turn. Their ids begin with the name of the service.
type service struct {
	name    string
	api     *harness.Client
	dnsAddr string
	failing atomic.Value // "red" or "blue"

	// These last through all attacks.
	checks  []check // of the instance "steady" and of its node
	session string  // holds the key NAME/leader
	watch   *harness.Stream
}

// activities are what a service does during each attack.
var activities = map[string]func(*service, context.Context) error{
	"stay in discovery":    (*service).stayInDiscovery,
	"notice a failure":     (*service).noticeFailure,
	"register an instance": (*service).registerInstance,
	"keep the lock":        (*service).keepLock,
	"wait for a lock":      (*service).waitForLock,
	"watch a key":          (*service).watchKey,
	"store a large value":  (*service).storeLargeValue,
	"resolve its name":     (*service).resolve,
}

// work repeats all activities of the services concurrently for a duration, each at least once.
func work(t *testing.T, services []*service, duration time.Duration) {
	t.Helper()
	end := time.Now().Add(duration)
	var running sync.WaitGroup
	for _, s := range services {
		for name, activity := range activities {
			running.Go(func() {
				if err := s.repeat(t.Context(), activity, end); err != nil {
					t.Errorf("the service %q cannot %s: %v", s.name, name, err)
				}
			})
		}
	}
	running.Wait()
}

func (s *service) repeat(ctx context.Context, activity func(*service, context.Context) error, end time.Time) error {
	const pause = 250 * time.Millisecond
	for {
		limited, cancel := context.WithTimeout(ctx, inTime)
		err := activity(s, limited)
		cancel()
		if err != nil || time.Until(end) < pause {
			return err
		}
		harness.Hold(ctx, pause)
	}
}

// startService starts a service that talks only to the process p.
func startService(t *testing.T, c *cluster, name string, p process) *service {
	t.Helper()
	ctx := testkit.Context(t)
	// A faulty release of the service uses the keys below evil/.
	rules := fmt.Sprintf(
		`{"services":{%q:"write"},"keys":{%q:"write","evil/":"write"},"sessions":"write","checks":"read"}`,
		name, name+"/")
	s := &service{name: name, api: p.As(c.token(t, name, rules)).WithoutReuse(), dnsAddr: p.DNS}
	s.failing.Store("red")
	health := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path[1:] == s.failing.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(health.Close)
	for _, id := range []string{"steady", "red", "blue"} {
		instance := fmt.Sprintf(`{"Name":%q,"ID":%q,"Check":{"HTTP":%q,"Interval":"1s","Timeout":"10s"}}`,
			name, name+id, health.URL+"/"+id)
		require.NoError(t, call(ctx, s.api, "PUT", registerPath, instance, nil))
	}
	require.NoError(t, s.awaitDiscovery(ctx, map[string]bool{"steady": true, "blue": true}))
	passing, _, err := s.lookUp(ctx, "0")
	require.NoError(t, err)
	s.checks = passing["steady"]

	// A session of /v1 also ends with the lease of its host.
	var session struct{ ID string }
	require.NoError(t, call(ctx, s.api, "PUT", "/v1/session/create", `{"TTL":"10m"}`, &session))
	s.session = session.ID
	_, err = s.api.Acquire(ctx, name+"/leader", s.session, nil)
	require.NoError(t, err)
	s.watch, err = s.api.Watch(t.Context(), "key="+name+"/watched", 0)
	require.NoError(t, err)
	t.Cleanup(s.watch.Close)
	return s
}

type check struct {
	CheckID     string
	ModifyIndex uint64
}

// lookUp returns the checks of each passing instance. It blocks until the index is above after.
func (s *service) lookUp(ctx context.Context, after string) (passing map[string][]check, index string, err error) {
	resp, err := s.api.Get(ctx, "/v1/health/service/"+s.name+"?passing&index="+after)
	if err != nil {
		return nil, "", err
	}
	if err := resp.Want(http.StatusOK); err != nil {
		return nil, "", err
	}
	var entries []struct {
		Node    struct{ Address string }
		Service struct{ ID string }
		Checks  []check
	}
	if err := resp.JSON(&entries); err != nil {
		return nil, "", err
	}
	passing = map[string][]check{}
	for _, e := range entries {
		if e.Node.Address != ownAddress {
			return nil, "", fmt.Errorf("the instance %s has moved to %s", e.Service.ID, e.Node.Address)
		}
		passing[strings.TrimPrefix(e.Service.ID, s.name)] = e.Checks
	}
	return passing, resp.Header.Get("X-Consul-Index"), nil
}

// awaitDiscovery sends blocking queries until each instance is found or missing, as wanted.
func (s *service) awaitDiscovery(ctx context.Context, want map[string]bool) error {
	after := "0"
	for {
		passing, index, err := s.lookUp(ctx, after)
		if err != nil {
			return fmt.Errorf("waiting for %v: %w", want, err)
		}
		done := true
		for id, wanted := range want {
			_, found := passing[id]
			done = done && found == wanted
		}
		if done {
			return nil
		}
		after = index
	}
}

// stayInDiscovery compares the indexes of the checks, so it also detects an absence that has ended.
func (s *service) stayInDiscovery(ctx context.Context) error {
	passing, _, err := s.lookUp(ctx, "0")
	if err == nil && !slices.Equal(passing["steady"], s.checks) {
		return fmt.Errorf("its passing checks have changed from %v to %v", s.checks, passing["steady"])
	}
	return err
}

func (s *service) noticeFailure(ctx context.Context) error {
	fails, recovers := "red", "blue"
	if s.failing.Load() == fails {
		fails, recovers = recovers, fails
	}
	s.failing.Store(fails)
	return s.awaitDiscovery(ctx, map[string]bool{fails: false, recovers: true})
}

// registerInstance registers an instance that is larger than the smallest records of a neighbour,
// so it does not fit into the space that these leave.
func (s *service) registerInstance(ctx context.Context) error {
	id := rand.Text()
	instance := fmt.Sprintf(`{"Name":%q,"ID":%q,"Meta":%s}`, s.name, id, meta(4))
	if err := call(ctx, s.api, "PUT", registerPath, instance, nil); err != nil {
		return err
	}
	if err := s.awaitDiscovery(ctx, map[string]bool{id: true}); err != nil {
		return err
	}
	return call(ctx, s.api, "PUT", deregisterPath+id, "", nil)
}

func (s *service) keepLock(ctx context.Context) error {
	if err := s.api.Consul().RenewSession(ctx, s.session); err != nil {
		return err
	}
	var lock struct{ Session string }
	err := call(ctx, s.api, "GET", "/kv/"+s.name+"/leader", "", &lock)
	if err == nil && lock.Session != s.session {
		return fmt.Errorf("the holder is %q", lock.Session)
	}
	return err
}

// waitForLock passes a lock to a new session that waits for it.
func (s *service) waitForLock(ctx context.Context) error {
	key := s.name + "/" + rand.Text()
	waiter, err := s.api.CreateSession(ctx, time.Minute, 0)
	if err != nil {
		return err
	}
	if _, err := s.api.Acquire(ctx, key, s.session, nil); err != nil {
		return err
	}
	released := make(chan error, 1)
	time.AfterFunc(200*time.Millisecond, func() { released <- s.api.Release(ctx, key, s.session) })
	_, err = s.api.AcquireInTurn(ctx, key, waiter, nil, time.Minute)
	return errors.Join(err, <-released, s.api.DestroySession(ctx, waiter))
}

// watchKey expects a write in a new watch, and in the one from before the attacks.
func (s *service) watchKey(ctx context.Context) error {
	key := s.name + "/watched"
	fresh, err := s.api.Watch(ctx, "key="+key, 0)
	if err != nil {
		return err
	}
	defer fresh.Close()
	written, err := s.api.Put(ctx, key, []byte("value"), "")
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, s.watch.Close)
	defer stop()
	for _, watch := range []*harness.Stream{s.watch, fresh} {
		event, err := watch.Next()
		if err != nil {
			return err
		}
		if event.Entry.ModifyIndex != written.ModifyIndex {
			return fmt.Errorf("got the event %s %s, want the index %d", event.Type, event.Data, written.ModifyIndex)
		}
	}
	return nil
}

// storeLargeValue needs memory from the budgets, which small requests do not. A faulty release
// leaves room for a seventh of its own values. A larger value would fit only by chance.
func (s *service) storeLargeValue(ctx context.Context) error {
	target := "/v1/kv/" + s.name + "/large"
	if err := call(ctx, s.api, "PUT", target, largestValue[:len(largestValue)/8], nil); err != nil {
		return err
	}
	return call(ctx, s.api, "GET", target, "", nil)
}

func (s *service) resolve(ctx context.Context) error {
	for _, network := range []string{"udp", "tcp"} {
		client := dns.Client{Net: network, Timeout: inTime}
		resp, _, err := client.ExchangeContext(ctx,
			new(dns.Msg).SetQuestion(s.name+".service.consul.", dns.TypeA), s.dnsAddr)
		if err != nil {
			return fmt.Errorf("%s: %w", network, err)
		}
		foreign := func(record dns.RR) bool { return dns.Field(record, 1) != ownAddress }
		if len(resp.Answer) == 0 || slices.ContainsFunc(resp.Answer, foreign) {
			return fmt.Errorf("%s: %s %v", network, dns.RcodeToString[resp.Rcode], resp.Answer)
		}
	}
	return nil
}
