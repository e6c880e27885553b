package compare

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/neogan74/konsul/test/harness"
)

const (
	// services is the number of services that grow. It is fixed, so that their list is the same.
	services = 100
	// probeInstances is the number of instances of the services web and flap, which do not grow.
	probeInstances = 10
	// requestClients is the number of clients of a request: the same number on each node.
	requestClients = 4 * members
	// requestTimeout ends a request that hangs.
	requestTimeout = 30 * time.Second
)

// registryRequests have the same response at all sizes. send returns the size of the response.
var registryRequests = []struct {
	name    string
	clients int
	// heartbeats is false for streams of writes. Heartbeats would share their fsyncs and cost far
	// less than in the background that is subtracted.
	heartbeats bool
	send       func(r *registry, ctx context.Context, client int) (int, error)
}{
	{"`health/service`, 10 instances", requestClients, true, get("/v1/health/service/web?passing")},
	{"`catalog/services`", requestClients, true, get("/v1/catalog/services")},
	{"`catalog/node`", requestClients, true, get("/v1/catalog/node/probe")},
	{"`health/state/critical`", requestClients, true, get("/v1/health/state/critical")},
	{"native service, 10 instances", requestClients, true, get("/services/web")},
	{"DNS, SRV of 10 instances", requestClients, true, (*registry).lookUp},
	{"TTL update", requestClients, false, (*registry).heartbeat},
	{"register and deregister", requestClients, false, (*registry).comeAndGo},
	{"session with a check, create and destroy", requestClients, false, (*registry).session},
	{"flap: two changes, each wakes a tenth of the queries", 1, true, (*registry).flap},
}

// hostsFor returns the number of catalog nodes for a number of instances.
func hostsFor(instances int) int { return min(instances/20, 5000) }

// onHost returns the body of catalog/register for an instance with a check. The host has one, too.
func onHost(host, service, id string, number int, status string) string {
	return fmt.Sprintf(`{"Node":%[1]q,"Address":"10.255.0.1","Service":{"Service":%[2]q,"ID":%[3]q,%[4]s},
		"Checks":[{"CheckID":"alive","Name":"alive","Status":"passing"},
		{"CheckID":"service:%[3]s","Name":"up","ServiceID":%[3]q,"Status":%[5]q}]}`,
		host, service, id, details(number), status)
}

// onAgent returns the body of agent/service/register for an instance with a TTL check.
func onAgent(service, id string, number int) string {
	return fmt.Sprintf(`{"Name":%q,"ID":%q,%s,"Check":{"TTL":"1h","Status":"passing"}}`, service, id, details(number))
}

func details(n int) string {
	return fmt.Sprintf(`"Address":"10.%d.%d.%d","Port":8080,"Tags":["prod","http"],"Meta":{"version":"1.2.3"}`,
		byte(n>>16), byte(n>>8), byte(n))
}

// send sends a request to node number node modulo members. Every status but 200 is an error.
func (r *registry) send(ctx context.Context, node int, method, target, body string) (*harness.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := r.clients[node%members].Do(ctx, method, target, []byte(body))
	if err != nil {
		return nil, err
	}
	return a, a.Want(http.StatusOK)
}

func (r *registry) put(ctx context.Context, node int, target, body string) error {
	_, err := r.send(ctx, node, http.MethodPut, target, body)
	return err
}

