package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// checkedBackup returns a backup whose records are consistent.
func checkedBackup(t *testing.T, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	_, _, err := m.Backup(t.Context(), &b, 0, nil)
	require.NoError(t, err)
	r, err := snapshot.NewReader(bytes.NewReader(b.Bytes()))
	require.NoError(t, err)
	_, err = snapshot.Copy(io.Discard, statecheck.Backup(r))
	require.NoError(t, err)
	return b.Bytes()
}

func restoreAt(t *testing.T, m *Machine, at time.Duration, file []byte) {
	t.Helper()
	for _, s := range restoreSteps(fmt.Sprint(len(m.Log)), file) {
		require.Equal(t, command.Result_OK, m.At(at, command.Type_TYPE_RESTORE, s).Code)
	}
}

// wantDelay checks the rest of a key's lock delay; with 0 the session acquires the key.
func wantDelay(t *testing.T, m *Machine, at time.Duration, key, by string, want time.Duration) {
	t.Helper()
	res := txnAt(m, at, acquire(key, by))
	require.Equal(t, want, time.Duration(res.Wait), "%s: %v", key, res)
	require.Equal(t, want == 0, res.Code == command.Result_OK, "%s: %v", key, res)
}

func TestARestoreKeepsLockDelays(t *testing.T) {
	const s = time.Second
	m := New(t)
	for id, delay := range map[string]time.Duration{"old": s, "ended": s, "gone": 30 * s, "holder": 60 * s, "next": 0} {
		session(m, s, &command.SessionCreate{Id: id, LockDelay: int64(delay)})
	}
	expiring := acquire("expiring", "holder")
	expiring.Ttl = int64(5 * s)
	txnAt(m, s, acquire("other", "old"), acquire("delayed", "ended"), acquire("kept", "holder"), expiring)
	destroy(m, s, "ended")
	file := checkedBackup(t, m)
	txnAt(m, 3*s, release("other", "old"), acquire("running", "gone"))
	for _, key := range []string{"new", "other", "delayed", "expiring"} {
		wantDelay(t, m, 3*s, key, "holder", 0)
	}
	destroy(m, 5*s, "gone")

	restoreAt(t, m, 10*s, file)
	checkedBackup(t, m)
	wantDelay(t, m, 10*s, "other", "old", 60*s)
	destroy(m, 10*s, "old") // its delay is shorter
	m.Tick(20 * s)
	txnAt(m, 20*s, release("kept", "holder"))
	for key, rest := range map[string]time.Duration{
		"new":      50 * s,
		"other":    50 * s,
		"delayed":  50 * s,
		"expiring": 50 * s,
		"running":  15 * s,
		"kept":     0,
		"unused":   0,
	} {
		wantDelay(t, m, 20*s, key, "next", rest)
	}
	require.EqualValues(t, 5, m.Tick(70*s), "markers that ended")
	wantDelay(t, m, 70*s, "other", "next", 0)

	replica, last := New(t), m.DB.Published()
	for range 2 { // the second time is a replay
		replica.ApplyBatch(m.Log)
		require.Equal(t, m.MustDigest(last), replica.MustDigest(last))
	}
}

func TestARestoreKeepsThePrefixOfASharedDelay(t *testing.T) {
	t.Parallel()
	m := New(t)
	m.Do(Raise())
	holdJob(m)
	deleteLocks := func(prefix string) {
		var ops []*command.Op
		for i := range 100 { // long keys, so that most of them share a delay
			ops = append(ops, acquire(fmt.Sprintf("%s%02d%02000d", prefix, i, 0), "a"))
		}
		require.Equal(t, command.Result_OK, m.Txn(ops...).Code)
		require.Equal(t, command.Result_OK, txnAt(m, 1, DeletePrefix(prefix)).Code)
	}
	without := checkedBackup(t, m)
	deleteLocks("many/a/")
	restoreAt(t, m, 1, without)
	with := checkedBackup(t, m)
	wantDelay(t, m, 1, "many/a/99", "b", holderDelay)
	wantDelay(t, m, 1, "many/c", "b", 0)

	m.At(1, command.Type_TYPE_LOCK_DELAY_END, &command.LockDelayEnd{Key: []byte("many/"), Prefix: true})
	deleteLocks("many/b/")
	restoreAt(t, m, 1, with)
	checkedBackup(t, m)
	for _, key := range []string{"many/a/99", "many/b/99"} {
		wantDelay(t, m, 1, key, "b", holderDelay)
	}
	wantDelay(t, m, 1, "other", "b", 0)
}

