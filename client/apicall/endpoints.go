package apicall

import (
	"cmp"
	"context"
	"hash/maphash"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lookupEvery is the time between the lookups of a client that is in use, and
	// lookupAfterFailure the shortest such time while nodes fail.
	lookupEvery        = 30 * time.Second
	lookupAfterFailure = time.Second
	// lookupTimeout lets a resolver try its second name server, which it does after 5 s.
	lookupTimeout = 8 * time.Second
	// lookupWait is how long the calls of a new or idle client wait for a lookup.
	lookupWait = time.Second
	// maxIPs bounds the endpoints of one name, and so the attempts of one round.
	maxIPs = 16
)

// endpoint is the destination of one attempt.
type endpoint struct {
	url.URL // a configured address: scheme, host, and a path without a final slash
	// ip is one of the IP addresses of the host. If it is not valid, the transport finds the host.
	ip netip.Addr
	// target is the host and the port to connect to.
	target string
	// responses counts the responses to requests other than probes.
	responses atomic.Uint64
}

func newEndpoint(address url.URL, ip netip.Addr) *endpoint {
	e := &endpoint{URL: address, ip: ip, target: address.Host}
	if ip.IsValid() {
		schemePort := "80"
		if address.Scheme == "https" {
			schemePort = "443"
		}
		e.target = net.JoinHostPort(ip.String(), cmp.Or(address.Port(), schemePort))
	}
	return e
}

// label names the endpoint in an error.
func (e *endpoint) label() string {
	if !e.ip.IsValid() {
		return e.Host
	}
	return e.Host + " (" + e.ip.String() + ")"
}

// endpoints is the list through which a client fails over: its addresses, with each name replaced
// by its IP addresses. Calls start the lookups, so a client that is not in use has no goroutine.
type endpoints struct {
	addresses  []url.URL
	names      []url.URL // the addresses to look up
	lookupHost func(context.Context, string) ([]string, error)
	seed       maphash.Seed

	list atomic.Pointer[[]*endpoint] // never empty
	last atomic.Pointer[lookup]      // nil before the first call

	mu        sync.Mutex    // serializes the changes of list
	byAddress [][]*endpoint // the parts of list
}

// lookup is one lookup of all names.
type lookup struct {
	begin time.Time
	// awaited makes calls wait for the lookup. It is set if no IP addresses are known, or if they
	// are so old that they may belong to other machines.
	awaited bool
	cancel  context.CancelFunc
	done    chan struct{}
}

func (l *lookup) running() bool {
	select {
	case <-l.done:
		return false
	default:
		return true
	}
}

// wait returns when the lookup or ctx has ended.
func (l *lookup) wait(ctx context.Context) {
	select {
	case <-l.done:
	case <-ctx.Done():
	}
}

// setEndpoints gives c its own list, without names to look up, and begins at the first endpoint.
func (c *Caller) setEndpoints(list ...*endpoint) {
	s := &endpoints{seed: maphash.MakeSeed()}
	for _, e := range list {
		s.addresses = append(s.addresses, e.URL)
		s.byAddress = append(s.byAddress, []*endpoint{e})
	}
	s.list.Store(&list)
	c.endpoints = s
	c.current = new(atomic.Pointer[endpoint])
	c.current.Store(list[0])
}

// first returns the endpoint for the first attempt of a call.
func (c *Caller) first(ctx context.Context) *endpoint {
	s := c.endpoints
	l := s.refresh(lookupEvery)
	if l == nil {
		return c.current.Load()
	}
	if l.awaited && l.running() && slices.Contains(s.names, c.current.Load().URL) {
		ctx, cancel := context.WithDeadline(ctx, l.begin.Add(lookupWait))
		defer cancel()
		l.wait(ctx)
	}
	return c.listed(c.current.Load())
}

// listed returns e, or its replacement if a lookup has removed e.
func (c *Caller) listed(e *endpoint) *endpoint {
	if slices.Contains(c.endpoints.all(), e) {
		return e
	}
	return c.moveOn(e)
}

// leave is moveOn for an endpoint that has failed, maybe because its node has been replaced.
func (c *Caller) leave(e *endpoint) *endpoint {
	c.endpoints.refresh(lookupAfterFailure)
	return c.moveOn(e)
}

