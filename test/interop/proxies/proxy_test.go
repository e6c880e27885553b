package proxies

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/interop/internal/guide"
)

// settings are the configuration of a proxy, with the addresses that the guide uses.
type settings struct {
	name, program, text string
	prefix              string // the path below which it serves Konsul
}

// guideBlock returns the code block of the guide for load balancers that contains a text.
func guideBlock(t *testing.T, text string) string {
	t.Helper()
	return guide.Block(t, "load-balancer.md", text)
}

func haproxy(t *testing.T) settings {
	t.Helper()
	return settings{name: "haproxy", program: "haproxy", text: guideBlock(t, "frontend konsul")}
}

func haproxyBelowPath(t *testing.T) settings {
	t.Helper()
	s := haproxy(t).with(t, "bind :8500\n", "bind :8500\n"+guideBlock(t, "replace-path"))
	s.name, s.prefix = "haproxy-path", "/konsul"
	return s
}

func nginx(t *testing.T) settings {
	t.Helper()
	return settings{name: "nginx", program: "nginx", text: guideBlock(t, "upstream konsul")}
}

func nginxBelowPath(t *testing.T) settings {
	t.Helper()
	s := nginx(t).with(t, "location /", "location /konsul/").with(t, "location = /", "location = /konsul/")
	s = s.with(t, "http://konsul;", "http://konsul$without_prefix;")
	s.text += guideBlock(t, "map $request_uri")
	s.name, s.prefix = "nginx-path", "/konsul"
	return s
}

func nginxDefaults(t *testing.T) settings {
	t.Helper()
	text := "upstream konsul { server 10.0.0.1:8500; server 10.0.0.2:8500; server 10.0.0.3:8500; }\n" +
		"server {\nlisten 8500;\n" + guideBlock(t, "location /konsul/") + "}\n"
	return settings{name: "nginx-defaults", program: "nginx", text: text, prefix: "/konsul"}
}

func varnishDefaults() settings { return settings{name: "varnish", program: "varnish"} }

// recommended returns all variants that the guide recommends.
func recommended(t *testing.T) []settings {
	t.Helper()
	return []settings{haproxy(t), haproxyBelowPath(t), nginx(t), nginxBelowPath(t)}
}

// with returns s with a text replaced.
func (s settings) with(t *testing.T, old, replacement string) settings {
	t.Helper()
	require.Contains(t, s.text, old)
	s.text = strings.ReplaceAll(s.text, old, replacement)
	return s
}

// nginxFrame runs nginx as one process that writes only to a directory of the test.
const nginxFrame = `daemon off; master_process off; error_log stderr; pid DIR/pid;
events {}
http {
access_log off;
client_body_temp_path DIR/body; proxy_temp_path DIR/proxy;
fastcgi_temp_path DIR/fastcgi; uwsgi_temp_path DIR/uwsgi; scgi_temp_path DIR/scgi;
%s}
`

// proxy is a running proxy.
type proxy struct {
	settings
	address string // host:port
	url     string // where it serves Konsul, without a final slash
}

// start starts the proxy. If there are fewer than three nodes, it uses them in turn.
func (s settings) start(t *testing.T, nodes ...string) *proxy {
	t.Helper()
	p := &proxy{settings: s, address: testkit.Addr(t)}
	p.url = "http://" + p.address + s.prefix
	pairs := []string{"bind :8500", "bind " + p.address, "listen 8500", "listen " + p.address}
	for i := range 3 {
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:8500", i+1), nodes[i%len(nodes)])
	}
	text := strings.NewReplacer(pairs...).Replace(s.text)
	switch s.program {
	case "haproxy":
		start(t, nil, "/usr/sbin/haproxy", "-db", "-f", writeFile(t, text))
	case "varnish":
		// -b selects the built-in rules and one backend. Varnish compiles the rules with gcc.
		startParent(t, nil, "/usr/sbin/varnishd", "-F", "-j", "none", "-T", "none", "-n", t.TempDir(),
			"-a", p.address, "-b", nodes[0])
	default:
		frame := strings.ReplaceAll(nginxFrame, "DIR", t.TempDir())
		start(t, nil, "/usr/sbin/nginx", "-e", "stderr", "-c", writeFile(t, fmt.Sprintf(frame, text)))
	}
	testkit.Eventually(t, s.name+" to listen", func() error {
		conn, err := net.Dial("tcp", p.address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return p
}

// send sends a request with a token and plain net/http. The target stays as it is.
func (p *proxy) send(ctx context.Context, secret, method, target string, body []byte) (*harness.Response, error) {
	c := harness.NewClient(p.address).As(secret)
	defer c.CloseIdle()
	return c.Do(ctx, method, p.prefix+target, body)
}

// monitor requests the readiness once a second until the test ends, as the guide asks for nginx.
func (p *proxy) monitor(t *testing.T) {
	t.Helper()
	repeat(t, time.Second, func(ctx context.Context) {
		_, _ = p.send(ctx, "", http.MethodGet, "/health/ready", nil)
	})
}

// repeat calls do with pauses, until stop is called or the test ends.
func repeat(t *testing.T, pause time.Duration, do func(context.Context)) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; harness.Hold(ctx, pause) {
			do(ctx)
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}
