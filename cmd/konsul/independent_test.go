package main

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// setEach gives keys one value in independent writes, and returns their common index.
func (n *smallHistory) setEach(value string, keys ...string) uint64 {
	var ops []string
	for _, key := range keys {
		ops = append(ops, fmt.Sprintf(`{"op":"set","key":%q,"value":%q}`, key, value))
	}
	return n.Post("/bulk", `{"ops":[`+strings.Join(ops, ",")+`]}`, n.header...).Want(200).Index()
}

// wantUndoByKey checks that the commands revert app/price to "good" only if they name it.
func wantUndoByKey(t *testing.T, index uint64) {
	t.Helper()
	exits(t, "kv log --key app/price", 0, "(independent writes)")
	exits(t, fmt.Sprint("kv show --json ", index), 0, `"independent":true`)
	shown := exits(t, fmt.Sprint("kv show ", index), 0, fmt.Sprint("konsul kv undo ", index, " KEY..."))
	require.NotContains(t, shown, "--partial")
	for _, flag := range []string{"", " --partial"} {
		exits(t, undoOf(index)+flag, 2, "name the keys")
	}
	exits(t, undoOf(index)+" app/price", 0, "1 reverted, 0 deleted")
	require.Equal(t, "good", exits(t, "kv get app/price", 0, ""))
}

func TestIndependentWritesNeedKeysInAThinnedHistory(t *testing.T) {
	n := startSmallHistory(t)
	n.set("good", "app/price")
	n.now = n.now.Add(2 * time.Hour)
	n.flood(200, busyKey)
	n.setEach(randomValue(8<<10), "app/busy", "app/vault/secret/a") // writes the annotation that the next entry shares
	index := n.setEach("bad", "app/price", "app/order", "app/busy")
	n.flood(300, busyKey)
	exits(t, fmt.Sprint("kv show ", index), 0, "has lost the other keys")
	wantUndoByKey(t, index)
	n.read(200, "/kv/app/order")
}

func TestIndependentWritesNeedKeysIfTheTokenSeesOnlySome(t *testing.T) {
	n := startSmallHistory(t)
	n.set("good", "app/price")
	index := n.setEach("bad", "app/price", "app/order", "app/hidden")
	n.useToken(`{"keys":{"other/":"write"}}`)
	exits(t, undoOf(index), 3, "no key that you may read")
	n.useToken(`{"keys":{"app/":"write","app/hidden":"deny"}}`)
	wantUndoByKey(t, index)
	n.read(200, "/kv/app/order")
}

func TestTheConsoleUndoesOnlyTheSelectedKeysOfIndependentWrites(t *testing.T) {
	n := startSmallHistory(t)
	keys := []string{"app/price\n", "app/shown"}
	for i := range 20 { // fills the first page
		keys = append(keys, fmt.Sprint("app/order/", i))
	}
	index := n.setEach("v", keys...)
	n.useToken(`{"keys":{"app/":"write","app/shown":"read"}}`)
	require.Contains(t, n.read(200, "/ui/activity?all=true"), "independent writes")

	page := n.read(200, "/ui/activity/change?index=", index)
	require.NotContains(t, page, "Undo this change")
	require.Contains(t, page, fmt.Sprint("konsul kv undo ", index, " KEY..."))
	page = n.read(200, "/ui/"+regexp.MustCompile(`href="([^"]*)">More keys`).FindStringSubmatch(page)[1])
	choices := regexp.MustCompile(`name="key" type="checkbox" value="(.*?)">`).FindAllStringSubmatch(page, -1)
	require.Len(t, choices, 1)

	form := "/ui/" + regexp.MustCompile(`activity/undo[^"]*`).FindString(page)
	require.Contains(t, n.submit(400, "", form), "name the keys")
	require.Contains(t, n.submit(200, "key="+url.QueryEscape(choices[0][1]), form), "Keys changed back: 1.")
	n.read(404, "/kv/app/price%0A")
	n.read(200, "/kv/app/order/0")
}

func TestNoHintRecommendsAnUndoThatFailsOrDoesNothing(t *testing.T) {
	n := startSmallHistory(t)
	index := n.setEach("1", "app/a", "app/b")
	n.set("2", "app/a")
	plan := exits(t, fmt.Sprint("kv rollback --prefix app/ --dry-run --to ", index), 0, fmt.Sprint("kv show ", index))
	require.NotContains(t, plan, "kv undo")
	shown := exits(t, fmt.Sprint("kv show ", n.set("2", "app/a")), 0, "nothing to revert")
	require.NotContains(t, shown, "kv undo")
}
