package sim

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/disk/filesys"
)

// interruptedLine is in the timeline once for each kill by crashCollecting.
const interruptedLine = "is killed during a collection"

// afterCopies is a failpoint that a collection passes only if it has copied blobs.
const afterCopies = "collect.after-sync"

var (
	gcRequest      = request{method: http.MethodPost, target: "/admin/gc"}
	compactRequest = request{method: http.MethodPost, target: "/admin/compact"}
)

// startBlobClients starts a writer of blobs and, in most runs, an operator who collects them. Each
// collection takes a checkpoint, so only the other runs have long replays.
func (r *run) startBlobClients() {
	r.startClient(r.Duration/60, (*client).writeBlob)
	if r.rand.IntN(3) > 0 {
		r.startClient(r.Duration/20, (*client).collect)
	}
}

// writeBlob overwrites one key often and two rarely, so that a file has garbage beside live blobs.
func (c *client) writeBlob() {
	key := pick(c.rand, "blobs/1", "blobs/1", "blobs/1", "blobs/1", "blobs/2", "blobs/3")
	c.write(c.anyNode(), single(fsmtest.Set(key, c.unique()+strings.Repeat(".", 4<<10))), false)
}

func (c *client) collect() {
	if c.run.noTTLs.Load() {
		return // the last checks need digests, whose index must stay above the GC watermark
	}
	c.run.send(c.anyNode(), pick(c.rand, gcRequest, gcRequest, gcRequest, compactRequest))
}

// crashCollecting kills a node between two steps of a collection.
func (r *run) crashCollecting(m *member) {
	if m.disturbed {
		return
	}
	point := pick(r.rand, "durable.after-blobs", "collect.after-scan", "collect.after-copy", afterCopies,
		"collect.after-list")
	reached, release := r.world.Hardware().HoldAt(m.Node, point)
	defer release()
	r.operate(m, "collect garbage", pick(r.rand, gcRequest, compactRequest), nil)
	select {
	case <-reached:
		time.Sleep(upTo(r.rand, time.Second)) // reads, writes and checkpoints meet the collection
		r.disturbProcess(m, interruptedLine+", at "+point, m.Kill, m.Start)
	case <-time.After(2 * time.Second):
	}
}

// awaitCollection waits until a member has copied blobs and removed a file. Without it, a change of
// the workload or of a threshold could silently end all checks of collections.
func (r *run) awaitCollection(m *member) error {
	if r.world.Hardware() == nil {
		return nil
	}
	copied, release := r.world.Hardware().HoldAt(m.Node, afterCopies)
	release()
	files := func() []string {
		paths, _ := filesys.Glob(m.DataPath(), "engine/*/*.blob") // the pattern is valid
		return paths
	}
	return r.await(func() error {
		before := files()
		got := r.send(m, compactRequest)
		after := files()
		removed := slices.ContainsFunc(before, func(path string) bool { return !slices.Contains(after, path) })
		if len(copied) > 0 && removed {
			return nil
		}
		time.Sleep(2 * time.Second) // for more garbage
		return fmt.Errorf("%s copies no blobs, or removes no file of blobs: %v", m.ID(), got)
	})
}
