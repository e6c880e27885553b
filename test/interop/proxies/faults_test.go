package proxies

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// clientTimeout bounds the wait for a client. It exceeds the default timeout of nginx, 60 s.
const clientTimeout = 2 * testkit.Timeout

// scenario is a cluster with a writer, and all kinds of clients behind each of its proxies.
type scenario struct {
	*cluster
	writer *writer
	sites  []*site
}

// site is a proxy with the clients that use it.
type site struct {
	*proxy
	copies     []*replica
	candidates []output // of one election
	console    *tab
	// The command line adds to a counter. A failed command may or may not have added.
	added, failed int
}

// Clients keep copies of a prefix while each node is killed and frozen, and across a restore. No
// copy ever has half a transaction, and each ends equal to the store.
func TestClientsFollowThroughFaults(t *testing.T) {
	harness.Parallel(t)
	s := &scenario{cluster: startCluster(t, 3)}
	ctx := t.Context()
	_, err := s.direct.ACL().SetPolicy(ctx, "anonymous", "for the EventSource", client.Rules{
		Keys: map[string]client.Level{prefix: "read"},
	})
	require.NoError(t, err)

	// The restore must bring one key back and remove another, and no transaction writes these.
	_, err = s.direct.Txn().Then(append(transaction(0), client.OpSet(earlierKey, []byte("x")))...).Commit(ctx)
	require.NoError(t, err)
	guided := nginx(t).start(t, s.addresses...)
	guided.monitor(t)
	backup := filepath.Join(t.TempDir(), "backup")
	_, err = s.konsul(t, guided, "backup", "save", backup)
	require.NoError(t, err)
	_, err = s.direct.Txn().Then(client.OpDelete(earlierKey), client.OpSet(laterKey, []byte("x"))).Commit(ctx)
	require.NoError(t, err)

	s.writer = startWriter(t, s.direct)
	browser := startBrowser(t)
	proxies := []*proxy{guided, haproxyBelowPath(t).start(t, s.addresses...), nginxDefaults(t).start(t, s.addresses...)}
	for _, p := range proxies {
		s.sites = append(s.sites, s.startSite(t, p, browser))
	}
	s.progress(t, "the start", s.sites)
	s.awaitPrograms(t)

	// With its defaults, nginx keeps sending requests to a frozen node. Its clients need several
	// timeouts to reach another one, so the short form checks them only after the node has resumed.
	awaited := testkit.Size(s.sites[:2], s.sites)
	// A watch stays at its node until that fails, so each of these loops interrupts every watch.
	for _, n := range s.Nodes {
		n.Pause()
		s.progress(t, n.Name+" is frozen", awaited)
		n.Resume()
		n.WaitReady(testkit.Timeout)
	}
	for _, n := range s.Nodes {
		n.Kill9()
		s.progress(t, n.Name+" is killed", s.sites)
		n.Start()
		n.WaitReady(testkit.Timeout)
	}
	s.checkCounters(t)

	_, err = s.konsul(t, guided, "backup", "restore", "--yes", backup)
	require.NoError(t, err)
	s.progress(t, "the restore", s.sites)
	s.awaitPrograms(t)
	for _, site := range s.sites {
		site.console.saveKey(t, s.cluster, prefix+site.name)
		site.checkElection(t)
	}
	s.writer.stop()
	s.checkCopies(t)
}

func (s *scenario) startSite(t *testing.T, p *proxy, browser *browser) *site {
	t.Helper()
	env := s.environment(p)
	const examples = "../../../docs/examples/"
	start(t, env, "python3", examples+"service.py", p.name, "80")
	return &site{
		proxy:   p,
		console: browser.signIn(t, p, s.cluster),
		copies: []*replica{
			printedCopy("config.py", start(t, env, "python3", examples+"config.py", prefix)),
			printedCopy("config.mjs", start(t, env, "node", examples+"config.mjs", prefix)),
			pulledCopy(t, s.cluster, p),
			goCopy(t, s.client(t, p.url)),
			browser.eventSourceCopy(t, p),
		},
		candidates: []output{
			start(t, env, "python3", examples+"leader.py", "jobs/"+p.name),
			start(t, env, "node", examples+"leader.mjs", "jobs/"+p.name),
		},
	}
}

