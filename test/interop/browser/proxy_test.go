package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

// proxyName is no loopback address to the browser, which therefore sends no Sec-Fetch-Site.
const proxyName = "proxy.test"

// useProxy makes the browser use a proxy that treats requests as nginx does by default: it strips
// the path /konsul, replaces Host, adds no header, and takes the nodes in turn. While the result is
// not 0, the proxy responds to forms with that status.
func (c *console) useProxy() *atomic.Int32 {
	var turn, failure atomic.Int32
	nodes := c.cluster.Nodes
	forward := http.StripPrefix("/konsul", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: nodes[int(turn.Add(1))%len(nodes)].HTTP})
		r.Out.Host = "localhost"
	}})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := failure.Load(); status != 0 && r.Method == http.MethodPost {
			w.WriteHeader(int(status))
			fmt.Fprint(w, "<html><body><h1>The page of the proxy</h1>")
			return
		}
		forward.ServeHTTP(w, r)
	}))
	c.Cleanup(proxy.Close)
	c.proxy = strings.Replace(proxy.URL, "127.0.0.1", proxyName, 1) + "/konsul"
	return &failure
}

func TestConsoleBelowThePathOfAProxy(t *testing.T) {
	harness.Parallel(t)
	secret := strings.TrimSpace(harness.NewSecret())
	c := start(t, secret)
	failure := c.useProxy()
	c.ok(run(c, chromedp.Navigate(c.proxy+"/")))
	c.js(`$('li a').click(); window.left = true`)
	c.see("Secret of a token")
	c.signIn(secret)
	require.Equal(c, "/konsul/ui/,", c.js(`return [location.pathname, document.cookie]`))
	c.open("", "host-node3")
	require.Equal(c, "0", c.js(`return all('#members a').length`))
	c.open("no/such/page", "cannot be shown")
	require.Equal(c, "true", c.js(`return $('header img').naturalWidth > 0`))

	c.put("app/port", "1")
	c.edit("app/port")
	c.fill("textarea", "2")
	c.submit("Review the change", "Your change updates")
	for status, outcome := range map[int32]string{
		413: "Nothing was saved",
		502: "may or may not",
		504: "may or may not",
	} {
		failure.Store(status)
		c.press("Save")
		text := c.js(`const text = $('.result').innerText; if (!text.includes(a)) throw text; return text`,
			fmt.Sprint("responded with ", status))
		require.Contains(c, text, outcome)
		require.Equal(c, "2", c.js(`return $('textarea').value`))
	}
	failure.Store(0)
	c.submit("Save", "The key is saved")
	c.has("app/port", "2")

	for _, n := range c.cluster.Nodes {
		n.Kill9()
	}
	for _, n := range c.cluster.Nodes {
		n.Start()
	}
	for range c.cluster.Nodes {
		c.open("keys/key?key=app/port", "Changed at")
	}
	c.submit("Sign out", "signed out")
	c.open("keys", "Secret of a token")
}
