package raftstore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// raft.BootstrapCluster writes the term, then the first entry. A crash in between leaves a
// term and no configuration: the node has "state", and cannot be bootstrapped again.
func TestAHalfBootstrapIsRepeated(t *testing.T) {
	t.Parallel()
	cfg := Config{
		NodeID:     "n1",
		DataDir:    filepath.Join(t.TempDir(), "d"),
		BindAddr:   "127.0.0.1:0",
		SyncWrites: true,
		Registerer: prometheus.NewRegistry(),
	}.withDefaults()
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	id, err := datadir.Load(cfg.DataDir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	if err := id.SetClusterID("c"); err != nil { // as Bootstrap does first
		t.Fatal(err)
	}
	l, err := startup.OpenLog(cfg.Files(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.SetTerm(1); err != nil { // crash here
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if s.HasState() {
		t.Error("it says that it has state, so cluster does not form")
	}
	if err := s.Bootstrap("c", []Server{{ID: "n1", Address: s.Addr(), Voter: true}}); err != nil {
		t.Error(err)
	}
}
