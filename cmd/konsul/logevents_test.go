package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMessagesNameTheDropThatCausesThem(t *testing.T) {
	n := startSmallHistory(t)
	n.useToken(`{"cluster":"write","keys":{"":"write"}}`)
	good := n.set("good", "app/a")
	bad := n.set("bad", "app/a")
	response := n.Post("/admin/compact", `{"drop_history":true,"prefix":"app/typo"}`, n.header...).Want(200)
	require.Regexp(t, "nothing matched.*a rollback that includes the prefix", string(response.Body))
	drop := bad + 1
	exits(t, fmt.Sprint("kv rollback --prefix app/ --to ", good), 1, "a drop of the history")
	exits(t, undoOf(bad), 0, "is undone")

	const named = "is a drop of the history"
	exits(t, "kv log", 0, named)
	require.Contains(t, n.read(200, "/ui/activity"), named)
	for range 2 { // the second time, the index is before the history
		exits(t, fmt.Sprint("kv show ", drop), 3, named)
		exits(t, undoOf(drop), 3, named)
		require.Contains(t, n.read(404, "/ui/activity/change?index=", drop), named)
		n.Post("/admin/compact", `{"drop_history":true}`, n.header...).Want(200)
	}
	n.useToken(`{"keys":{"other/":"write"}}`)
	require.NotContains(t, exits(t, undoOf(drop), 1, ""), named)
}
