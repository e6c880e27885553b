package dns_test

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	wire "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// resolver asks a server whose data is a real state machine.
type resolver struct {
	t    testing.TB
	addr string
	node *apitest.Local
	reg  *prometheus.Registry
}

func start(t testing.TB, cfg dns.Config) *resolver {
	t.Helper()
	return startWith(t, cfg, service.Config{})
}

func startWith(t testing.TB, cfg dns.Config, svc service.Config) *resolver {
	t.Helper()
	l := apitest.NewLocal(t)
	reg := prometheus.NewRegistry()
	cfg.MaxUDPSize = cmp.Or(cfg.MaxUDPSize, 1232)
	cfg.Addrs = []string{"127.0.0.1:0"}
	cfg.Domain = "consul"
	cfg.Datacenter = "dc1"
	cfg.Logger = hclog.NewNullLogger()
	cfg.Registerer = reg
	s, err := dns.Start(cfg, service.New(svc, l, &apitest.Cluster{}).Registry.Discovery())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(testkit.Context(t)); err != nil {
			t.Error(err)
		}
	})
	return &resolver{t: t, addr: s.Addr(), node: l, reg: reg}
}

func (r *resolver) addNode(n *record.Node) {
	r.t.Helper()
	if res := r.node.Apply0(n, command.Type_TYPE_NODE_SET); res.Code != command.Result_OK {
		r.t.Fatal(res)
	}
}

func (r *resolver) addService(s *record.Service) {
	r.t.Helper()
	if res := r.node.Apply0(s, command.Type_TYPE_SERVICE_SET); res.Code != command.Result_OK {
		r.t.Fatal(res)
	}
}

func checks(status record.Status) []*record.Check {
	return []*record.Check{{Id: "c", Name: "c", Kind: record.Check_PASSIVE, Status: status}}
}

// send asks over a protocol; size is that of EDNS0, 0 = without.
func (r *resolver) send(protocol, name, qtype string, size uint16) *wire.Msg {
	r.t.Helper()
	m := new(wire.Msg).SetQuestion(name, wire.StringToType[qtype])
	if size > 0 {
		m.SetEdns0(size, false)
	}
	resp, _, err := (&wire.Client{Net: protocol, Timeout: testkit.Timeout}).Exchange(m, r.addr)
	if err != nil {
		r.t.Fatalf("%s %s: %v", name, qtype, err)
	}
	return resp
}

// texts returns records as "name ttl class type data" in order.
func texts(all []wire.RR) []string {
	shown := []string{}
	for _, rr := range all {
		if rr.Header().Rrtype != wire.TypeOPT {
			shown = append(shown, strings.ReplaceAll(rr.String(), "\t", " "))
		}
	}
	slices.Sort(shown)
	return shown
}

// want waits until the answer to a question has this result and these records: "RCODE", then those
// of the answer, and those of the additional section after "+". A change reaches the answers a
// moment after it is applied.
func (r *resolver) want(question, rcode string, records ...string) {
	r.t.Helper()
	name, qtype, _ := strings.Cut(question, " ")
	slices.Sort(records)
	testkit.Eventually(r.t, "the response to "+question, func() error {
		resp := r.send("udp", name, qtype, 1232)
		got := texts(resp.Answer)
		for _, extra := range texts(resp.Extra) {
			got = append(got, "+ "+extra)
		}
		slices.Sort(got)
		if code := wire.RcodeToString[resp.Rcode]; code != rcode || !slices.Equal(got, records) {
			return fmt.Errorf("%s %q\nwant %s %q", code, got, rcode, records)
		}
		if (len(resp.Answer) == 0) != (len(resp.Ns) == 1) && rcode != "REFUSED" {
			r.t.Errorf("%s: authority section %v", question, resp.Ns)
		}
		return nil
	})
}

