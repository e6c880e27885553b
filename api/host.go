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

	"github.com/neogan74/konsul/api/service"
)

// checkHost refuses a request on a loopback address whose Host is not a name of this node. A web
// page can give its own name the address 127.0.0.1 after it was loaded (DNS rebinding), and the
// browser then lets it read a node that only serves its own machine. Over TLS this is impossible,
// because the node's certificate does not have the page's name.
func (s *Server) checkHost(r *http.Request) error {
	if r.TLS != nil || s.isOwnName(r.Host) {
		return nil
	}
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local == nil || !local.IP.IsLoopback() {
		return nil
	}
	return &service.Error{
		Code: "host_not_allowed",
		Text: fmt.Sprintf("requests for the host %.100q are refused on a loopback address, because a web page could have sent them: use localhost or 127.0.0.1, or add the name to http.allowed_hosts", r.Host),
	}
}

// crossOrigin detects writes that a browser sends for a page of another origin.
var crossOrigin http.CrossOriginProtection

// checkOrigin keeps web pages from writing to a node on a developer's machine.
func checkOrigin(r *http.Request) error {
	if crossOrigin.Check(r) != nil {
		return errCrossOrigin
	}
	return nil
}

// isOwnName reports whether host, with or without a port, is an IP address, localhost or an allowed
// name.
func (s *Server) isOwnName(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.Trim(host, "[]")
	if _, err := netip.ParseAddr(host); err == nil || host == "" { // a browser always sends one
		return true
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	return name == "localhost" || strings.HasSuffix(name, ".localhost") || slices.Contains(s.cfg.AllowedHosts, name)
}

// fromThisMachine reports whether both ends of the connection are loopback addresses, and no proxy
// has forwarded the request.
func fromThisMachine(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return err == nil && remote.Addr().Unmap().IsLoopback() && local != nil && local.IP.IsLoopback() && !proxied(r)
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

// machine has the addresses of this machine's interfaces. The zero value is ready to use.
type machine struct {
	mu        sync.Mutex
	read      time.Time
	addresses []net.Addr
}

// sent reports whether a request comes from an address of this machine.
func (m *machine) sent(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return false
	}
	from := net.IP(remote.Addr().AsSlice())
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if from.IsLoopback() || local != nil && local.IP.Equal(from) {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.read) > addressesAge {
		if all, err := net.InterfaceAddrs(); err == nil { // otherwise the last list stays in use
			m.addresses = all
		}
		m.read = time.Now()
	}
	return slices.ContainsFunc(m.addresses, func(a net.Addr) bool {
		own, ok := a.(*net.IPNet)
		return ok && own.IP.Equal(from)
	})
}
