package record

import (
	"net"
	"net/url"
	"strings"
)

// OnLoopback reports whether the target of a check is on the machine that runs the check.
func (c *Check) OnLoopback() bool { return Loopback(c.Host()) }

// Host returns the host to which a check connects; "" if its target is not valid.
func (c *Check) Host() string {
	if c.Kind == Check_HTTP {
		if u, err := url.Parse(c.Target); err == nil {
			return u.Hostname()
		}
		return ""
	}
	addr, _ := c.SplitTarget()
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// LoopbackReplaced ends the notes of a check whose loopback target got the address of the remote
// caller that registered it. The output repeats it if the connection fails.
const LoopbackReplaced = "The caller's address replaces localhost in this check. " +
	"The program must listen on that address, or register through `konsul host-agent`."

// SetHost makes a check with a valid target connect to an IP address. TLS still verifies the name
// that it verified before.
func (c *Check) SetHost(ip string) {
	old, secure := c.Host(), c.Tls
	if strings.Contains(ip, ":") {
		ip = "[" + ip + "]"
	}
	if c.Kind == Check_HTTP {
		u, _ := url.Parse(c.Target)
		u.Host = strings.TrimSuffix(ip+":"+u.Port(), ":")
		c.Target, secure = u.String(), u.Scheme == "https"
	} else {
		addr, _ := c.SplitTarget()
		c.Target = ip + c.Target[strings.LastIndexByte(addr, ':'):]
	}
	if secure && !c.TlsSkipVerify && c.TlsServerName == "" {
		c.TlsServerName = old
	}
}

// SplitTarget returns the host:port of a TCP or gRPC check, and the service that a gRPC check asks
// for; "" = the whole server.
func (c *Check) SplitTarget() (addr, service string) {
	if c.Kind != Check_GRPC {
		return c.Target, ""
	}
	addr, service, _ = strings.Cut(c.Target, "/")
	return addr, service
}

// Loopback reports whether a connection to host stays on the machine that opens it.
func Loopback(host string) bool {
	ip := net.ParseIP(host)
	return (ip != nil && (ip.IsLoopback() || ip.IsUnspecified())) || strings.EqualFold(host, "localhost")
}