// catalog has two nodes and instances of several kinds.
func (r *resolver) view() {
	r.addNode(&record.Node{
		Id:      "1",
		Name:    "Alpha",
		Address: "10.0.0.1",
		Member:  true,
		Meta:    []*record.Pair{{Key: "rack", Value: `a\b "c"`}, {Key: "rfc1035-x", Value: "plain"}},
	})
	r.addNode(&record.Node{Id: "2", Name: "beta.example.org", Address: "fd00::2"})
	r.addNode(&record.Node{Id: "3", Name: "odd name", Address: "10.0.0.3"})
	r.addNode(&record.Node{Id: "4", Name: "lost", Address: "10.0.0.4", Member: true, Lost: true})
	r.addService(&record.Service{
		Name:          "Web",
		Id:            "1",
		Node:          "1",
		DependsOnNode: true,
		Port:          80,
		Tags:          []string{"Blue", "v1.2"},
	})
	r.addService(&record.Service{
		Name:    "Web",
		Id:      "2",
		Node:    "2",
		Port:    81,
		Tags:    []string{"green"},
		Weights: &record.Weights{Passing: 7, Warning: 2},
	})
	r.addService(&record.Service{
		Name:    "Web",
		Id:      "3",
		Node:    "2",
		Port:    82,
		Address: "10.0.0.9",
		Tags:    []string{"green"},
		Checks:  checks(record.Status_WARNING),
		Weights: &record.Weights{Passing: 7, Warning: 2},
	})
	r.addService(&record.Service{
		Name:    "Web",
		Id:      "4",
		Node:    "1",
		Port:    83,
		Address: "10.0.0.8",
		Checks:  checks(record.Status_CRITICAL),
	})
	r.addService(&record.Service{Name: "Web", Id: "5", Node: "4", DependsOnNode: true, Port: 84})
	r.addService(&record.Service{Name: "down", Id: "1", Node: "4", DependsOnNode: true, Port: 1})
	r.addService(&record.Service{Name: "odd", Id: "1", Node: "3", Port: 5})
	r.addService(&record.Service{
		Name:          "db",
		Id:            "1",
		Node:          "1",
		DependsOnNode: true,
		Address:       "db.example.com",
		Port:          5432,
	})
	r.addService(&record.Service{Name: "alias", Id: "1", Node: "1", Address: "blue.web.service.consul", Port: 1})
	r.addService(&record.Service{Name: "loop", Id: "1", Node: "1", Address: "loop.service.consul", Port: 1})
}

