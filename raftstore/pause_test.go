package raftstore_test

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engine"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// Leases outlive a pause of the only node that accepts renewals, and still expire without
// renewals.
func TestAPauseExpiresNothingThatIsRenewed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var paused atomic.Int64
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			cfg.SetClock(func() time.Time { return time.Now().Add(time.Duration(paused.Load())) })
		}).Nodes[0]
		apply := func(m proto.Message) command.Result_Code {
			t.Helper()
			res, err := n.Store.Apply(t.Context(), raftstore.Own("test", m))
			if err != nil {
				t.Fatal(err)
			}
			return res.Code
		}
		const ttl = 10 * time.Second
		apply(&record.Service{Name: "web", Id: "web", Ttl: int64(ttl)})
		paused.Add(int64(time.Hour))
		// Two ticks: the first may have been on its way.
		before := n.Store.AppliedIndex()
		testkit.Until(t, "two ticks", func() bool { return n.Store.AppliedIndex() >= before+2 })
		if code := apply(&command.Heartbeat{Name: "web", Id: "web"}); code != command.Result_OK {
			t.Fatalf("a heartbeat after the pause: %s", code)
		}
		testkit.Until(t, "the service to expire", func() bool {
			names, err := engine.New(n.Store, engine.Options{}).ListServices()
			if err != nil {
				t.Fatal(err)
			}
			paused.Add(int64(time.Second))
			return len(names) == 0
		})
	})
}
