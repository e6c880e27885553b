package browser

import (
	"fmt"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// cutElements is a script that returns the elements which are wider than their box or the window.
const cutElements = `return all('html, .table, .card, .notice, .diff, td')
	.filter(e => e.checkVisibility())
	.filter(e => e.scrollWidth > e.clientWidth + 1 || e.getBoundingClientRect().right > innerWidth)
	.map(e => e.outerHTML.slice(0, 200))`

// look checks what every page must have: on a phone, in the narrowest window that has columns, and
// in a wide one.
func (c *console) look(name string) {
	c.Helper()
	for _, width := range []int64{390, 900, 1200} {
		c.ok(run(c, chromedp.EmulateViewport(width, 760)))
		c.js(`if (innerWidth != a) throw 'not resized yet'`, fmt.Sprint(width))
		assert.Empty(c, c.js(cutElements), "%s at %d px", name, width)
	}
	require.Empty(c,
		c.js(`return all('input:not([type=hidden]), select, `+
			`textarea').filter(e => !e.labels.length).map(e => e.outerHTML)`))
	require.Empty(c,
		c.js(`return all('a, button, summary, th').filter(e => !e.textContent.trim()).map(e => e.outerHTML)`))
	require.Equal(c, "1", c.js(`return all('main h1').length`))
	c.ranNothing()
}

func (c *console) ranNothing() {
	c.Helper()
	require.Equal(c, "0,false", c.js(`return [all('main img, [onerror]').length, 'hacked' in window]`))
}

func emptyPages(c *console) {
	for page, text := range map[string]string{
		"keys":     "No keys",
		"services": "No services",
		"sessions": "No sessions",
		"backups":  "No backups",
		"activity": "No changes",
	} {
		c.open(page, text)
		c.look("empty-" + page)
	}
	c.keys("\t\r")
	c.js(`if (document.activeElement != $('main')) throw 'the first link does not skip to the content'`)
}

func overview(c *console) {
	c.open("", "The cluster is healthy")
	require.Equal(c, "host-node1,host-node2,host-node3", c.js(`return all('#members td a').map(a => a.innerText)`))
	require.Equal(c, "3", c.js(`return all('td').filter(td => /iB free/.test(td.innerText)).length`))
	// Only recent requests give a value.
	c.refreshUntil(`await fetch('/kv/traffic', {method: 'DELETE'}); await fetch('/kv/traffic');
		if (!all('figure strong').every(e => e.innerText >= 0)) throw 'a chart has no value'`)
	c.js(`if ($('#no-tolerance')) throw 'three nodes tolerate a failure'`)
	c.look("overview")
	testkit.Eventually(c, "a load within 300 ms", func() error {
		c.open("", "leader")
		var ms, sent float64
		measured := c.js(`const [page] = performance.getEntriesByType('navigation');
			const parts = performance.getEntriesByType('resource');
			if (!page.loadEventEnd || parts.some(p => !p.name.startsWith(origin))) throw 'not loaded, or from outside';
			return page.loadEventEnd + ' ' + parts.reduce((n, p) => n + p.transferSize, page.transferSize)`)
		c.ok(fmt.Sscan(measured, &ms, &sent))
		c.Logf("first page: %.0f ms, %.0f bytes", ms, sent)
		require.True(c, sent > 0 && sent < 150_000)
		if testkit.Measuring() && ms > 300 {
			return fmt.Errorf("%.0f ms", ms)
		}
		return nil
	})
}
