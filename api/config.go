package api

import (
	"cmp"
	"net"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Config configures a Server. Zero values mean the defaults.
type Config struct {
	// AllowedHosts has the host names that requests without TLS may use besides those of isOwnName.
	// "*.example.com" is every name in a domain, and "*" every name. The comparison ignores case.
	AllowedHosts []string
	// LocalProxy makes all callers count as remote, because a proxy on this machine forwards their
	// requests. See registry.Registry.AgentOf.
	LocalProxy bool

	// Nodes gets the connections of nodes that look for a cluster, if requests need tokens; see
	// cluster.NodeProtocol. It must authenticate them. nil = none are handed over.
	Nodes func(net.Conn)

	// SendTimeout bounds one write to a client that does not read. Default 20 s.
	SendTimeout time.Duration

	// MaxInFlight bounds the requests in progress; further ones get 429. Waiting blocking reads and
	// watches count for MaxWaiting instead. Default 4,096.
	MaxInFlight int
	// MaxWaiting bounds the watches and waiting blocking reads together. At the limit, the
	// client with the most loses its oldest one to a smaller client. Default 12,500.
	MaxWaiting int

	// ClientRate is how many requests a second one token may send from one address; 0 = no limit.
	// The requests of an address without a token have the same limit.
	ClientRate int

	// MaxConnections bounds the open connections of a listener returned by Limit. Watches and
	// blocking reads may use four fifths of them. Default 16,384.
	MaxConnections int
	// MaxMemory bounds the memory of bodies of more than a few KiB, in bytes, and that of such
	// responses. Other quotas derive from it; see service/admission/pools.go. Default 64 MiB.
	MaxMemory int64

	// Registerer gets the metrics of this package; nil = none.
	Registerer prometheus.Registerer
}

func (c Config) withDefaults() Config {
	c.SendTimeout = cmp.Or(c.SendTimeout, 20*time.Second)
	c.MaxInFlight = cmp.Or(c.MaxInFlight, 4096)
	c.MaxConnections = cmp.Or(c.MaxConnections, 16384)
	c.MaxMemory = cmp.Or(c.MaxMemory, 64<<20)
	c.MaxWaiting = cmp.Or(c.MaxWaiting, 12500)
	c.MaxWaiting = min(c.MaxWaiting, max(1, c.MaxConnections*4/5))
	hosts := make([]string, len(c.AllowedHosts))
	for i, name := range c.AllowedHosts {
		hosts[i] = strings.ToLower(strings.TrimSuffix(name, "."))
	}
	c.AllowedHosts = hosts
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	return c
}