func TestNames(t *testing.T) {
	r := start(t, dns.Config{TTL: 5 * time.Second})
	r.view()
	a := func(name, ip string) string { return name + " 5 IN A " + ip }

	// Services: healthy instances, those with warnings included, and none of a lost node.
	r.want("web.service.consul. A", "NOERROR", a("web.service.consul.", "10.0.0.1"),
		a("web.service.consul.", "10.0.0.9"))
	r.want("wEB.Service.Consul. A", "NOERROR", a("wEB.Service.Consul.", "10.0.0.1"),
		a("wEB.Service.Consul.", "10.0.0.9"))
	r.want("web.service.consul. AAAA", "NOERROR", "web.service.consul. 5 IN AAAA fd00::2")
	r.want("web.service.consul. TXT", "NOERROR")
	r.want("web.service.dc1.consul. AAAA", "NOERROR", "web.service.dc1.consul. 5 IN AAAA fd00::2")
	r.want("web.service.dc1.dc.consul. AAAA", "NOERROR", "web.service.dc1.dc.consul. 5 IN AAAA fd00::2")
	r.want("web.service.dc2.consul. A", "NXDOMAIN")
	r.want("_web._tcp.consul. AAAA", "NOERROR", "_web._tcp.consul. 5 IN AAAA fd00::2")
	r.want("_web._green.dc1.consul. AAAA", "NOERROR", "_web._green.dc1.consul. 5 IN AAAA fd00::2")
	r.want("_web._tcp.dc2.consul. AAAA", "NXDOMAIN")
	r.want("_tcp.consul. A", "NOERROR")
	r.want("green.web.service.consul. ANY", "NOERROR", a("green.web.service.consul.", "10.0.0.9"),
		"green.web.service.consul. 5 IN AAAA fd00::2")
	r.want("v1.2.web.service.consul. A", "NOERROR", a("v1.2.web.service.consul.", "10.0.0.1"))
	r.want("2.web.service.consul. A", "NOERROR")
	r.want("red.web.service.consul. A", "NXDOMAIN")
	r.want("down.service.consul. A", "NXDOMAIN")
	r.want("none.service.consul. A", "NXDOMAIN")
	r.want("consul.service.consul. SRV", "NOERROR", "consul.service.consul. 5 IN SRV 1 1 8300 Alpha.node.dc1.consul.",
		"+ "+a("Alpha.node.dc1.consul.", "10.0.0.1"))

	// SRV: the target is the node, or the address if the instance has its own.
	for _, name := range []string{"web.service.consul.", "_web._tcp.service.consul."} {
		r.want(name+" SRV", "NOERROR",
			name+" 5 IN SRV 1 1 80 Alpha.node.dc1.consul.", "+ "+a("Alpha.node.dc1.consul.", "10.0.0.1"),
			name+" 5 IN SRV 1 7 81 beta.example.org.node.dc1.consul.",
			"+ beta.example.org.node.dc1.consul. 5 IN AAAA fd00::2",
			name+" 5 IN SRV 1 2 82 0a000009.addr.dc1.consul.", "+ "+a("0a000009.addr.dc1.consul.", "10.0.0.9"))
	}
	r.want("_web._blue.service.consul. A", "NOERROR", a("_web._blue.service.consul.", "10.0.0.1"))
	r.want("odd.service.consul. SRV", "NOERROR", "odd.service.consul. 5 IN SRV 1 1 5 0a000003.addr.dc1.consul.",
		"+ "+a("0a000003.addr.dc1.consul.", "10.0.0.3"))
	r.want("0a000009.addr.dc1.consul. A", "NOERROR", a("0a000009.addr.dc1.consul.", "10.0.0.9"))
	r.want("fd000000000000000000000000000002.addr.consul. AAAA", "NOERROR",
		"fd000000000000000000000000000002.addr.consul. 5 IN AAAA fd00::2")
	r.want("0a0000.addr.consul. A", "NXDOMAIN")

	// Host names as addresses.
	r.want("db.service.consul. A", "NOERROR", "db.service.consul. 5 IN CNAME db.example.com.")
	r.want("db.service.consul. SRV", "NOERROR", "db.service.consul. 5 IN SRV 1 1 5432 db.example.com.")
	r.want("alias.service.consul. A", "NOERROR",
		"alias.service.consul. 5 IN CNAME blue.web.service.consul.", a("blue.web.service.consul.", "10.0.0.1"))
	if got := r.send("udp", "loop.service.consul.", "A", 0); len(got.Answer) == 0 || len(got.Answer) > 8 {
		t.Errorf("an alias of itself: %v", got.Answer)
	}

	// Nodes.
	r.want("alpha.node.consul. A", "NOERROR", a("alpha.node.consul.", "10.0.0.1"))
	r.want("alpha.node.dc1.consul. AAAA", "NOERROR")
	r.want("alpha.node.consul. TXT", "NOERROR", `alpha.node.consul. 5 IN TXT "rack=a\\b \"c\""`,
		`alpha.node.consul. 5 IN TXT "plain"`)
	r.want("alpha.node.consul. ANY", "NOERROR", a("alpha.node.consul.", "10.0.0.1"))
	if all := r.send("tcp", "alpha.node.consul.", "ANY", 0); len(all.Answer) != 3 {
		t.Errorf("ANY over TCP: %v", all.Answer)
	}
	r.want(`odd\032name.node.consul. A`, "NOERROR", a(`odd\ name.node.consul.`, "10.0.0.3"))
	r.want("beta.example.org.node.consul. AAAA", "NOERROR", "beta.example.org.node.consul. 5 IN AAAA fd00::2")
	r.want("none.node.consul. A", "NXDOMAIN")

	// The domain, and names above others: a resolver that gets NXDOMAIN for one does not ask for
	// those below it.
	for _, name := range []string{
		"service", "node", "addr", "dc1", "dc", "dc1.dc", "service.dc1", "node.dc1.dc", "example.org.node", "org.node",
		"_tcp.service",
	} {
		r.want(name+".consul. A", "NOERROR")
	}
	r.want("consul. NS", "NOERROR", "consul. 5 IN NS ns.consul.")
	r.want("ns.consul. A", "NOERROR", a("ns.consul.", "10.0.0.1"))
	r.want("x.query.consul. A", "NXDOMAIN")
	r.want("x.consul. A", "NXDOMAIN")
	r.want("example.com. A", "REFUSED")
	soa := r.send("udp", "consul.", "SOA", 0)
	if len(soa.Answer) != 1 || !strings.Contains(soa.Answer[0].String(), "ns.consul. hostmaster.consul.") ||
		!soa.Authoritative {
		t.Errorf("%v", soa)
	}
}

