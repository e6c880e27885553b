//go:build e2e

package fault

import (
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A leader whose file system is frozen sends its clients away, and no node counts it.
func TestTheDiskOfTheLeaderHangs(t *testing.T) {
	harness.Parallel(t)
	d := newDisk(t, "ext4", 1500)
	c := harness.Start(t, harness.Options{
		Nodes: 3,
		// A write to a mapped file blocks its thread. The garbage collector would wait for that
		// thread, and stop the whole process, which is another fault.
		Env: map[string]string{"GOGC": "off", "GOMAXPROCS": "4"},
		DataDir: func(i int) string {
			if i == 0 {
				return filepath.Join(d.mount, "data")
			}
			return filepath.Join(t.TempDir(), "data")
		},
	})
	hung, other := c.Nodes[0], c.Nodes[1]
	makeLeader(t, c, hung)
	c.SameDigest() // no node is applying entries
	must(t, sh("fsfreeze -f %s", d.mount))
	thaw := sync.OnceFunc(func() { must(t, sh("fsfreeze -u %s", d.mount)) })
	defer thaw()

	testkit.Eventually(t, "a write through another node", func() error {
		_, err := other.Put(testkit.Context(t), "key", []byte("value"), "")
		return err
	})
	testkit.Until(t, "the health to name the disk", func() bool {
		return strings.Contains(healthOf(t, hung).Reason, "has hung")
	})
	for _, path := range []string{"/health/ready", "/kv/key"} {
		response, err := hung.Do(testkit.Context(t), "GET", path, nil)
		must(t, err)
		must(t, response.Want(http.StatusServiceUnavailable))
	}
	for _, n := range c.Nodes {
		require.Zero(t, healthOf(t, n).Raft.FailureTolerance, n.Name)
	}

	thaw()
	hung.WaitReady(testkit.Timeout)
	c.SameDigest()
}
