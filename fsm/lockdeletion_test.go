package fsm_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/snapshot"
)

const holderDelay = 10 * time.Second

// holdJob makes the session a hold jobs/k, with a TTL of a second. The session b holds nothing.
func holdJob(m *Machine) (token uint64) {
	session(m, 1, &command.SessionCreate{Id: "a", LockDelay: int64(holderDelay)})
	session(m, 1, &command.SessionCreate{Id: "b"})
	op := acquire("jobs/k", "a")
	op.Ttl = int64(time.Second)
	return m.Txn(op).Index
}

func guardedAt(m *Machine, at time.Duration, guard *command.Compare, ops ...*command.Op) *command.Result {
	return m.At(at, command.Type_TYPE_TXN, &command.Txn{Compare: []*command.Compare{guard}, Then: ops})
}

func TestADeletedLockHasItsDelay(t *testing.T) {
	t.Parallel()
	const at = 2 * time.Second
	deletions := map[string]func(m *Machine, token uint64){
		"key":         func(m *Machine, _ uint64) { txnAt(m, at, Delete("jobs/k")) },
		"key, by cas": func(m *Machine, token uint64) { txnAt(m, at, CAS(Delete("jobs/k"), token)) },
		"prefix":      func(m *Machine, _ uint64) { txnAt(m, at, DeletePrefix("jobs/")) },
		"TTL":         func(m *Machine, _ uint64) { m.Tick(at) },
		"large prefix": func(m *Machine, _ uint64) {
			m.Txn(Set("jobs/1", ""), Set("jobs/2", ""), Set("jobs/3", ""), Set("jobs/4", ""))
			txnAt(m, at, DeletePrefix(""))
		},
		"under another lock": func(m *Machine, _ uint64) {
			guardedAt(m, at, Guard("other", m.Txn(acquire("other", "b")).Index), Delete("jobs/k"))
		},
		"bulk": func(m *Machine, _ uint64) {
			m.At(at, command.Type_TYPE_BULK, Bulk(&command.Txn{Then: []*command.Op{Delete("jobs/k")}}).Message)
		},
		"batch": func(m *Machine, _ uint64) {
			txn := &command.Txn{Then: []*command.Op{DeletePrefix("jobs/")}}
			m.At(at, command.Type_TYPE_BATCH, &command.Batch{Parts: []*command.Part{{Txn: txn}}})
		},
	}
	for name, remove := range deletions {
		t.Run(name, func(t *testing.T) {
			m := New(t)
			remove(m, holdJob(m))
			require.Equal(t, command.Result_OK, m.Txn(acquire("jobs/k", "b"), Delete("jobs/k")).Code, "in format 6")
			m.Stop()

			m = New(t)
			m.Do(Raise())
			remove(m, holdJob(m))
			res := refusedWith(t, txnAt(m, at, acquire("jobs/k", "b")), command.Result_LOCK_DELAY)
			require.EqualValues(t, holderDelay, res.Wait)
			require.Equal(t, command.Result_OK, txnAt(m, at+holderDelay, acquire("jobs/k", "b")).Code)
		})
	}
}

func TestTheHolderEndsItsLockWithoutADelay(t *testing.T) {
	t.Parallel()
	bySession := &command.Compare{
		Key: []byte("jobs/k"), Target: command.Compare_SESSION, Operator: command.Compare_EQUAL, Value: []byte("a"),
	}
	for name, end := range map[string]func(m *Machine, token uint64){
		"fencing token":  func(m *Machine, token uint64) { guardedAt(m, 1, Guard("jobs/k", token), Delete("jobs/k")) },
		"session":        func(m *Machine, _ uint64) { guardedAt(m, 1, bySession, DeletePrefix("jobs/")) },
		"with a release": func(m *Machine, _ uint64) { m.Txn(release("jobs/k", "a"), Delete("jobs/k")) },
		"a later release": func(m *Machine, _ uint64) {
			m.Txn(Delete("jobs/k"))
			m.Txn(release("jobs/k", "b"))
			refusedWith(t, m.Txn(acquire("jobs/k", "b")), command.Result_LOCK_DELAY)
			refusedWith(t, m.Txn(release("jobs/k", "a")), command.Result_NOT_HOLDER)
		},
		"again, as Consul's semaphore does": func(m *Machine, _ uint64) {
			m.Txn(Delete("jobs/k"))
			refusedWith(t, m.Txn(acquire("jobs/k", "a")), command.Result_OK)
			m.Txn(release("jobs/k", "a"))
		},
	} {
		m := New(t)
		m.Do(Raise())
		end(m, holdJob(m))
		require.Equal(t, command.Result_OK, m.Txn(acquire("jobs/k", "b")).Code, name)
		m.Stop()
	}
}

func TestVeryManyDeletedLocksShareADelay(t *testing.T) {
	t.Parallel()
	m := New(t)
	m.Do(Raise())
	holdJob(m)
	for part := range 3 {
		var ops []*command.Op
		for i := range 500 {
			ops = append(ops, acquire(fmt.Sprintf("jobs/%d/%d", part, i), "a"))
		}
		m.Txn(ops...)
	}
	index := txnAt(m, 2, DeletePrefix("jobs/")).Index
	require.Less(t, len(Dump(t, m.DB, index)), 2*command.MaxExpiriesPerTick+10, "a marker and a deadline for each")
	for _, key := range []string{"jobs/0/0", "jobs/2/499", "jobs/k"} {
		refusedWith(t, m.Txn(acquire(key, "b")), command.Result_LOCK_DELAY)
	}
	refusedWith(t, m.Txn(acquire("other", "b")), command.Result_OK)
	view, err := m.DB.View()
	require.NoError(t, err)
	lock, err := fsm.ReadLock(view, []byte("jobs/k"), "b", 2)
	view.Close()
	require.NoError(t, err)
	require.True(t, lock.Taken())

	// A replica that reads the prefix instead of the index of held keys has the same state.
	other := Open(t, mvcc.Options{InMemory: true, RangeAfter: 10_000})
	other.ApplyBatch(m.Log)
	require.Equal(t, m.MustDigest(uint64(len(m.Log))), other.MustDigest(uint64(len(m.Log))))

	var file bytes.Buffer
	_, _, err = m.Backup(t.Context(), &file, 0, nil)
	require.NoError(t, err)
	backup, err := snapshot.NewReader(&file)
	require.NoError(t, err)
	_, err = snapshot.Copy(new(bytes.Buffer), statecheck.Backup(backup))
	require.NoError(t, err)

	other.Log = m.Log
	other.At(2, command.Type_TYPE_LOCK_DELAY_END, &command.LockDelayEnd{Key: []byte("jobs/"), Prefix: true})
	refusedWith(t, other.Txn(acquire("jobs/k", "b")), command.Result_OK)
	m.Tick(2 + holderDelay)
	refusedWith(t, m.Txn(acquire("jobs/k", "b")), command.Result_OK)
}
