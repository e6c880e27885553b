package mvcc

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// logged returns the whole content of both logs, as another member would copy it.
func (m *machine) logged() (all []changelog.Change) {
	m.t.Helper()
	m.snapshot()
	ample := func(int64) changelog.Limits {
		return changelog.Limits{Retention: time.Hour, Bytes: 1 << 30, Space: 1 << 30}
	}
	for number := range byte(2) {
		l, err := changelog.Open(changelog.Options{Logger: hclog.NewNullLogger(), Limits: ample})
		require.NoError(m.t, err)
		for from, to, found := l.Gap(m.applied); found; from, to, found = l.Gap(m.applied) {
			require.NoError(m.t, l.Fill(from, to, func(request []byte) ([]byte, error) {
				return m.db.history.Serve(m.t.Context(), append([]byte{number}, request...))
			}, true))
		}
		changes := l.Range(changelog.After(0), changelog.After(m.applied))
		for c, err := range changes.Forward(m.t.Context(), changelog.Filter{}) {
			require.NoError(m.t, err)
			all = append(all, c)
		}
	}
	return all
}

// A gap may end inside an index, so a node can only fill it if the positions are equal.
func TestAllNodesLogTheSameChanges(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		single := newMachine(t, 1, Options{InMemory: true, Badger: small, History: noDelay})
		defer single.close()
		large := asKV(randomBytes(1, 2*keys.MaxHead))
		set := func(key string) step { return step{kind: "put", key: key, value: large} }
		deleteAll := step{kind: "delete range", key: "a/"}
		for _, e := range []entry{
			{deleteAll, set("kv:a/1"), set("kv:a/4")},
			{set("kv:a/1"), set("kv:a/0"), deleteAll},
			{deleteAll, set("kv:a/2"), {kind: "delete", key: "kv:a/2"}},
			{{kind: "touch", key: "kv:b/1"}, deleteAll},
			{{kind: "delete range", key: "b/"}, deleteAll, set("svc:1")},
			{deleteAll, set("kv:a/1"), {kind: "delete range"}, set("kv:b/2")},
		} {
			single.append(entry{set("kv:a/1"), set("kv:a/2"), set("kv:a/5"), set("kv:b/1"), set("kv:b/2")})
			single.append(e)
		}
		for range 300 {
			single.append(randomEntry(single.r, 20000))
		}
		for range single.log {
			single.applyTo(single.applied + 1)
		}
		want := single.logged()
		require.Len(t, want, len(single.model.changes)-len(single.model.between(noHistoryPrefix, 0, single.applied)))

		// Its small limit makes segments end inside indexes.
		batched := newMachine(t, 2, Options{
			Dir:        t.TempDir(),
			Badger:     small,
			RangeAfter: 1,
			History:    History{NoWatermarkDelay: true, Limits: history.Limits{MinBytes: 2 << 20}},
		})
		defer batched.close()
		batched.db.history.Keep(0, time.Hour)
		batched.model, batched.log = single.model, single.log
		batched.applyTo(single.applied)

		late := newMachine(t, 3, Options{InMemory: true, Badger: small, History: noDelay})
		defer late.close()
		late.model, late.log = single.model, single.log
		late.applyTo(5)
		late.applied = single.applied
		late.replace(0)
		late.db.history.Fill([]changelog.Fetch{
			func(request []byte) ([]byte, error) { return batched.db.history.Serve(t.Context(), request) },
		})

		for _, m := range []*machine{batched, late} {
			got := m.logged()
			for i, c := range want {
				require.Equal(t, c, got[i])
			}
			require.Len(t, got, len(want))
			for range 5 {
				m.checkPast()
			}
		}
	})
}

// checkRemainingPast checks that each earlier state is right or unreadable, and sets oldest.
func (m *machine) checkRemainingPast() {
	m.t.Helper()
	for index := uint64(0); index < m.applied; index += 7 {
		v, err := m.db.ViewAt(index)
		if err == nil {
			err = errors.Join(m.checkScan(v, keys.KVPrefix, ""), m.checkScan(v, keys.ServicePrefix, ""))
			v.Close()
		}
		if err != nil && !errors.Is(err, syscall.ENOTDIR) {
			require.ErrorIs(m.t, err, ErrCompacted)
		}
	}
	m.oldest = m.db.history.Oldest(allKeys)
}

// checkHistoryResumes checks that new entries get a history that survives a restart.
func (m *machine) checkHistoryResumes() {
	m.t.Helper()
	resumed := m.applied
	m.grow(30, 300)
	m.snapshot()
	m.reopen()
	m.checkRemainingPast()
	m.checkHistory(resumed)
}

func TestAFailureOfTheHistoryLeavesOnlyAGap(t *testing.T) {
	testkit.Long(t)
	for name, unwritable := range map[string]bool{"deleted": false, "unwritable": true} {
		bubble.Run(t, name, func(t *testing.T) {
			m := newMachine(t, 1, Options{Dir: t.TempDir(), Badger: small, History: noDelay})
			defer m.close()
			m.grow(30, 3000)
			m.snapshot()
			m.reopen()
			if !unwritable { // an open segment would still take writes
				m.grow(30, 3000)
				m.snapshot()
			}
			dir := filepath.Join(m.o.Dir, store.EngineDir, history.Dir)
			require.NoError(t, os.RemoveAll(dir))
			if unwritable { // permissions would not stop root
				require.NoError(t, os.WriteFile(dir, nil, 0o600))
			}
			for range 3 {
				m.grow(30, 3000)
				m.snapshot()
				m.check(m.applied)
				m.checkRemainingPast()
			}
			require.NotZero(t, m.oldest)
			if unwritable {
				require.NoError(t, os.Remove(dir))
			}
			m.checkHistoryResumes()
		})
	}
}

func TestAShortFailureOfTheHistoryLeavesNoGap(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		m := newMachine(t, 1, Options{Dir: t.TempDir(), Badger: small, History: noDelay})
		defer m.close()
		dir := filepath.Join(m.o.Dir, store.EngineDir, history.Dir, "registry")
		require.NoError(t, errors.Join(os.Remove(dir), os.WriteFile(dir, nil, 0o600)))
		m.grow(50, 300)
		time.Sleep(5 * time.Second) // half of the recorder's attempts
		require.Zero(t, m.db.history.Recorded())
		require.NoError(t, os.Remove(dir))
		m.snapshot()
		m.checkPast()
	})
}
