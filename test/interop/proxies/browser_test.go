package proxies

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// browser is one process of Chromium.
type browser struct{ ctx context.Context }

func startBrowser(t *testing.T) *browser {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.NoSandbox, chromedp.DisableGPU, chromedp.StartTimeout(testkit.Timeout),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1, MAP * ~NOTFOUND"))
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(closeTab)
	require.NoError(t, chromedp.Do(ctx), "starting chromium")
	return &browser{ctx}
}

// tab shows the pages of one proxy.
type tab struct {
	ctx context.Context
	url string
}

// newTab opens a page. Each proxy has its own host name, and so its own cookies. A browser also
// trusts a name less than a loopback address.
func (b *browser) newTab(t *testing.T, p *proxy, page string) *tab {
	t.Helper()
	ctx, closeTab := chromedp.NewContext(b.ctx)
	t.Cleanup(closeTab)
	require.NoError(t, chromedp.Do(ctx))
	tab := &tab{ctx: ctx, url: strings.Replace(p.url, "127.0.0.1", p.name+".example", 1)}
	tab.open(t, page)
	return tab
}

func (b *tab) open(t *testing.T, page string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testkit.Timeout)
	defer cancel()
	require.NoError(t, chromedp.Do(ctx, chromedp.Navigate(b.url+page)))
}

// try runs the body of a function in the page, and returns its result as text.
func (b *tab) try(body string) (string, error) {
	ctx, cancel := context.WithTimeout(b.ctx, testkit.Timeout)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[string](`(async () => {
		if (document.readyState != 'complete') throw 'loading';
		const $ = s => document.querySelector(s);
		`+body+`})().then(String)`, chromedp.EvalAwaitPromise))
}

// run repeats try until it throws nothing.
func (b *tab) run(t *testing.T, format string, args ...any) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("%s: %.100s", b.url, format), func() error {
		_, err := b.try(fmt.Sprintf(format, args...))
		return err
	})
}

// submit presses a button, and waits for a text. It sends the form again if the page asks for that.
func (b *tab) submit(t *testing.T, button, text string) {
	t.Helper()
	b.run(t, `[...document.querySelectorAll('a, button')].findLast(
		e => e.innerText.trim() == %q && e.checkVisibility()).click()`, button)
	b.run(t, `const text = $('main').innerText;
		if (text.includes(%q)) return;
		const form = text.includes('send it again') && $('.result').closest('form');
		if (form && !form.ariaBusy) form.requestSubmit();
		throw Error(text)`, text)
}

// signIn signs in to the console once, and checks that every node accepts that.
func (b *browser) signIn(t *testing.T, p *proxy, c *cluster) *tab {
	t.Helper()
	tab := b.newTab(t, p, "/ui/sign-in")
	tab.run(t, `$('[name=secret]').value = %q`, c.secret)
	tab.submit(t, "Sign in", "You are signed in")
	tab.checkSignedIn(t, c)
	return tab
}

// checkSignedIn loads a page that needs a token, until every node has served it.
func (b *tab) checkSignedIn(t *testing.T, c *cluster) {
	t.Helper()
	nodes := map[string]bool{}
	testkit.Eventually(t, "a page from every node through "+b.url, func() error {
		node, err := b.try(fmt.Sprintf(`const response = await fetch(%q, {cache: 'no-store'});
			if ((await response.text()).includes('Secret of a token')) return 'signed out';
			if (!response.ok) throw response.status;
			return response.headers.get('X-Konsul-Node')`, b.url+"/ui/access"))
		if err != nil {
			return err
		}
		require.NotEqual(t, "signed out", node, b.url)
		nodes[node] = true
		if len(nodes) < len(c.Nodes) {
			return fmt.Errorf("only these have responded: %v", nodes)
		}
		return nil
	})
}

// saveKey creates a key in the console, with the first sign-in.
func (b *tab) saveKey(t *testing.T, c *cluster, key string) {
	t.Helper()
	b.checkSignedIn(t, c)
	b.open(t, "/ui/keys")
	b.submit(t, "New key", "Flags")
	b.run(t, `$('[name=name]').value = %q; $('textarea').value = 'saved'`, key)
	b.submit(t, "Review the change", "Your change")
	b.submit(t, "Save", "The key is saved")
	entry, err := c.direct.Get(t.Context(), key)
	require.NoError(t, err)
	require.Equal(t, "saved", string(entry.Value))
}

// eventSourceCopy is that of docs/examples/config.js, in a page with the origin of the proxy.
func (b *browser) eventSourceCopy(t *testing.T, p *proxy) *replica {
	t.Helper()
	sample, err := os.ReadFile("../../../docs/examples/config.js")
	require.NoError(t, err)
	tab := b.newTab(t, p, "/health/live")
	tab.run(t, `%s
		window.shown = [];
		follow(%q, keys => shown.push(Object.fromEntries(keys)))`, sample, tab.url+"/watch?state=true&prefix="+prefix)
	return &replica{name: "EventSource", shown: func() (states []state, err error) {
		text, err := tab.try(`return JSON.stringify(shown.splice(0))`)
		if err != nil {
			return nil, err
		}
		err = json.Unmarshal([]byte(text), &states)
		return states, err
	}}
}
