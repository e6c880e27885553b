package cluster

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/logformat"
)

// Config describes this node and how it finds its cluster.
type Config struct {
	NodeID string
	// RaftAddr and APIAddr are the advertised addresses that other nodes dial: host:port, and
	// https://host:port for an API with TLS; host names are kept as they are.
	RaftAddr string
	APIAddr  string
	// DataDir has cluster-state.json, with the votes of the bootstrap. Empty = nothing is stored;
	// only for a single node in memory.
	DataDir string
	// BootstrapExpect is how many nodes form a new cluster; 0 = only join.
	BootstrapExpect int
	// Join has API addresses of nodes. This node's own address may be among them. A host name
	// stands for all its IP addresses.
	Join []string
	// Secure makes https:// the default scheme of the addresses in Join and from operators.
	// Otherwise it is http://.
	Secure  bool
	Version string
	// NewestFormat is the newest format of the log that this node announces; 0 = logformat.Newest.
	// Tests of mixed versions set it.
	NewestFormat uint32
	// TLS says whether nodes authenticate each other. If so, they form a cluster over the Raft
	// port. With Permissive, they also use the API for nodes without TLS.
	TLS, Permissive bool
	// Protection is this node's. It admits only new members that have it, too, except that with
	// AdmitUnencrypted they need no encryption.
	Protection       Protection
	AdmitUnencrypted bool
	// Network carries discovery and joins; nil = the system's resolver and TCP.
	Network Network
	// ClientTLS returns the configuration for a request over HTTPS; nil = the system's authorities.
	ClientTLS func() *tls.Config
	// HTTP, for simulations, replaces Network and ClientTLS. Names are then not resolved.
	HTTP   http.RoundTripper
	Logger hclog.Logger
	// Audit, if set, is called on the leader with each change of membership. certain is false if
	// its outcome is unknown.
	Audit func(event, id, addr string, certain bool)
	// Clock is the wall clock that this node reports to the others; nil = time.Now.
	Clock func() time.Time
	// Backup, if set, describes this node's schedule of backups, or returns nil if there is none.
	// Node is the configured id, or "" for the leader. It must not block.
	Backup func() *wire.BackupStatus
}

// withDefaults returns the configuration with its defaults, and clean join addresses.
func (c Config) withDefaults(store identity) Config {
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.NodeID = cmp.Or(c.NodeID, store.NodeID())
	c.NewestFormat = cmp.Or(c.NewestFormat, logformat.Newest)
	if c.Network == nil {
		c.Network = systemNetwork{net.DefaultResolver, new(net.Dialer)}
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	var join []string
	for _, addr := range c.Join {
		addr = strings.TrimSpace(addr)
		if addr != "" {
			join = append(join, c.withScheme(addr))
		}
	}
	c.Join = join
	return c
}

// withScheme adds the default scheme to an address from the configuration or an operator.
func (c Config) withScheme(addr string) string {
	if c.Secure && !strings.Contains(addr, "://") {
		return "https://" + addr
	}
	return addr
}

// timing has all timeouts and intervals of the package.
type timing struct {
	probe     time.Duration // one HTTP request of discovery
	joinCall  time.Duration // one HTTP join: the leader may need an election first
	ask       time.Duration // one request to a member over internal/peer
	retryMin  time.Duration // first pause between attempts to find a cluster
	retryMax  time.Duration // longest pause
	stagger   time.Duration // delay between the proposals of one node and the next
	reconcile time.Duration // interval of reconcile while there is work
	announce  time.Duration // interval between checks of this node's own record until it is up to date
	idle      time.Duration // interval of both checks when there is nothing to do
	lost      time.Duration // time without a leader after which announcements go over HTTP
	forward   time.Duration // how long a forwarded operation waits for a leader
	repeat    time.Duration // minimum interval between equal log lines, also those that a request causes
	alarm     time.Duration // the same for problems that need an operator
	// the same for an address that does not respond; the first line comes after a fifth of this
	// interval
	unreachable    time.Duration
	joinCheck      time.Duration // interval between checks whether the join addresses lead to this node's cluster
	unhealthyAfter time.Duration // a node is unhealthy if its last contact with the leader is older
	behindAfter    time.Duration // a node is far behind if it has not kept up with the leader for this long
}

// allow raises each limit that depends on the speed of the network, if it is below least.
func (t *timing) allow(least time.Duration) {
	for _, d := range []*time.Duration{&t.probe, &t.ask, &t.stagger, &t.lost, &t.unhealthyAfter, &t.behindAfter} {
		*d = max(*d, least)
	}
}

func defaultTiming() timing {
	return timing{
		probe: 2 * time.Second, joinCall: 12 * time.Second, ask: time.Second,
		retryMin: 100 * time.Millisecond, retryMax: 2 * time.Second,
		stagger: 2 * time.Second, reconcile: 100 * time.Millisecond,
		announce: 250 * time.Millisecond, idle: time.Second, lost: 3 * time.Second, forward: 10 * time.Second,
		repeat: time.Minute, alarm: 30 * time.Second, unreachable: 10 * time.Second, joinCheck: 5 * time.Second,
		unhealthyAfter: 3 * time.Second, behindAfter: 5 * time.Second,
	}
}

// requiresTLS reports whether this node accepts only authenticated requests of other nodes.
func (c Config) requiresTLS() bool { return c.TLS && !c.Permissive }