func TestChangesAreInTheAnswers(t *testing.T) {
	r := start(t, dns.Config{OnlyPassing: true})
	r.want("web.service.consul. A", "NXDOMAIN")
	r.view()
	r.want("web.service.consul. A", "NOERROR", "web.service.consul. 0 IN A 10.0.0.1")
	r.node.Apply0(&command.CheckSet{Node: "1", Check: checks(record.Status_WARNING)[0]}, command.Type_TYPE_CHECK_SET)
	r.want("web.service.consul. A", "NOERROR")
	r.node.Apply0(&command.CheckDelete{Node: "1", Id: "c"}, command.Type_TYPE_CHECK_DELETE)
	r.want("web.service.consul. A", "NOERROR", "web.service.consul. 0 IN A 10.0.0.1")
	r.addNode(&record.Node{Id: "1", Name: "alpha", Address: "10.0.0.7"})
	r.want("web.service.consul. A", "NOERROR", "web.service.consul. 0 IN A 10.0.0.7")
	r.node.Apply0(&command.ServiceDelete{Name: "Web"}, command.Type_TYPE_SERVICE_DELETE)
	r.want("web.service.consul. A", "NXDOMAIN")

	// The record of an instance without an address of its own has the one that its node had then.
	r.addService(&record.Service{
		Name:            "db",
		Id:              "db",
		Node:            "1",
		Address:         "10.0.0.1",
		InheritsAddress: true,
		DependsOnNode:   true,
	})
	r.want("db.service.consul. A", "NOERROR", "db.service.consul. 0 IN A 10.0.0.1")
	// It follows only a member.
	r.addNode(&record.Node{Id: "1", Name: "alpha", Address: "10.0.0.7", Member: true})
	r.want("db.service.consul. A", "NOERROR", "db.service.consul. 0 IN A 10.0.0.7")
	// Services of a former member go on without it.
	r.addNode(&record.Node{Id: "1", Name: "alpha", Address: "10.0.0.7", Lost: true})
	r.want("db.service.consul. A", "NOERROR", "db.service.consul. 0 IN A 10.0.0.7")
	r.addNode(&record.Node{Id: "1", Name: "alpha", Address: "10.0.0.7", Lost: true, Member: true})
	r.want("db.service.consul. A", "NXDOMAIN")
}

func TestANodeWhoseNameIsTooLongForALabel(t *testing.T) {
	r := start(t, dns.Config{})
	r.addNode(&record.Node{Id: "1", Name: strings.Repeat("x", 64), Address: "10.0.0.7"})
	r.addService(&record.Service{Name: "db", Id: "db", Node: "1", Port: 80})
	if got := r.send("udp", "db.service.consul.", "SRV", 0); len(got.Answer) != 1 {
		t.Error(got)
	}
}

