package engine_test

import (
	"errors"
	"testing"

	"github.com/neogan74/konsul/internal/persistence"
	"github.com/neogan74/konsul/internal/persistence/enginetest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engine"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// longTimeouts allows for a busy machine. The suite has subtests, so it cannot run in a bubble.
func longTimeouts(_ int, c *raftstore.Config) {
	c.RequestTimeout, c.ElectionWait, c.StallTimeout = testkit.Timeout, testkit.Timeout, testkit.Timeout
}

func TestEngineOnTheLeader(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	c := raftstoretest.New(t, 3, longTimeouts)
	enginetest.Run(t, func(t *testing.T) persistence.Engine {
		t.Helper()
		return emptied(t, c.Leader())
	})
}

func TestEngineThroughAFollower(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	c := raftstoretest.New(t, 3, longTimeouts)
	enginetest.Run(t, func(t *testing.T) persistence.Engine {
		t.Helper()
		return emptied(t, c.Followers()[0])
	})
}

// emptied is the engine of a cluster without keys and services: the suite asks for a new one
// for each test, and a new cluster each time would take long.
func emptied(t *testing.T, n *raftstoretest.Node) persistence.Engine {
	t.Helper()
	e := engine.New(n.Store, engine.Options{})
	testkit.Eventually(t, "an empty store", func() error {
		list, err := e.List("")
		if err != nil || len(list) == 0 {
			return err
		}
		if err := e.BatchDelete(list[:min(len(list), keys.MaxOps)]); err != nil {
			return err
		}
		return errors.New("there are still keys")
	})
	names, err := e.ListServices()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(names, "web") { // which may have expired
		if err := e.DeleteService(name); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}