// A restored holder renews its session. If its guard failed forever, no client could do the work.
func TestGuardsAfterARestore(t *testing.T) {
	const s = time.Second
	m := New(t)
	holds := func(at time.Duration, key string, token uint64) bool {
		return m.At(at, command.Type_TYPE_TXN, &command.Txn{Compare: []*command.Compare{Guard(key, token)}}).Succeeded
	}
	for _, id := range []string{"first", "second"} {
		session(m, s, &command.SessionCreate{Id: id, LockDelay: int64(10 * s)})
	}
	first := txnAt(m, s, acquire("kept", "first"), acquire("passed", "first")).Index
	file := checkedBackup(t, m)
	second := txnAt(m, s, release("passed", "first"), acquire("passed", "second")).Index

	restoreAt(t, m, 2*s, file)
	require.True(t, holds(2*s, "kept", first))
	require.False(t, holds(2*s, "passed", second))
	require.False(t, holds(11*s, "passed", first), "during the lock delay")
	require.True(t, holds(12*s, "passed", first))
	require.False(t, holds(12*s, "passed", second))
}

// The backup's cluster time is an hour ahead. A second restore keeps the rest of the delays, and
// so does a restore of the result into another cluster.
func TestLockDelaysSurviveFurtherRestores(t *testing.T) {
	testkit.Long(t)
	old := New(t)
	session(old, time.Hour, &command.SessionCreate{Id: "next", Ttl: int64(time.Hour)})
	file := checkedBackup(t, old)
	for name, c := range map[string]struct {
		locks  int
		unused time.Duration
	}{"one lock": {1, 0}, "more locks than the bound": {4000, 59 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			m := New(t)
			session(m, 1, &command.SessionCreate{Id: "holder", LockDelay: int64(time.Minute)})
			key := func(i int) string { return fmt.Sprintf("%04096d", i) }
			for i := range c.locks {
				m.Txn(acquire(key(i), "holder"))
			}
			restoreAt(t, m, time.Second, file)
			now := 2 * time.Second
			restoreAt(t, m, now, file)
			other := New(t)
			restoreAt(t, other, now, checkedBackup(t, m))
			for _, m := range []*Machine{m, other} {
				wantDelay(t, m, now, key(c.locks-1), "next", 59*time.Second)
				wantDelay(t, m, now, "unused", "next", c.unused)
				wantDelay(t, m, time.Second+time.Minute, key(c.locks-1), "next", 0)
			}
		})
	}
}

// Without a deadline the leader proposes no ticks, so the delay would never end in an idle cluster.
func TestTheDelayOfAllLocksIsADeadline(t *testing.T) {
	testkit.Long(t)
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a"})
	file := checkedBackup(t, m)
	session(m, 1, &command.SessionCreate{Id: "b", LockDelay: int64(time.Minute)})
	for i := range 4000 {
		m.Txn(acquire(fmt.Sprintf("%04096d", i), "b"))
	}
	restoreAt(t, m, time.Second, file)
	for i := range 4000 {
		m.At(time.Second, command.Type_TYPE_LOCK_DELAY_END, &command.LockDelayEnd{Key: fmt.Appendf(nil, "%04096d", i)})
	}
	next, _ := m.NextDeadline()
	require.EqualValues(t, time.Second+time.Minute, next)
	m.Tick(time.Second + time.Minute)
	_, found := m.NextDeadline()
	require.False(t, found)
}