// A large answer over UDP has what fits, in random order, and says that there is more. TCP has all.
func TestLargeAnswers(t *testing.T) {
	r := start(t, dns.Config{MaxUDPSize: 2000})
	const n = 200
	for i := range n {
		r.addService(&record.Service{
			Name:    "many",
			Id:      fmt.Sprint(i),
			Node:    "1",
			Port:    1,
			Address: fmt.Sprintf("10.0.1.%d", i),
		})
	}
	r.addService(&record.Service{Name: "many", Id: "again", Node: "1", Port: 2, Address: "10.0.1.1"})
	if all := r.send("tcp", "many.service.consul.", "A", 0); len(all.Answer) != n || all.Truncated {
		t.Errorf("%d addresses over TCP, truncated %v", len(all.Answer), all.Truncated)
	}
	for size, atMost := range map[uint16]int{0: 512, 100: 512, 900: 900, 1232: 1232, 65535: 2000} {
		seen := map[string]bool{}
		for range 3 {
			for _, qtype := range []string{"A", "SRV"} {
				got := r.send("udp", "many.service.consul.", qtype, size)
				got.Compress = true
				if got.Len() > atMost || !got.Truncated || len(got.Answer) < atMost/70 {
					t.Errorf("EDNS0 %d, %s: %d bytes with %d records, truncated %v",
						size, qtype, got.Len(), len(got.Answer), got.Truncated)
				}
				if (got.IsEdns0() != nil) != (size > 0) {
					t.Errorf("EDNS0 %d: the answer has %v", size, got.IsEdns0())
				}
				seen[got.Answer[0].String()] = true
			}
		}
		if len(seen) < 3 {
			t.Errorf("the same order each time: %v", seen)
		}
	}
}

// sentFrom records the response to a query over UDP from an address.
type sentFrom struct {
	wire.ResponseWriter
	ip   string
	resp *wire.Msg
}

func (w *sentFrom) RemoteAddr() net.Addr { return &net.UDPAddr{IP: net.ParseIP(w.ip)} }

func (w *sentFrom) WriteMsg(m *wire.Msg) error {
	w.resp = m
	return nil
}

// HAProxy announces 8192 bytes. A public address, which may be that of a victim, gets less.
func TestTheSizeDependsOnTheAddressOfTheClient(t *testing.T) {
	r := &resolver{t: t, node: apitest.NewLocal(t)}
	for i := range 100 {
		r.addService(&record.Service{
			Name:    "web",
			Id:      fmt.Sprint(i),
			Node:    "1",
			Port:    1,
			Address: fmt.Sprintf("10.0.1.%d", i),
		})
	}
	h := dns.NewHandler(t.Context(), dns.Config{
		Domain:           "consul",
		Datacenter:       "dc1",
		MaxUDPSize:       8192,
		MaxPublicUDPSize: 1232,
		Logger:           hclog.NewNullLogger(),
		Registerer:       prometheus.NewRegistry(),
	}, service.New(service.Config{}, r.node, &apitest.Cluster{}).Registry.Discovery())
	for ip, all := range map[string]bool{
		"127.0.0.1":   true,
		"10.1.1.1":    true,
		"100.64.0.1":  true,
		"fd00::1":     true,
		"192.0.2.1":   false,
		"2001:db8::1": false,
	} {
		w := &sentFrom{ip: ip}
		h.ServeDNS(w, new(wire.Msg).SetQuestion("_web._tcp.service.consul.", wire.TypeSRV).SetEdns0(8192, false))
		got := w.resp
		if got.Truncated == all || (all && len(got.Answer)+len(got.Extra) != 201) || (!all && got.Len() > 1232) {
			t.Errorf("%s: %d bytes with %d records, truncated %v", ip, got.Len(), len(got.Answer), got.Truncated)
		}
	}
}

