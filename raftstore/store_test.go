package raftstore_test

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestSingleNodeComesBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		index := n.MustPut("a", "1")
		n.Stop()
		n.Start()
		if got := n.MustGet("a"); got != "1" {
			t.Fatalf("got %q", got)
		}
		if got := n.MustPut("a", "2"); got <= index {
			t.Fatalf("index went from %d to %d", index, got)
		}
	})
}

func TestInMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cfg := raftstoretest.Config(t, "mem")
		cfg.InMemory, cfg.DataDir = true, ""
		n := raftstoretest.Start(t, cfg)
		if err := n.Store.Bootstrap("c", []raftstore.Server{{ID: "mem", Address: n.Store.Addr(), Voter: true}}); err != nil {
			t.Fatal(err)
		}
		n.MustPut("a", "1")
		if got := n.MustGet("a"); got != "1" {
			t.Fatalf("got %q", got)
		}
	})
}
