// Package browser tests the console in Chromium, on real nodes: `.ci/run browser`.
package browser

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// console is a browser on one node of a cluster, and a client that sets up and checks the data.
type console struct {
	testing.TB
	tab     context.Context
	cluster *harness.Cluster
	node    *harness.Node
	api     *client.Client
	proxy   string // the URL that replaces that of node; "" = none
}

// start starts three nodes and a browser. With a secret, tokens are on. settings has the names and
// values of more environment variables in turn.
func start(t testing.TB, secret string, settings ...string) *console {
	t.Helper()
	return startNodes(t, 3, secret, settings...)
}

// startNodes is start for a number of nodes.
func startNodes(t testing.TB, nodes int, secret string, settings ...string) *console {
	t.Helper()
	env := map[string]string{}
	for pair := range slices.Chunk(settings, 2) {
		env[pair[0]] = pair[1]
	}
	if secret != "" {
		file := filepath.Join(t.TempDir(), "token")
		require.NoError(t, os.WriteFile(file, []byte(secret), 0o600))
		env["KONSUL_ACL_ENABLED"], env["KONSUL_ACL_BOOTSTRAP_TOKEN_FILE"] = "true", file
		env["KONSUL_TLS_CLUSTER_KEY_FILE"] = harness.ClusterSecret(t)
	}
	cluster := harness.New(t, harness.Options{Nodes: nodes, Env: env})
	for _, n := range cluster.Nodes {
		n.SetEnv("KONSUL_RAFT_NODE_ID", n.Name)
		n.SetEnv("KONSUL_NODE_NAME", "host-"+n.Name)
		n.Start()
	}
	c := &console{TB: t, tab: newTab(t), cluster: cluster, node: cluster.Nodes[0]}
	cluster.WaitReady(testkit.Timeout)
	var err error
	c.api, err = client.New(client.Config{
		Addresses:       strings.Split(cluster.Addresses(), ","),
		Token:           secret,
		AutoIdempotency: true,
		RetryTimeout:    testkit.Timeout,
	})
	require.NoError(t, err)
	t.Cleanup(c.api.CloseIdleConnections)
	testkit.Eventually(c, "the first read", func() error { _, err := c.api.Services(t.Context()); return err })
	return c
}

func newTab(t testing.TB) context.Context {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.StartTimeout(testkit.Timeout),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP "+proxyName+" 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*"))
	browser, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	tab, closeTab := chromedp.NewContext(browser)
	t.Cleanup(closeTab)
	require.NoError(t, chromedp.Do(tab, chromedp.EmulateViewport(1200, 760)), "starting chromium")
	return tab
}

// step runs a subtest. Steps share the browser, so none runs after a failure.
func (c *console) step(name string, fn func(*console)) {
	passed := c.TB.(*testing.T).Run(name, func(t *testing.T) {
		sub := *c
		sub.TB = t
		fn(&sub)
	})
	if !passed {
		c.FailNow()
	}
}

func run[T any](c *console, a chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(c.tab, testkit.Timeout/2)
	defer cancel()
	return chromedp.Run(ctx, a)
}

// try runs the body of a function in the loaded page; its arguments are a and b.
func (c *console) try(body string, args ...string) (string, error) {
	list, _ := json.Marshal(append(args, ""))
	return run(c, chromedp.Evaluate[string](fmt.Sprintf(`(async (a, b) => {
		if (document.readyState != 'complete' || window.left) throw 'loading';
		const $ = s => document.querySelector(s), all = s => [...document.querySelectorAll(s)];
		%s})(...%s).then(String)`, body, list), chromedp.EvalAwaitPromise))
}

// js repeats try until it throws nothing.
func (c *console) js(body string, args ...string) (result string) {
	c.Helper()
	testkit.Eventually(c, fmt.Sprintf("%s %.100q", body, args), func() (err error) {
		result, err = c.try(body, args...)
		return err
	})
	return result
}

// see waits for a text. It does what the page asks for after an election: reload, or send the form
// again.
func (c *console) see(text string) {
	c.Helper()
	c.js(`const text = $('main').innerText;
		if (text.includes(a)) return;
		if (!$('[aria-busy], .result') && /Reload it, or use|this node's own data/.test(text)) {
			window.left = true;
			location.reload();
		}
		if (text.includes('send it again')) {
			const form = $('.result').closest('form');
			if (!form.ariaBusy) form.requestSubmit();
		}
		throw Error(text.slice(0, 1500))`, text)
}

// open loads a page until it has a text and is not stale.
func (c *console) open(page, text string) {
	c.Helper()
	testkit.Eventually(c, fmt.Sprintf("%.100s with %.100q", page, text), func() error {
		if _, err := run(c, chromedp.Navigate(cmp.Or(c.proxy, "http://"+c.node.HTTP)+"/ui/"+page)); err != nil {
			return err
		}
		_, err := c.try(`const text = $('main').innerText;
			const isStale = /Reload it, or use|this node's own data/.test(text);
			if (!text.includes(a) || isStale) throw Error(text.slice(0, 1500))`, text)
		return err
	})
}

// refreshUntil is js on a live page. It refreshes the page, without waiting for its timer.
func (c *console) refreshUntil(body string, args ...string) {
	c.Helper()
	c.js(`if (Date.now() - (window.refreshedAt ?? 0) > 500) {
			window.refreshedAt = Date.now();
			document.dispatchEvent(new Event('visibilitychange'));
		}
		`+body, args...)
}

// press activates the visible control with a text, by the keyboard.
func (c *console) press(text string) {
	c.Helper()
	c.js(`const e = all('a, button, summary').findLast(e => e.innerText.trim() == a && e.checkVisibility());
		e.focus();
		if (document.activeElement != e) throw 'no focus';
		window.left = Boolean(e.href || e.form?.method == 'get')`, text)
	c.keys("\r")
}

// follow clicks the first link that matches a selector, and waits for a text.
func (c *console) follow(selector, text string) {
	c.Helper()
	c.js(`$(a).click(); window.left = true`, selector)
	c.see(text)
}

func (c *console) keys(keys string) {
	c.Helper()
	c.ok(run(c, chromedp.KeyEvent(keys)))
}

func (c *console) fill(selector, value string) {
	c.Helper()
	c.js(`$(a).value = b; $(a).dispatchEvent(new Event('input', {bubbles: true}))`, selector, value)
}

// submit presses a button and waits for a text.
func (c *console) submit(button, text string) {
	c.Helper()
	c.js(`$('#flash').textContent = ''`)
	c.press(button)
	c.see(text)
}

func (c *console) ok(_ any, err error) {
	c.Helper()
	require.NoError(c, err)
}

func (c *console) put(key, value string, options ...client.WriteOption) uint64 {
	c.Helper()
	r, err := c.api.Put(c.Context(), key, []byte(value), options...)
	require.NoError(c, err)
	return r.ModifyIndex
}

func (c *console) has(key, value string) client.Entry {
	c.Helper()
	e, err := c.api.Get(c.Context(), key)
	require.NoError(c, err)
	require.True(c, value == string(e.Value), "%.50q is %.100q, want %.100q", key, e.Value, value)
	return e
}

func (c *console) lacks(key string) {
	c.Helper()
	_, err := c.api.Get(c.Context(), key)
	require.ErrorIs(c, err, client.ErrNotFound)
}
