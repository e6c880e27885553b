package badgerfiles

import (
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// The Watcher pauses a real compaction.
func TestCompactionsPause(t *testing.T) {
	testkit.Long(t)
	w := openWatched(t)
	w.compact(t)
	p := w.Throttle
	p.mu.Lock()
	paused := !p.free.IsZero()
	p.mu.Unlock()
	if !paused {
		t.Error("the compaction did not pause")
	}
	// During a read of the whole state a compaction waits for its end.
	ended := p.Scanning()
	w.put(t, "key", 10)
	begin, done := time.Now(), make(chan struct{})
	go func() {
		p.beforeTable(0, time.Microsecond)
		close(done)
	}()
	select {
	case <-done:
		if n := w.Levels()[0].NumTables; n < p.limit && time.Since(begin) < writesEnded {
			t.Errorf("it continued after %v, with %d tables on level zero", time.Since(begin), n)
		}
	case <-time.After(3 * scanPoll):
	}
	ended()
	<-done
}