// The policy dns replaces the policy anonymous.
func TestThePolicyOfDNS(t *testing.T) {
	r := startWith(t, dns.Config{}, service.Config{ACL: true})
	r.view()
	for id, rules := range map[string]string{"anonymous": `{"checks":"read"}`, "dns": `{"services":{"web":"read"}}`} {
		r.node.Apply0(&command.Acl{Step: command.Acl_SET_POLICY, Id: id, Rules: rules}, command.Type_TYPE_ACL)
	}
	r.want("blue.web.service.consul. A", "NOERROR", "blue.web.service.consul. 0 IN A 10.0.0.1")
	r.want("alpha.node.consul. A", "NXDOMAIN")
}

// Without the policy dns, answers have what the policy anonymous allows.
func TestTokens(t *testing.T) {
	r := startWith(t, dns.Config{}, service.Config{ACL: true})
	r.view()
	r.want("web.service.consul. A", "NXDOMAIN")
	r.want("alpha.node.consul. A", "NXDOMAIN")
	allow := func(rules string) {
		set := &command.Acl{Step: command.Acl_SET_POLICY, Id: "anonymous", Rules: rules}
		if res := r.node.Apply0(set, command.Type_TYPE_ACL); res.Code != command.Result_OK {
			t.Fatal(res)
		}
	}
	allow(`{"services":{"Web":"read"}}`)
	r.want("blue.web.service.consul. SRV", "NOERROR",
		"blue.web.service.consul. 0 IN SRV 1 1 80 0a000001.addr.dc1.consul.",
		"+ 0a000001.addr.dc1.consul. 0 IN A 10.0.0.1")
	r.want("odd.service.consul. A", "NXDOMAIN")
	r.want("alpha.node.consul. A", "NXDOMAIN")
	allow(`{"services":{"Web":"read"},"checks":"read"}`)
	r.want("blue.web.service.consul. SRV", "NOERROR", "blue.web.service.consul. 0 IN SRV 1 1 80 Alpha.node.dc1.consul.",
		"+ Alpha.node.dc1.consul. 0 IN A 10.0.0.1")
	r.want("alpha.node.consul. A", "NOERROR", "alpha.node.consul. 0 IN A 10.0.0.1")
	allow(`{"services":{"Web":"read"},"checks":"read","nodes":{"alpha":"deny"}}`)
	r.want("blue.web.service.consul. A", "NXDOMAIN")
	r.want("alpha.node.consul. A", "NXDOMAIN")
	allow(`{"services":{"Web":"read"},"nodes":{"alpha":"read"}}`)
	r.want("blue.web.service.consul. A", "NOERROR", "blue.web.service.consul. 0 IN A 10.0.0.1")
	r.want("alpha.node.consul. A", "NOERROR", "alpha.node.consul. 0 IN A 10.0.0.1")

	allow(`{}`)
	if got := r.send("udp", "web.service.consul.", "A", 0); got.Rcode != wire.RcodeNameError {
		t.Errorf("the first response after the permission was removed: %v", got)
	}
}

// recursor is a server that knows one name.
func recursor(t *testing.T) string {
	t.Helper()
	started := make(chan struct{})
	s := &wire.Server{
		Addr:              "127.0.0.1:0",
		Net:               "udp",
		NotifyStartedFunc: func() { close(started) },
		Handler: wire.HandlerFunc(func(w wire.ResponseWriter, req *wire.Msg) {
			m := new(wire.Msg).SetReply(req)
			if strings.EqualFold(req.Question[0].Name, "db.example.com.") {
				rr, _ := wire.NewRR(req.Question[0].Name + " 9 IN A 192.0.2.1")
				m.Answer = []wire.RR{rr}
			} else {
				m.Rcode = wire.RcodeNameError
			}
			_ = w.WriteMsg(m)
		}),
	}
	go func() { _ = s.ListenAndServe() }()
	<-started
	t.Cleanup(func() { _ = s.Shutdown() })
	return s.PacketConn.LocalAddr().String()
}

