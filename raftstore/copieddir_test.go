package raftstore_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A copy of a member's data directory does not start while the member runs, at any address.
// When the member has stopped, the directory may have been moved.
func TestACopyOfADataDirectoryIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("a", "1")
		c.CheckEqual()
		n := c.Followers()[0]
		n.Stop()
		dir := filepath.Join(t.TempDir(), "copy")
		if err := os.CopyFS(dir, os.DirFS(n.Config.DataDir)); err != nil {
			t.Fatal(err)
		}
		n.Start()
		moved := raftstoretest.Config(t, n.ID)
		moved.DataDir, moved.Registerer = dir, prometheus.NewRegistry()
		_, err := raftstore.Open(moved)
		if !errors.Is(err, raftstore.ErrLocked) || !strings.Contains(err.Error(), dir) ||
			!strings.Contains(err.Error(), n.Store.Addr()) {
			t.Fatalf("the copy started: %v", err)
		}
		n.MustPut("a", "2")
		n.Stop()
		moved.Registerer = prometheus.NewRegistry()
		s, err := raftstore.Open(moved)
		if err != nil {
			t.Fatalf("a directory that was moved: %v", err)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