// moveOn returns the endpoint after e. Later calls start there, unless another call has moved them
// already.
func (c *Caller) moveOn(e *endpoint) *endpoint {
	next := c.endpoints.after(e)
	c.current.CompareAndSwap(e, next)
	return next
}

// after returns the endpoint after e, or the first one of its name if a lookup has removed e.
func (s *endpoints) after(e *endpoint) *endpoint {
	list := s.all()
	i := slices.Index(list, e)
	if i >= 0 {
		i = (i + 1) % len(list)
	} else {
		i = slices.IndexFunc(list, func(other *endpoint) bool { return other.URL == e.URL })
	}
	return list[i]
}

func (s *endpoints) all() []*endpoint { return *s.list.Load() }

// refresh starts a lookup, unless the last one is running or younger than maxAge. It returns the
// newest lookup; nil if there are no names.
func (s *endpoints) refresh(maxAge time.Duration) *lookup {
	if len(s.names) == 0 {
		return nil
	}
	last := s.last.Load()
	if last != nil && (time.Since(last.begin) < maxAge || last.running()) {
		return last
	}
	// The lookup serves all calls, so it does not end with the one that starts it.
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	l := &lookup{begin: time.Now(), cancel: cancel, done: make(chan struct{})}
	l.awaited = last == nil || time.Since(last.begin) > 2*lookupEvery
	won := s.last.CompareAndSwap(last, l)
	if !won {
		cancel()
		return s.last.Load()
	}
	go func() {
		defer close(l.done)
		defer cancel()
		var wg sync.WaitGroup
		for i, address := range s.addresses {
			if slices.Contains(s.names, address) {
				wg.Go(func() { s.resolve(ctx, i) })
			}
		}
		wg.Wait()
	}()
	return l
}

// resolve replaces the endpoints of the i-th address. They stay if the lookup fails. A name that
// never had an IP address is left to the transport, so its attempts report the resolver's error.
func (s *endpoints) resolve(ctx context.Context, i int) {
	found, err := s.lookupHost(ctx, s.addresses[i].Hostname())
	ips := s.choose(found)
	if err != nil || len(ips) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.byAddress[i]
	s.byAddress[i] = nil
	for _, ip := range ips {
		e := newEndpoint(s.addresses[i], ip)
		if at := slices.IndexFunc(old, func(e *endpoint) bool { return e.ip == ip }); at >= 0 {
			e = old[at] // calls identify an endpoint by its pointer
		}
		s.byAddress[i] = append(s.byAddress[i], e)
	}
	list := slices.Concat(s.byAddress...)
	s.list.Store(&list)
}

// choose returns the values of endpoint.ip for a name, in the order in which to try them.
func (s *endpoints) choose(found []string) []netip.Addr {
	var v4, v6 []netip.Addr
	for _, text := range found {
		ip, err := netip.ParseAddr(text)
		switch {
		case err != nil:
		case ip.Unmap().Is4():
			v4 = append(v4, ip.Unmap())
		default:
			v6 = append(v6, ip)
		}
	}
	v4, v6 = s.shuffle(v4), s.shuffle(v6)
	if len(v4) == 1 && len(v6) == 1 {
		// This is one node. The transport tries both families together, which is faster.
		return []netip.Addr{{}}
	}
	// The families alternate, so that one without a route costs one attempt at a time.
	var ips []netip.Addr
	for i := range max(len(v4), len(v6)) {
		if i < len(v4) {
			ips = append(ips, v4[i])
		}
		if i < len(v6) {
			ips = append(ips, v6[i])
		}
	}
	return ips[:min(len(ips), maxIPs)]
}

// shuffle removes duplicates, and returns an order that is the same in each lookup but differs
// between clients. So clients spread over the nodes, whatever the order of the resolver.
func (s *endpoints) shuffle(ips []netip.Addr) []netip.Addr {
	slices.SortFunc(ips, func(a, b netip.Addr) int {
		return cmp.Compare(maphash.String(s.seed, a.String()), maphash.String(s.seed, b.String()))
	})
	return slices.Compact(ips)
}
