package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// read returns what raft reads for one message.
func read(t *testing.T, s *Log, from, to uint64) (entries []*raft.Log, held int) {
	t.Helper()
	for i := from; i <= to; i++ {
		l := new(raft.Log)
		if err := s.ForRaft().GetLog(i, l); err != nil {
			t.Fatal(err)
		}
		entries, held = append(entries, l), held+len(l.Data)
	}
	return entries, held
}

func encryptedLog(t *testing.T) *Log {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(encryption.NewKeyLine()), 0o600); err != nil {
		t.Fatal(err)
	}
	master, err := encryption.ReadKeyFile(path)
	if err != nil {
		t.Fatal(err)
	}
	options := testOptions(t)
	options.Keys, _, err = encryption.OpenDirectory(options.DataDir, master, true)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Open(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// Raft reads 100 entries of 400 KB and retains almost nothing; what is sent and applied is
// complete.
func TestRaftHoldsNoLargeEntries(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	memory, err := Open(Options{Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]*Log{"disk": newLog(t, nil), "encrypted": encryptedLog(t), "memory": memory} {
		t.Run(name, func(t *testing.T) {
			stored := append(entries(1, 99, 400_000), entries(100, 100, 10)...)
			for i, l := range stored {
				l.Data[0] = byte(i)
				if err := s.StoreLog(l); err != nil {
					t.Fatal(err)
				}
			}
			entries, held := read(t, s, 1, 100) // the newest are in the cache, the oldest are not
			if held > 1000 {
				t.Errorf("raft holds %d bytes", held)
			}
			next := 0
			for part, err := range s.Loaded(entries, 1<<20) {
				if err != nil {
					t.Fatal(err)
				}
				if len(part) > 3 {
					t.Errorf("%d entries of 400 KB in a part of 1 MiB", len(part))
				}
				for _, l := range part {
					want := stored[next]
					if l.Index != want.Index || l.Term != want.Term || !bytes.Equal(l.Data, want.Data) {
						t.Fatalf("entry %d is entry %d of term %d, %d bytes", want.Index, l.Index, l.Term, len(l.Data))
					}
					next++
				}
			}
			if next != len(stored) {
				t.Errorf("%d of %d entries", next, len(stored))
			}
		})
	}
}

// What raft has read is truncated, and replaced by another leader's entries, before it is sent.
func TestDataThatIsGoneIsNeitherSentNorApplied(t *testing.T) {
	for name, change := range map[string]func(*Log) error{
		"compacted": func(s *Log) error { return s.DeleteRange(1, 6) },
		"cut off":   func(s *Log) error { return s.DeleteRange(6, 9) },
		"replaced": func(s *Log) error {
			other := entries(6, 9, 5000)
			for _, l := range other {
				l.Term = 20
			}
			return errors.Join(s.DeleteRange(6, 9), s.StoreLogs(other))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLog(t, func(err error) { t.Error(err) })
			s.Covered = func() uint64 { return 0 }
			if err := s.StoreLogs(entries(1, 9, 5000)); err != nil {
				t.Fatal(err)
			}
			entries, _ := read(t, s, 5, 9)
			if err := change(s); err != nil {
				t.Fatal(err)
			}
			var sent []*raft.Log
			var failed error
			for part, err := range s.Loaded(entries, 1) {
				failed = err
				if err == nil {
					sent = append(sent, part...)
				}
			}
			if failed == nil {
				t.Errorf("%d entries were sent, and no error", len(sent))
			}
			for _, l := range sent {
				if l.Index > 5 || len(l.Data) != 5000 {
					t.Errorf("entry %d was sent with %d bytes", l.Index, len(l.Data))
				}
			}
		})
	}
}

// A placeholder that is sent, stored or applied without its data causes an error.
func TestNothingTakesAPlaceholder(t *testing.T) {
	s := newLog(t, nil)
	if err := s.StoreLogs(entries(1, 1, 5000)); err != nil {
		t.Fatal(err)
	}
	entries, _ := read(t, s, 1, 1)
	entries[0].Index = 2
	if err := s.StoreLogs(entries); !errors.Is(err, errPlaceholder) {
		t.Errorf("stored: %v", err)
	}
	if err := command.CheckEntry(entries[0].Data, logformat.Newest); !errors.Is(err, command.ErrUndecodable) {
		t.Errorf("the state machine takes it: %v", err)
	}
}
