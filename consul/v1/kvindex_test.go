package v1_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// waits reports whether a blocking read with an index waits until its time is over.
func waits(s *apitest.Server, target string, index uint64) bool {
	begin := time.Now()
	s.Get(fmt.Sprintf("%sindex=%d&wait=1s", target, index))
	return time.Since(begin) >= time.Second
}

// replaceState installs a snapshot of the node's own state, which has no history. If continueAt is
// not 0, the snapshot is that of a restore at this index.
func replaceState(t *testing.T, l *apitest.Local, continueAt uint64) {
	t.Helper()
	installState(t, l, l, continueAt)
}

// installState is replaceState with the state of another node.
func installState(t *testing.T, l, from *apitest.Local, continueAt uint64) {
	t.Helper()
	state, err := from.DB.Snapshot(from.Published())
	require.NoError(t, err)
	file := new(bytes.Buffer)
	_, err = state.WriteTo(t.Context(), file, snapshot.Header{ClusterID: "test", Format: l.Format()})
	state.Close()
	require.NoError(t, err)
	if continueAt > 0 {
		r, err := snapshot.NewReader(file)
		require.NoError(t, err)
		file = new(bytes.Buffer)
		_, err = snapshot.Copy(file, mvcc.Continued(r, continueAt))
		require.NoError(t, err)
	}
	require.NoError(t, l.FSM.Restore(io.NopCloser(file)))
}

func TestTheIndexOfKeysChangesOnlyWithThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := startConsul(t)
		txn := func(ops ...*command.Op) uint64 {
			return l.Apply0(&command.Txn{Then: ops}, command.Type_TYPE_TXN).Index
		}
		put := txn(fsmtest.Set("p/a", "1"), fsmtest.Set("p/b", "1"), fsmtest.Set("p/c/d", "1"), fsmtest.Set("q/a", "1"))
		deleted := txn(fsmtest.Delete("p/b"))
		tree := txn(fsmtest.DeletePrefix("q"))
		s.Put("/kv/t/a?ttl=1s", "1").Want(200)
		l.Advance(time.Second)
		expired := l.Published()
		want := map[string]uint64{
			"/v1/kv/p/a?": put, "/v1/kv/p/b?": deleted, "/v1/kv/p/?": 1, "/v1/kv/q/a?": tree,
			"/v1/kv/p/?recurse&": deleted, "/v1/kv/p/?keys&separator=/&": deleted, "/v1/kv/p/c?keys&": put,
			"/v1/kv/q/?recurse&": tree, "/v1/kv/t?recurse&": expired, "/v1/kv/none?recurse&": 1,
		}
		txn(fsmtest.Set("other", "1"))
		txn(fsmtest.Delete("other"), fsmtest.Delete("p/none"))
		txn(fsmtest.Delete("p/a"), fsmtest.CAS(fsmtest.Set("other", "1"), 1)) // refused
		for _, state := range []string{"with history", "without history"} {
			for target, at := range want {
				require.Equal(t, at, consulIndex(t, s.Get(target)), "%s %s", target, state)
				require.True(t, waits(s, target, at), "%s %s", target, state)
				require.False(t, at > 1 && waits(s, target, at-1), "%s %s", target, state)
			}
			for _, native := range []string{"/kv/p/b?", "/kv?prefix=p/&"} {
				require.True(t, waits(s, native, deleted), "%s %s", native, state)
				require.False(t, waits(s, native, put), "%s %s", native, state)
			}
			replaceState(t, l, 0)
		}

		const restored = 1000
		replaceState(t, l, restored)
		for _, target := range []string{"/v1/kv/p/?recurse&", "/v1/kv/none?"} {
			require.EqualValues(t, restored, consulIndex(t, s.Get(target)), target)
			require.False(t, waits(s, target, restored-1), target)
			require.True(t, waits(s, target, restored), target)
		}
		require.True(t, waits(s, "/v1/kv/p/a?", put))
		require.False(t, waits(s, "/v1/kv/p/a?", put+1), "the restore has undone a write")
	})
}

func TestAHiddenKeyDoesNotChangeAnIndex(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: withV1}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"p/":"read","p/hidden":"deny"}}`, 0)
	put := l.Apply0(&command.Txn{Then: []*command.Op{fsmtest.Set("p/a", "1")}}, command.Type_TYPE_TXN).Index
	for _, op := range []*command.Op{fsmtest.Set("p/hidden", "1"), fsmtest.Delete("p/hidden")} {
		l.Apply0(&command.Txn{Then: []*command.Op{op}}, command.Type_TYPE_TXN)
		require.Equal(t, put, consulIndex(t, s.Get("/v1/kv/p/?recurse&token="+secret)))
	}
}