func TestRecursors(t *testing.T) {
	r := start(t, dns.Config{Recursors: []string{testkit.Addr(t), recursor(t)}}) // the first one is down
	r.view()
	r.want("db.service.consul. A", "NOERROR", "db.service.consul. 0 IN CNAME db.example.com.",
		"db.example.com. 9 IN A 192.0.2.1")
	got := r.send("udp", "DB.example.com.", "A", 0)
	if len(got.Answer) != 1 || !got.RecursionAvailable || got.Authoritative || got.IsEdns0() != nil {
		t.Errorf("%v", got)
	}
	if got := r.send("udp", "other.example.com.", "A", 1232); got.Rcode != wire.RcodeNameError {
		t.Errorf("%v", got)
	}
	if got := r.send("udp", "db.example.com.", "ANY", 1232); !got.Truncated || len(got.Answer) > 0 {
		t.Errorf("ANY over UDP: %v", got)
	}
	if got := r.send("tcp", "db.example.com.", "A", 0); got.Rcode != wire.RcodeServerFailure {
		t.Errorf("a recursor without TCP: %v", got)
	}
	m := new(wire.Msg).SetQuestion("db.example.com.", wire.TypeA)
	m.RecursionDesired = false
	got, _, err := (&wire.Client{Timeout: testkit.Timeout}).Exchange(m, r.addr)
	if err != nil || got.Rcode != wire.RcodeRefused {
		t.Errorf("without the wish for recursion: %v, %v", got, err)
	}
}

// A recursor that does not answer does not delay answers for the domain.
func TestSilentRecursor(t *testing.T) {
	t.Parallel()
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	r := start(t, dns.Config{Recursors: []string{silent.LocalAddr().String()}})
	r.view()
	conn, err := wire.Dial("udp", r.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for range 300 {
		if err := conn.WriteMsg(new(wire.Msg).SetQuestion("example.com.", wire.TypeA)); err != nil {
			t.Fatal(err)
		}
	}
	// At the limit, the next ones are refused at once.
	if got, err := conn.ReadMsg(); err != nil || got.Rcode != wire.RcodeServerFailure {
		t.Errorf("%v, %v", got, err)
	}
	r.want("alpha.node.consul. A", "NOERROR", "alpha.node.consul. 0 IN A 10.0.0.1")
}

// A connection that sends half a query is closed.
func TestSlowConnection(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	r := start(t, dns.Config{})
	conn, err := net.Dial("tcp", r.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
	if _, err := conn.Write([]byte{0, 50, 1, 2}); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(make([]byte, 1)); n != 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%d bytes, %v", n, err)
	}
}

// Busy connections of one address must not keep out those of another one.
func TestOneAddressYieldsConnectionsToAnother(t *testing.T) {
	t.Parallel()
	r := start(t, dns.Config{})
	// On a busy machine a connection may time out. The test then starts again.
	testkit.Eventually(t, "a response to the other address", func() error {
		var held []*wire.Conn
		defer func() {
			for _, conn := range held {
				_ = conn.Close()
			}
		}()
		ask := func(from net.IP) error {
			client := &wire.Client{Net: "tcp", Dialer: &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}}
			conn, err := client.Dial(r.addr)
			if errors.Is(err, syscall.EADDRNOTAVAIL) {
				t.Skipf("this system has no address %s", from)
			}
			if err != nil {
				return err
			}
			held = append(held, conn)
			return query(conn)
		}
		for range 128 {
			if err := ask(net.IPv4(127, 0, 0, 66)); err != nil {
				return err
			}
		}
		if err := ask(net.IPv4(127, 0, 0, 1)); err != nil {
			return err
		}
		if query(held[0]) == nil {
			return errors.New("the oldest connection is still open")
		}
		for _, conn := range held[1:] {
			if err := query(conn); err != nil {
				return fmt.Errorf("more than one connection has ended: %w", err)
			}
		}
		return nil
	})
}

