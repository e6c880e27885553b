package fsm_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// deadlineField returns the field "deadline" of a kind of record, or nil.
func deadlineField(kind keys.Kind) protoreflect.FieldDescriptor {
	if kind.Record() == nil {
		return nil
	}
	return kind.Record().ProtoReflect().Descriptor().Fields().ByName("deadline")
}

// timesLeft returns the time from now to the deadline of each record that has one, by stored key.
func timesLeft(t *testing.T, m *Machine, now time.Duration) map[string]time.Duration {
	t.Helper()
	view, err := m.DB.View()
	require.NoError(t, err)
	defer view.Close()
	left := map[string]time.Duration{}
	add := func(stored, value []byte) error {
		kind, _ := keys.KindOf(stored)
		field, rec := deadlineField(kind), kind.Record()
		if field == nil {
			return nil
		}
		err := keys.DecodeRecord(value, rec)
		if deadline := rec.ProtoReflect().Get(field).Int(); deadline != 0 {
			left[string(stored)] = time.Duration(deadline) - now
		}
		return err
	}
	require.NoError(t, view.Scan(nil, nil, add))
	return left
}

// withEveryDeadline returns a machine at the time now that has each kind of record with a deadline.
func withEveryDeadline(t *testing.T, now time.Duration) *Machine {
	t.Helper()
	const ttl = time.Minute
	m, before := New(t), now-10*time.Second
	check := &record.Check{Id: "c", Kind: record.Check_TTL, Ttl: int64(ttl)}
	setService(m, before, &record.Service{Name: "web", Id: "alive", Ttl: int64(ttl), Checks: []*record.Check{check}})
	m.At(before, command.Type_TYPE_CHECK_UPDATE, &command.CheckUpdate{
		Service:  "web",
		Instance: "alive",
		Id:       "c",
		Status:   record.Status_PASSING,
	})
	setService(m, before, &record.Service{Name: "web", Id: "gone", Ttl: int64(time.Second)})
	session(m, before, &command.SessionCreate{Id: "alive", Ttl: int64(ttl)})
	session(m, before, &command.SessionCreate{Id: "gone", Ttl: int64(time.Second), LockDelay: int64(ttl)})
	txn := &command.Txn{Then: []*command.Op{setTTL("k", "v", ttl), Set("plain", "v"), acquire("delayed", "gone")}}
	m.Do(Command{Type: command.Type_TYPE_TXN, Message: txn, Key: "once", Stamp: int64(before)})
	access(m, before, tokenOf("backup", ttl, acl.ReadOnly))
	access(m, before, tokenOf("revoked", 0))
	access(m, before, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "revoked"})
	heartbeat(m, now, "web", "alive")
	m.Tick(now)

	has := map[keys.Kind]bool{}
	for stored := range timesLeft(t, m, now) {
		kind, _ := keys.KindOf([]byte(stored))
		has[kind] = true
	}
	for kind := range keys.KindEnd {
		require.Equal(t, deadlineField(kind) != nil, has[kind],
			"add a record of kind %d here, and shift its deadline in a restore", kind)
	}
	return m
}

func TestARestoreKeepsTheTimeLeft(t *testing.T) {
	const saved = 5 * time.Hour
	from := withEveryDeadline(t, saved)
	file, inBackup := checkedBackup(t, from), timesLeft(t, from, saved)
	for _, now := range []time.Duration{time.Second, 2 * saved} {
		for _, withACL := range []bool{false, true} {
			t.Run(fmt.Sprint("at ", now, " with_acl ", withACL), func(t *testing.T) {
				m := New(t)
				access(m, now, tokenOf("cluster", time.Minute, acl.ReadOnly))
				steps := restoreSteps("r", file)
				steps[len(steps)-1].WithAcl = withACL
				for _, s := range steps {
					wantCode(t, m.At(now, command.Type_TYPE_RESTORE, s), command.Result_OK)
				}
				want := maps.Clone(inBackup)
				if !withACL {
					delete(want, "sys:acl-token:backup")
					want["sys:acl-token:cluster"] = time.Minute
				}
				require.Zero(t, m.Tick(now), "records that ended")
				require.EqualValues(t, now, m.StateTime())
				require.Equal(t, want, timesLeft(t, m, now))
				checkedBackup(t, m)

				m.Tick(now + time.Hour)
				m.Tick(now + 2*time.Hour) // ends the marker of the expired instance
				require.Empty(t, timesLeft(t, m, now))
			})
		}
	}
}

// The session has a second left in the backup. Its client has renewed it since, and relies on the
// lock for a whole TTL.
func TestARestoreKeepsARenewal(t *testing.T) {
	const s = time.Second
	m := New(t)
	session(m, s, &command.SessionCreate{Id: "holder", Ttl: int64(10 * s)})
	session(m, s, &command.SessionCreate{Id: "next"})
	txnAt(m, s, acquire("lock", "holder"))
	m.Tick(10 * s)
	file := checkedBackup(t, m)
	m.At(10*s, command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "holder"})

	restoreAt(t, m, 12*s, file)
	m.Tick(20*s - 1)
	refusedWith(t, txnAt(m, 20*s-1, acquire("lock", "next")), command.Result_LOCK_HELD)
	m.Tick(20 * s)
	wantDelay(t, m, 20*s, "lock", "next", 0)
}

// Programs have written two keys again since the backup, in another order than that of their names.
func TestARestoreKeepsTheTTLOfARefreshedKey(t *testing.T) {
	const s = time.Second
	m := New(t)
	txnAt(m, s, setTTL("a", "v", 10*s), setTTL("b", "v", 10*s), setTTL("c", "v", 22*s))
	m.Tick(10 * s)
	file := checkedBackup(t, m)
	txnAt(m, 10*s, setTTL("a", "v", 20*s), setTTL("b", "v", 10*s), setTTL("newer", "v", 10*s))

	restoreAt(t, m, 12*s, file)
	checkedBackup(t, m)
	require.Equal(t, map[string]time.Duration{"kv:a": 18 * s, "kv:b": 8 * s, "kv:c": 13 * s}, timesLeft(t, m, 12*s))
	for _, deadline := range []time.Duration{20 * s, 25 * s, 30 * s} {
		require.Zero(t, m.Tick(deadline-1))
		require.EqualValues(t, 1, m.Tick(deadline), "keys that ended")
	}
}

// Two keys have been overdue for longer than the cluster exists, in another order than that of
// their names.
func TestARestoreOfOverdueKeysIntoANewCluster(t *testing.T) {
	from, m := New(t), New(t)
	txnAt(from, time.Hour, setTTL("b", "v", time.Second), setTTL("a", "v", 2*time.Second))
	txnAt(from, time.Hour+time.Minute, setTTL("longest", "v", command.MaxTTL))

	restoreAt(t, m, 5*time.Second, checkedBackup(t, from))
	checkedBackup(t, m)
	require.EqualValues(t, 2, m.Tick(5*time.Second), "keys that ended")
	require.GreaterOrEqual(t, timesLeft(t, m, 5*time.Second)["kv:longest"], command.MaxTTL)
}
