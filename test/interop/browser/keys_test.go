package browser

import (
	"fmt"
	"math"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

// edit opens a key, and then its editor.
func (c *console) edit(key string) {
	c.Helper()
	c.open("keys/key?key="+url.QueryEscape(key), "Changed at")
	c.submit("Edit", "Review the change")
}

// save reviews and saves the text of the editor, and waits for a text.
func (c *console) save(text string) {
	c.Helper()
	c.submit("Review the change", "Your change")
	c.submit("Save", text)
}

// brokenFile insists on a mistake at the end of a long file, and finds that change in the list.
func brokenFile(c *console) {
	const key = "files/hosts.yaml"
	good := "\nhosts:\n" + strings.Repeat("  - name: db\n    port: 5432\n", 90)
	bad := good + "   zone: b\n\n"
	c.put("files/more/a", "")
	c.put("files/port", "80")
	c.put(key, good)
	c.edit(key)
	c.look("editor")
	for _, height := range []int64{1400, 760} {
		c.ok(run(c, chromedp.EmulateViewport(1200, height)))
		c.js(`if ($('html').scrollHeight != a || $('textarea').offsetHeight < a - 380) throw 'the editor does not `+
			`fit the window'`, fmt.Sprint(height))
	}
	c.fill("textarea", bad)
	c.js(`$('textarea').scrollTop = 0`)
	c.submit("Review the change", key+" does not parse as YAML: line 183")
	c.look("review")
	c.press("Save")
	c.has(key, good)
	c.press("Back to the editor")
	c.js(`if ($('textarea').selectionStart != a || !$('textarea').scrollTop) throw 'the mistake is not in view'`,
		fmt.Sprint(len(bad)-2))

	c.submit("Review the change", "zone: b")
	c.js(`$('[name=no_verify]').click(); $('[name=message]').focus()`)
	c.keys("Move to zone b\r")
	c.see("The key is saved")
	c.has(key, bad)
	require.Equal(c, bad, c.js(`return $('#value').textContent`))
	c.look("key")
	c.open("keys?prefix=files/", "Move to zone b")
	c.look("last-changes")
	c.follow(".tree small a", "zone: b")
}

func editing(c *console) {
	config := func(pool int) string { return fmt.Sprintf("{\n  \"host\": \"db.internal\",\n  \"pool\": %d\n}", pool) }
	c.put("shop/flags/checkout", "on")
	c.open("keys?prefix=shop/", "flags/")
	c.submit("New key", "Flags")
	c.fill("[name=name]", "shop/database")
	c.fill("select", "json")
	c.fill("textarea", "{\n,")
	c.submit("Review the change", "does not parse as JSON: line 2")
	c.press("Back to the editor")
	c.fill("textarea", config(10))
	c.save("The key is saved")
	first := c.has("shop/database", config(10)).ModifyIndex

	c.edit("shop/database")
	c.fill("textarea", config(50))
	c.submit("Review the change", "Your change updates")
	c.put("shop/database", config(20))
	c.submit("Save", "This key was written by")
	c.has("shop/database", config(20))
	c.look("conflict")
	c.press("Back to the editor")
	c.submit("Review the change", "This key was written by")
	c.js(`$('[name=replace]').click()`)
	c.submit("Save", "The key is saved")
	c.has("shop/database", config(50))

	c.open("keys/history?key=shop/database", "Bring back")
	require.Equal(c, `  "pool": 20,  "pool": 50`, c.js(`return [$('del').textContent, $('ins').textContent]`))
	c.look("history")
	c.submit("Bring back", "is back")
	c.has("shop/database", config(10))
	deleting(c, first)
}

func deleting(c *console, before uint64) {
	c.open("keys/key?key=shop/database", "Flags")
	c.press("Delete this key")
	c.submit("Delete the key", "The key is deleted")
	c.lacks("shop/database")
	c.open("keys?prefix=shop/", "flags/")
	c.submit("Delete this folder…", "shop/flags/checkout")
	c.look("delete-folder")
	c.fill("[name=confirm]", "sho")
	c.submit("Delete the folder", "type its name")
	c.has("shop/flags/checkout", "on")
	c.fill("[name=confirm]", "shop/")
	c.submit("Delete the folder", "The folder is deleted")
	c.lacks("shop/flags/checkout")
	c.open("keys?prefix=shop/", "Search this folder")
	c.fill("[name=q]", "BASE")
	c.fill("[name=at]", fmt.Sprint(before))
	c.submit("Search", "database")
	c.look("past")
	c.submit("database", "Flags")
	require.Contains(c, c.js(`return $('#value').textContent`), `"pool": 10`)
}

const markup = "<img src=x onerror=window.hacked=1>"

// hostile follows the link to each key, and saves it unchanged.
func hostile(c *console) {
	long := strings.Repeat("é", 2046)
	for _, k := range []struct{ name, shown, value string }{
		{markup, markup, "</textarea>" + markup},
		{"a\x00b", `"a\x00b"`, "a\x00b"},
		{"🙂 %2F+&#?", "🙂 %2F+&#?", "\n\n\ufeff🙂&amp;\u2028\n"},
		{"\u202eabc\u200f", `"\u202eabc\u200f"`, "\r\na\r\nb"},
		{"..", "..", "a\r\nb\nc\r"},
		{"\xff\n", `"\xff\n"`, strings.Repeat("\xff\x00", 256<<10)},
		{long, long, strings.Repeat(strings.Repeat("<", 63)+"\n", 8<<10)},
	} {
		key := "odd/" + k.name
		index := c.put(key, k.value, client.Flags(math.MaxUint64), client.TTL(time.Hour))
		c.open("keys?prefix=odd/", k.shown)
		c.submit(k.shown, "Flags")
		c.ranNothing()
		c.submit("Edit", "Review the change")
		c.ranNothing()
		c.save("The key is saved")
		e := c.has(key, k.value)
		require.Greater(c, e.ModifyIndex, index)
		require.Equal(c, uint64(math.MaxUint64), e.Flags)
		require.Greater(c, e.ExpiresIn, 30*time.Minute)
		c.open("keys/history?key="+url.QueryEscape(key), "No difference")
		c.ranNothing()
	}
	c.look("long")
	c.open("keys?prefix=odd/", markup)
	c.look("keys")
	c.fill("[name=q]", `">`+markup)
	c.submit("Search", "No key in this folder")
	c.look("no-match")
}

// activity checks that the list is live, except under the pointer, and undoes a change too late.
func activity(c *console) {
	c.put("live/"+markup, markup)
	c.open("activity?prefix=live/", markup)
	var x, y float64
	c.ok(fmt.Sscan(c.js(`const box = $('.actions a').getBoundingClientRect(); return (box.x + 5) + ' ' + (box.y + 5)`),
		&x, &y))
	c.ok(run(c, chromedp.MouseEvent("mouseMoved", x, y)))
	c.put("other", "1")
	c.put("live/one", "1")
	c.refreshUntil(`if (!$('#held').innerText) throw 'not paused'`)
	const rows = `return all('.changes li').length`
	require.Equal(c, "1", c.js(rows))
	c.ok(run(c, chromedp.MouseEvent("mouseMoved", 0, 0)))
	c.see("live/one") // by the timer
	require.Equal(c, "2", c.js(rows))
	c.look("activity")

	c.submit("Undo…", "An undo deletes it")
	c.put("live/"+markup, "later")
	c.submit("Undo this change", "Kept because they have changed since: 1")
	c.look("undo-kept")
	c.has("live/"+markup, "later")

	c.put("pair/user", "old")
	c.put("pair/password", "old")
	c.ok(c.api.DeletePrefix(c.Context(), "pair/"))
	c.open("activity?prefix=pair/", "pair/user")
	c.follow(".changes .actions a", "Undo this change?")
	c.put("pair/password", "later")
	c.submit("Undo this change", "Keys that could be changed back: 1")
	c.look("undo-withheld")
	c.lacks("pair/user")
	c.js(`$('[name=partial]').click()`)
	c.submit("Undo this change", "only partly undone")
	c.has("pair/user", "old")
}

// killedLeader kills the leader during an edit: first while it serves the page, then while another
// node does.
func killedLeader(c *console) {
	c.put("edit", "old")
	c.node = c.cluster.Leader()
	c.edit("edit")
	c.fill("textarea", "first")
	c.submit("Review the change", "Your change")
	c.node.Kill9()
	c.submit("Save", "The node did not respond")
	c.has("edit", "old")
	c.node.Start()
	c.see("The key is saved")
	c.has("edit", "first")

	leader := c.cluster.Leader()
	c.node = c.cluster.Other(leader)
	c.edit("edit")
	c.fill("textarea", "second")
	leader.Kill9()
	c.save("The key is saved")
	c.has("edit", "second")
	c.open("", "host-"+leader.Name+" is unreachable. Restart it")
	c.see("The failure tolerance is 0")
	require.NotContains(c, c.js(`return $('main').innerText`), "cluster leave")
	c.look("no-tolerance")
	c.press("If a restart is impossible")
	c.see("konsul cluster leave " + leader.Name)
	c.open("", "unreachable") // the page does not refresh while it has the focus
	if !testing.Short() {     // a member counts as lost after 10 s
		c.open("", "down since")
	}
	c.cluster.Other(c.node).Kill9()
	c.refreshUntil(`if (!$('main').innerText.includes(a)) throw $('main').innerText`, "There is no leader")
	require.NotContains(c, c.js(`return $('main').innerText`), c.node.Name+" is unreachable")
	c.look("trouble")
	c.submit("Keys", "this node's own data")
	c.see("edit")
	c.js(`const r = await fetch('/ui/backups/download'); if (!r.ok) throw r.status`)

	c.submit("Overview", "Failure tolerance")
	c.node.Kill9()
	c.refreshUntil(`if (!$('#outdated').innerText.includes('could not be refreshed')) throw 'the page seems ` +
		`to be current'`)
	c.js(`if (all('figure strong').some(e => e.checkVisibility())) throw 'a chart has a current value'`)
	c.look("outdated")
}