func query(conn *wire.Conn) error {
	client := &wire.Client{Timeout: testkit.Timeout}
	_, _, err := client.ExchangeWithConn(new(wire.Msg).SetQuestion("web.service.consul.", wire.TypeA), conn)
	return err
}

func TestMetrics(t *testing.T) {
	r := start(t, dns.Config{})
	r.send("udp", "x.service.consul.", "A", 0)
	testkit.Eventually(t, "the metrics", func() error { // counted after the response is sent
		families, err := r.reg.Gather()
		text := fmt.Sprint(families)
		if !strings.Contains(text, "konsul_dns_query_duration_seconds") || !strings.Contains(text, "nxdomain") {
			return errors.Join(err, errors.New(text))
		}
		return err
	})
}

func TestAnUnreadableNodeDoesNotUseItsCachedCatalog(t *testing.T) {
	r := start(t, dns.Config{})
	for _, want := range []int{wire.RcodeNameError, wire.RcodeServerFailure} {
		if got := r.send("udp", "web.service.consul.", "A", 0); got.Rcode != want {
			t.Errorf("want %s, got %v", wire.RcodeToString[want], got)
		}
		r.node.SetUnreadable(raftstore.ErrRemoved)
	}
}

func TestTaggedAddresses(t *testing.T) {
	r := start(t, dns.Config{})
	r.addNode(&record.Node{
		Id:        "n",
		Name:      "n",
		Address:   "10.0.0.1",
		Addresses: record.PairsOf(map[string]string{"lan_ipv6": "fd00::1", "wan": "192.0.2.1"}),
	})
	r.addService(&record.Service{Name: "inherits", Id: "1", Node: "n"})
	r.addService(&record.Service{Name: "own", Id: "2", Node: "n", Address: "10.0.0.2"})
	r.addService(&record.Service{Name: "both", Id: "3", Node: "n", Address: "10.0.0.3",
		Extra: []byte(`{"TaggedAddresses":{"lan_ipv4":{"Address":"10.0.0.4"},"lan_ipv6":{"Address":"fd00::4"}}}`)})
	for i := range 20 { // they must not hide the one with an IPv6 address
		r.addService(&record.Service{Name: "both", Id: fmt.Sprint("plain", i), Node: "n", Address: "10.0.0.4"})
	}
	r.want("n.node.consul. A", "NOERROR", "n.node.consul. 0 IN A 10.0.0.1")
	r.want("n.node.consul. AAAA", "NOERROR", "n.node.consul. 0 IN AAAA fd00::1")
	r.want("inherits.service.consul. AAAA", "NOERROR", "inherits.service.consul. 0 IN AAAA fd00::1")
	r.want("own.service.consul. AAAA", "NOERROR")
	r.want("both.service.consul. A", "NOERROR", "both.service.consul. 0 IN A 10.0.0.4")
	got := texts(r.send("udp", "both.service.consul.", "AAAA", 0).Answer)
	if !slices.Equal(got, []string{"both.service.consul. 0 IN AAAA fd00::4"}) {
		t.Errorf("AAAA records: %q", got)
	}
}

func TestNamesOfOtherCatalogsDoNotExist(t *testing.T) {
	r := start(t, dns.Config{})
	r.view()
	const names = `web.service.dc2 web.service.dc2.dc web.service.dc1.peer web.service.a.ns web.service.a.ap.dc1.dc
		web.service.a.sg web.service.a.dc1 _web._tcp.a.peer alpha.node.a.peer
		web.connect web.ingress web.virtual web.query`
	for name := range strings.FieldsSeq(names) {
		r.want(name+".consul. A", "NXDOMAIN")
	}
}
