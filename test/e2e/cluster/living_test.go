//go:build e2e

package cluster

import (
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/harness/living"
)

// The backup is older than every TTL in it. One node misses the restore, and installs a snapshot.
func TestProgramsLiveThroughARestore(t *testing.T) {
	testkit.Long(t)
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 3})
	programs := living.Start(t, harness.Binary(t, harness.Plain), strings.Split(c.Addresses(), ","), "")
	backup := eventuallyOK(t, c.Nodes[0], "GET", "/snapshot", "").Body
	c.Nodes[2].Kill9()
	harness.Hold(t.Context(), living.TTL)

	eventuallyOK(t, c.Nodes[0], "PUT", "/snapshot", string(backup))
	programs.Check()

	c.Nodes[2].Start()
	c.WaitReady(testkit.Timeout)
	c.Nodes[0].Kill9()
	harness.Hold(t.Context(), living.TTL)
	programs.Check()
}
