package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// A leader with nothing to reconcile reads no records, and still notices a change at once. The idle
// interval is set to never.
func TestACalmLeaderDoesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store, err := raftstore.Open(raftstore.Config{
			NodeID:     "a",
			DataDir:    t.TempDir(),
			BindAddr:   "127.0.0.1:0",
			InMemory:   true,
			Badger:     store.DefaultBadgerOptions(),
			Network:    bubble.Network{},
			Registerer: prometheus.NewRegistry(),
			Fatal:      func(err error) { panic(err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		m := newManager(Config{
			RaftAddr: store.Addr(), APIAddr: "127.0.0.1:1", BootstrapExpect: 1, Network: bubble.Network{},
		}, store, transportOf(store))
		m.time.idle = time.Hour
		var reads atomic.Int64
		m.members.records = func() (map[string]*record.Member, error) { reads.Add(1); return memberRecords(store) }
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- m.Run(ctx) }()
		defer func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}()

		calm := func() {
			t.Helper()
			testkit.Eventually(t, "the leader to rest", func() error {
				before := reads.Load()
				time.Sleep(4 * m.time.announce)
				records, err := memberRecords(store)
				if err == nil && (len(records) != 1 || reads.Load() != before) {
					err = fmt.Errorf("%d records, read %d times", len(records), reads.Load()-before)
				}
				return err
			})
		}
		calm()
		if _, err := m.Join(t.Context(), JoinRequest{NodeID: "b", Address: "127.0.0.1:1"}); err != nil {
			t.Fatal(err)
		}
		joined := reads.Load()
		testkit.Until(t, "attempts to promote the new node", func() bool { return reads.Load() >= joined+4 })
		if err := m.Leave(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		calm()
	})
}
