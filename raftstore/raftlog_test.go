package raftstore_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// The first start of a cluster warns of nothing. A member that is down is one line with its name,
// and its return another. A stop logs no error.
func TestTheLogNamesAMemberThatIsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		c := raftstoretest.New(t, 3, func(_ int, c *raftstore.Config) {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		})
		shows := func(text string) {
			t.Helper()
			testkit.Eventually(t, "a log line", func() error {
				if len(log.Lines(text)) == 0 {
					return fmt.Errorf("no line has %q", text)
				}
				return nil
			})
		}
		bad := func() []string { return append(log.Lines("[WARN]  raftstore"), log.Lines("[ERROR] raftstore")...) }
		if found := bad(); len(found) > 0 {
			t.Errorf("first start: %q", found)
		}
		down := c.Followers()[0]
		down.Stop()
		shows(down.ID + " does not respond")
		time.Sleep(2 * time.Second) // raft has six more lines in that time
		if found := bad(); len(found) != 1 {
			t.Errorf("a member is down: %q", found)
		}
		down.Start()
		shows(down.ID + " responds again")
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, line := range log.Lines("[ERROR]") {
			if !strings.Contains(line, "no majority") { // the last one to stop may wait for the others
				t.Errorf("after the stop: %s", line)
			}
		}
	})
}
