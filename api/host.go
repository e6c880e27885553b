package api

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/service/apierror"
)

// checkHost refuses a request whose Host is not a name of this node. A web page can give its own
// name the node's address after it was loaded (DNS rebinding), and the browser then lets it use a
// node that only its machine or its network reaches. Over TLS this is impossible, because the
// node's certificate does not have the page's name. Load balancers send their probes with any name.
func (s *Server) checkHost(r *http.Request) error {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	plainTCP := r.TLS == nil && local != nil
	isProbe := r.URL.Path == "/health/live" || r.URL.Path == "/health/ready"
	if !plainTCP || isProbe {
		return nil
	}
	// By default, nginx sends the name of its upstream, with HTTP/1.0. Browsers never use 1.0.
	maybeLocalBrowser := local.IP.IsLoopback() && r.ProtoAtLeast(1, 1)
	if s.isOwnName(r.Host, !maybeLocalBrowser) {
		return nil
	}
	return &apierror.Error{
		Code: "host_not_allowed",
		Text: fmt.Sprintf("requests for the host %.100q are refused, because a web page could have sent them: "+
			"use the node's IP address, or add the name to http.allowed_hosts "+
			"(--http-allowed-hosts, KONSUL_HTTP_ALLOWED_HOSTS)", r.Host),
	}
}

// serviceDomains have the names of Kubernetes, of Docker and clouds, and of Consul. The public DNS
// does not have them, so a page from the internet cannot have such a name.
var serviceDomains = []string{"*.svc", "*.cluster.local", "*.internal", "*.consul"}

// isOwnName reports whether host, with or without a port, is an IP address, localhost or an allowed
// name. With allowPrivate it may also be the name of a service in a private network.
func (s *Server) isOwnName(host string, allowPrivate bool) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.Trim(host, "[]")
	if _, err := netip.ParseAddr(host); err == nil || host == "" { // a browser always sends one
		return true
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	matches := func(pattern string) bool {
		suffix, wildcard := strings.CutPrefix(pattern, "*")
		return name == pattern || (wildcard && strings.HasSuffix(name, suffix))
	}
	if name == "localhost" || matches("*.localhost") || slices.ContainsFunc(s.cfg.AllowedHosts, matches) {
		return true
	}
	isPrivateName := !strings.Contains(name, ".") || slices.ContainsFunc(serviceDomains, matches)
	return isPrivateName && allowPrivate
}

// fromThisMachine reports whether both ends of the connection are loopback addresses, and no proxy
// has forwarded the request.
func fromThisMachine(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	fromLoopback := err == nil && remote.Addr().Unmap().IsLoopback()
	toLoopback := local != nil && local.IP.IsLoopback()
	return fromLoopback && toLoopback && !proxied(r)
}

// proxied reports whether a proxy has forwarded the request. Most proxies say so in a header; nginx
// does not by default, but uses HTTP/1.0.
func proxied(r *http.Request) bool {
	for name := range r.Header {
		if name == "Forwarded" || name == "Via" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}

// addressesAge is how long the list of this machine's addresses is used.
const addressesAge = 10 * time.Second

// machine has the addresses of this machine's interfaces and gateways.
type machine struct {
	listAddresses func() ([]net.Addr, error)
	listGateways  func() []netip.Addr
	log           hclog.Logger

	mu        sync.Mutex
	read      time.Time
	addresses []net.Addr
	gateways  []netip.Addr
}

func newMachine(log hclog.Logger) machine {
	return machine{listAddresses: net.InterfaceAddrs, listGateways: defaultGateways, log: log}
}

// refresh reads the addresses if they are old; the lock is held.
func (m *machine) refresh() {
	if time.Since(m.read) <= addressesAge {
		return
	}
	m.read = time.Now()
	all, err := m.listAddresses()
	if err == nil {
		m.addresses = all
	} else {
		m.log.Warn("cannot list the addresses of this machine, so its programs may count as remote: "+
			"under systemd, add AF_NETLINK to RestrictAddressFamilies", "error", err)
	}
	// A lack of file descriptors hides the gateways too. Then the last list stays in use.
	if gateways := m.listGateways(); err == nil || len(gateways) > 0 {
		m.gateways = gateways
	}
}

// isGateway reports whether ip is a default gateway of this machine. A gateway that translates
// addresses, such as Docker's bridge, sends the requests of other hosts from its own address.
func (m *machine) isGateway(ip netip.Addr) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refresh()
	return slices.Contains(m.gateways, ip)
}

// sent reports whether a request comes from an address of this machine.
func (m *machine) sent(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return false
	}
	from := net.IP(remote.Addr().AsSlice())
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if from.IsLoopback() || (local != nil && local.IP.Equal(from)) {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refresh()
	return slices.ContainsFunc(m.addresses, func(a net.Addr) bool {
		own, ok := a.(*net.IPNet)
		return ok && own.IP.Equal(from)
	})
}