// progress waits until the command line has written through each of the sites, and their copies
// have a transaction that was written after this call.
func (s *scenario) progress(t *testing.T, event string, sites []*site) {
	t.Helper()
	begin := time.Now()
	var wg sync.WaitGroup
	for _, site := range sites {
		wg.Go(func() { s.add(t, site) })
	}
	wanted := s.writer.begun.Load() + 1
	for _, site := range sites {
		for _, r := range site.copies {
			wg.Go(func() {
				err := testkit.Poll(clientTimeout, func() error { return r.reaches(wanted) })
				assert.NoError(t, err, "%s: %s behind %s", event, r.name, site.name)
			})
		}
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%s: all clients have continued after %.1f s", event, time.Since(begin).Seconds())
}

// add runs the command line until it has added to the counter of a site.
func (s *scenario) add(t *testing.T, site *site) {
	t.Helper()
	err := testkit.Poll(clientTimeout, func() error {
		_, err := s.konsul(t, site.proxy, "kv", "add", "counter/"+site.name, "1")
		if err != nil {
			t.Log(err)
			site.failed++
		}
		return err
	})
	site.added++
	assert.NoError(t, err)
}

func (s *scenario) checkCounters(t *testing.T) {
	t.Helper()
	for _, site := range s.sites {
		entry, err := s.direct.Get(t.Context(), "counter/"+site.name)
		require.NoError(t, err)
		sum, err := strconv.Atoi(string(entry.Value))
		require.NoError(t, err)
		require.GreaterOrEqual(t, sum, site.added, site.name)
		require.LessOrEqual(t, sum, site.added+site.failed, site.name)
	}
}

// awaitPrograms waits until each site has its instance, and its leader has written. The backup has
// neither.
func (s *scenario) awaitPrograms(t *testing.T) {
	t.Helper()
	for _, site := range s.sites {
		require.NoError(t, testkit.Poll(clientTimeout, func() error {
			if _, err := s.direct.Service(t.Context(), site.name); err != nil {
				return err
			}
			_, err := s.direct.Get(t.Context(), "jobs/"+site.name+"/step")
			return err
		}), site.name)
	}
}

// checkElection fails if a candidate has worked after one with a newer token had begun.
func (s *site) checkElection(t *testing.T) {
	t.Helper()
	tokens := map[float64]uint64{} // by the time of the step
	for _, candidate := range s.candidates {
		for _, line := range candidate.lines("working with token") {
			var at float64
			var token uint64
			_, err := fmt.Sscanf(line, "%f working with token %d", &at, &token)
			require.NoError(t, err, line)
			tokens[at] = token
		}
	}
	require.NotEmpty(t, tokens, s.name)
	newest := uint64(0)
	for _, at := range slices.Sorted(maps.Keys(tokens)) {
		require.GreaterOrEqual(t, tokens[at], newest, "%s: the step at %f", s.name, at)
		newest = tokens[at]
	}
}

// checkCopies waits until every copy equals the store. It lists the store each time, because the
// writer's last transaction may still arrive.
func (s *scenario) checkCopies(t *testing.T) {
	t.Helper()
	for _, site := range s.sites {
		for _, r := range site.copies {
			require.NoError(t, testkit.Poll(clientTimeout, func() error {
				stored := state{}
				for entry, err := range s.direct.List(t.Context(), client.ListOptions{Prefix: prefix}) {
					if err != nil {
						return err
					}
					stored[entry.Key] = string(entry.Value)
				}
				if stored[earlierKey] == "" || stored[laterKey] != "" {
					return testkit.Permanent(fmt.Errorf("the store is not restored: %v", stored))
				}
				return r.equals(stored)
			}), "%s behind %s", r.name, site.name)
		}
	}
}

// writer commits one transaction after the other, without a proxy.
type writer struct {
	begun atomic.Int64 // the number of the newest transaction
	stop  func()
}

func startWriter(t *testing.T, c *client.Client) *writer {
	t.Helper()
	w := new(writer)
	w.stop = repeat(t, 100*time.Millisecond, func(ctx context.Context) {
		_, _ = c.Txn().Then(transaction(w.begun.Add(1))...).Commit(ctx) // any outcome leaves a whole state
	})
	return w
}