// fill registers the instances: those with even numbers through the agent API, the others on hosts.
func (r *registry) fill(ctx context.Context) error {
	const catalog, agent, streams = "/v1/catalog/register", "/v1/agent/service/register", 64
	errs := make([]error, streams)
	var wg sync.WaitGroup
	for w := range streams {
		wg.Go(func() {
			for i := w; i < r.result.instances && errs[w] == nil; i += streams {
				service := fmt.Sprint("service", (i/2+i%2*services/2)%services)
				id := fmt.Sprint("i", i)
				target := agent
				body := onAgent(service, id, i)
				if i%2 == 1 {
					target = catalog
					body = onHost(fmt.Sprint("host", i/2%hostsFor(r.result.instances)), service, id, i, "passing")
				}
				errs[w] = r.put(ctx, i, target, body)
				if errs[w] != nil { // the table reports an election
					r.count(errs[w])
					harness.Hold(ctx, 5*time.Second)
					errs[w] = r.put(ctx, i, target, body)
				}
			}
		})
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	err := r.put(ctx, 0, catalog, onHost("probe", "broken", "broken", 0, "critical"))
	for i := range probeInstances {
		err = cmp.Or(err, r.put(ctx, 0, catalog, onHost("probe", "web", fmt.Sprint("web", i), i, "passing")),
			r.put(ctx, 0, agent, onAgent("flap", fmt.Sprint("flap", i), i)))
	}
	return err
}

// herd returns the number of blocking queries on the service flap.
func (r *registry) herd() int { return r.cfg.queries / 10 }

// startQueries starts the blocking queries. Those outside the herd wait on the growing services,
// which do not change.
func (r *registry) startQueries(ctx context.Context, wg *sync.WaitGroup) error {
	indexes := map[string]string{}
	for i := range r.cfg.queries {
		target := "/v1/health/service/flap"
		if i >= r.herd() {
			target = fmt.Sprint("/v1/health/service/service", i%services)
		}
		if indexes[target] == "" {
			a, err := r.send(ctx, i, http.MethodGet, target, "")
			if err != nil {
				return err
			}
			indexes[target] = a.Header.Get("X-Consul-Index")
		}
		index := indexes[target]
		wg.Go(func() { r.watch(ctx, r.clients[i%members], target, index) })
	}
	harness.Hold(ctx, time.Second) // so that the first measurement does not include the connections
	return nil
}

// watch repeats a blocking query until ctx ends.
func (r *registry) watch(ctx context.Context, c *harness.Client, target, index string) {
	for critical := false; ; {
		a, err := c.Get(ctx, target+"?wait=10m&index="+index)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = a.Want(http.StatusOK)
		}
		if err != nil {
			r.count(err)
			harness.Hold(ctx, time.Second)
			continue
		}
		index = a.Header.Get("X-Consul-Index")
		if bytes.Contains(a.Body, []byte(`"Status":"critical"`)) == critical {
			r.wakeups.Add(1)
			continue
		}
		critical = !critical
		select {
		case r.flapped <- struct{}{}:
		case <-ctx.Done():
		}
	}
}

func get(target string) func(*registry, context.Context, int) (int, error) {
	return func(r *registry, ctx context.Context, client int) (int, error) {
		a, err := r.send(ctx, client, http.MethodGet, target, "")
		if err != nil {
			return 0, err
		}
		return len(a.Body), nil
	}
}

func (r *registry) lookUp(ctx context.Context, client int) (int, error) {
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, r.hosts[client%members]+":"+dnsPort)
	}}
	_, records, err := resolver.LookupSRV(ctx, "web", "tcp", "service.consul.")
	return len(records), err
}

// heartbeat updates the TTL check of the next instance that has one.
func (r *registry) heartbeat(ctx context.Context, _ int) (int, error) {
	i := 2 * (int(r.beats.Add(1)) % (r.result.instances / 2))
	return 0, r.put(ctx, i, fmt.Sprint("/v1/agent/check/pass/service:i", i), "")
}

func (r *registry) comeAndGo(ctx context.Context, client int) (int, error) {
	id := fmt.Sprint("guest", client)
	return 0, cmp.Or(r.put(ctx, client, "/v1/agent/service/register", onAgent("guest", id, client)),
		r.put(ctx, client, "/v1/agent/service/deregister/"+id, ""))
}

func (r *registry) session(ctx context.Context, client int) (int, error) {
	i := 2 * client
	body := fmt.Sprintf(`{"TTL":"1m","ServiceChecks":[{"ID":"service:i%d"}]}`, i)
	a, err := r.send(ctx, i, http.MethodPut, "/v1/session/create", body)
	if err != nil {
		return 0, err
	}
	var session struct{ ID string }
	if err := a.JSON(&session); err != nil {
		return 0, err
	}
	return len(a.Body), r.put(ctx, i, "/v1/session/destroy/"+session.ID, "")
}

// flap fails a check and passes it. After each change it waits for the responses to the herd.
func (r *registry) flap(ctx context.Context, _ int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, change := range []string{"fail", "pass"} {
		if err := r.put(ctx, 0, "/v1/agent/check/"+change+"/service:flap0", ""); err != nil {
			return 0, err
		}
		for woken := range r.herd() {
			select {
			case <-r.flapped:
			case <-ctx.Done():
				return 0, fmt.Errorf("%d of %d blocking queries returned a change: %w", woken, r.herd(), ctx.Err())
			}
		}
	}
	return 0, nil
}
