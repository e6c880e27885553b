// Command consul starts a Konsul node for tests that start a program of this name.
//
// The test helpers of Consul's client (github.com/hashicorp/consul/sdk/testutil) run `consul
// version` and `consul agent -config-file FILE`. This program translates the configuration to
// options of konsul, and passes all requests on to the node. It answers only one itself: GET
// /v1/agent/connect/ca/roots. Nearly every test waits for that, and Konsul has no service mesh.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// version is what GET /v1/agent/self reports, too.
const version = "1.21.0"

// config is what the test helpers set of Consul's configuration and Konsul has.
type config struct {
	NodeName   string            `json:"node_name"`
	NodeID     string            `json:"node_id"`
	NodeMeta   map[string]string `json:"node_meta"`
	Datacenter string            `json:"datacenter"`
	DataDir    string            `json:"data_dir"`
	Bootstrap  bool              `json:"bootstrap"`
	RetryJoin  []string          `json:"retry_join"`
	LogLevel   string            `json:"log_level"`
	Ports      struct {
		DNS     int `json:"dns"`
		HTTP    int `json:"http"`
		HTTPS   int `json:"https"`
		SerfLAN int `json:"serf_lan"`
		Server  int `json:"server"`
	} `json:"ports"`
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "consul:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) > 0 && args[0] == "version":
		_, err := fmt.Printf("{\"Version\":%q}\n", version)
		return err
	case len(args) == 3 && args[0] == "agent" && args[1] == "-config-file":
		text, err := os.ReadFile(args[2])
		if err != nil {
			return err
		}
		c := new(config)
		if err := json.Unmarshal(text, c); err != nil {
			return fmt.Errorf("%s: %w", args[2], err)
		}
		return c.agent()
	}
	return fmt.Errorf("the arguments are %q: only `version` and `agent -config-file FILE` work", args)
}

func local(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// api is where the node listens: on the port for HTTPS, because serve has the one for HTTP.
func (c *config) api() string { return local(c.Ports.HTTPS) }

// options returns the arguments of konsul.
func (c *config) options() []string {
	o := []string{
		"agent", "--host", "127.0.0.1", "--port", strconv.Itoa(c.Ports.HTTPS), "--raft-bind-addr",
		local(c.Ports.Server),
		"--dns-addr", local(c.Ports.DNS),
		"--data-dir", c.DataDir, "--persistence-backup-dir", filepath.Join(filepath.Dir(c.DataDir), "backups"),
		"--node-id", c.NodeID, "--node-name", c.NodeName, "--datacenter", cmp.Or(c.Datacenter, "dc1"), "--log-level",
		cmp.Or(c.LogLevel, "info"),
	}
	if len(c.RetryJoin) > 0 {
		o = append(o, "--join", strings.Join(c.RetryJoin, ","))
	}
	if !c.Bootstrap {
		o = append(o, "--bootstrap-expect", "0")
	}
	if len(c.NodeMeta) > 0 {
		var pairs []string
		for _, key := range slices.Sorted(maps.Keys(c.NodeMeta)) {
			pairs = append(pairs, key+"="+c.NodeMeta[key])
		}
		o = append(o, "--node-meta", strings.Join(pairs, ","))
	}
	return o
}

// agent runs a node until it ends, or this process gets a signal or loses its parent.
func (c *config) agent() error {
	parent := os.Getppid()
	node := exec.Command(os.Getenv("KONSUL_TEST_BINARY"), c.options()...)
	node.Stdout, node.Stderr = os.Stdout, os.Stderr
	node.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KONSUL_") })
	signals := make(chan os.Signal, 4) // before the node starts, which a signal would otherwise leave behind
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGABRT)
	served := make(chan error, 2)
	c.serve(served)
	if err := node.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	look := time.NewTicker(200 * time.Millisecond)
	defer look.Stop()
	for {
		select {
		case err := <-ended:
			return err
		case err := <-served:
			return errors.Join(err, node.Process.Kill())
		case s := <-signals:
			if s == syscall.SIGABRT { // the test has waited for long enough
				s = syscall.SIGKILL
			}
			_ = node.Process.Signal(s) // it may have ended already
		case <-look.C:
			if os.Getppid() != parent { // a test that panics stops no servers
				return node.Process.Kill()
			}
		}
	}
}

// serve passes requests on to the node. Consul's port for gossip serves them too, because that is
// the address that other nodes join.
func (c *config) serve(failed chan<- error) {
	for _, port := range []int{c.Ports.HTTP, c.Ports.SerfLAN} {
		go func() { failed <- http.ListenAndServe(local(port), c.handler()) }()
	}
}

// dial connects to the node as soon as it listens. A test gives up if nothing answers two seconds
// after the start, which a busy machine may need for it.
func dial(ctx context.Context, network, addr string) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil || ctx.Err() != nil {
			return conn, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

const roots = `{"ActiveRootID":"none","TrustDomain":"none.consul","Roots":[{"ID":"none","Name":"placeholder",` +
	`"Active":true}]}`

func (c *config) handler() http.Handler {
	proxy := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: c.api()}) },
		FlushInterval: -1,
		Transport:     &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 64, DisableCompression: true},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if !errors.Is(err, context.Canceled) {
				http.Error(w, err.Error(), http.StatusBadGateway)
			}
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/agent/connect/ca/roots" {
			proxy.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(roots)) // the client may be gone
	})
}
