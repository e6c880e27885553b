package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

func TestALargeImportIsOneItemAndOneUndo(t *testing.T) {
	harness.Parallel(t)
	c := start(t, "")
	mistake := c.cluster.ImportByMistake(t)
	item := fmt.Sprint("#change-", mistake.Index)
	more := fmt.Sprintf("and %d more", mistake.Keys-5)
	timed := func(what string, do func()) {
		start := time.Now()
		do()
		t.Logf("%s took %.2f s", what, time.Since(start).Seconds())
	}

	timed("Activity", func() { c.open("activity", more) })
	require.Contains(c, c.js(`return $(a).innerText`, item), more)
	require.Equal(c, "2", c.js(`return all('.changes li').filter(e => e.innerText.includes('by alice')).length`),
		"one item for each import")
	c.look("large-1-activity")

	timed("the page of the change", func() { c.follow(item+" .actions a", fmt.Sprintf("All %d keys", mistake.Keys)) })
	require.Regexp(c, `^old\d+,wrong\d+$`, c.js(`return [$('del').textContent, $('del + ins').textContent]`))
	c.look("large-2-change")

	done := fmt.Sprintf("The change at index %d is undone. Keys changed back: %d.", mistake.Index, mistake.Keys)
	timed("the undo, and Activity after it", func() { c.submit("Undo this change", done) })
	mistake.VerifyUndone(t)
	c.open("activity?author=console", more)
	require.Equal(c, "1", c.js(`return all('.changes li').length`))
	c.see(fmt.Sprint("of change ", mistake.Index))
}
