package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

func rollbackTo(index uint64) string { return fmt.Sprint("/rollback?prefix=p/&to=", index) }

func TestRollbackRestoresRevertsAndDeletes(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	state := func() string { return string(s.Get("/export?prefix=p/").Want(200).Body) }
	same := s.Put("/kv/p/same", "v").Index()
	for _, key := range []string{"value", "flags?flags=7", "permanent", "gone/%FF%00?flags=9"} {
		s.Put("/kv/p/"+key, "\xfe").Want(200)
	}
	var items []string
	for i := range command.MaxOps {
		items = append(items, fmt.Sprintf(`"p/gone/%d":""`, i))
	}
	s.Post("/batch/set", `{"items":{`+strings.Join(items, ",")+"}}").Want(200)
	before := state()
	to := s.Delete("/kv?prefix=p/gone/").Uint("index") - 1
	for key, value := range map[string]string{
		"p/value":            "x",
		"p/flags":            "\xfe",
		"p/permanent?ttl=1h": "\xfe",
		"p/new":              "x",
		"q":                  "x",
	} {
		s.Put("/kv/"+key, value).Want(200)
	}
	after, from := state(), l.Published()

	const counts = `"restored":1025,"reverted":3,"deleted":1,"unchanged":1,"skipped":0,"conflicts":0,` +
		`"skipped_keys":[],"conflict_keys":[]`
	states := fmt.Sprintf(`{"from":%d,"to":%d,`, from, to)
	require.Contains(t, string(s.Post(rollbackTo(to)+"&dry_run", "").Body), states+counts)
	require.Equal(t, from, l.Published())
	writes := fmt.Sprintf(`"first_index":%d,"last_index":%d,"indexes":[%[1]d,%[2]d],`, from+1, from+2)
	require.Contains(t, string(s.Post(rollbackTo(to), "").Body), states+writes+counts)
	require.Equal(t, before, state())
	require.Equal(t, same, s.Get("/kv/p/same").Uint("modify_index"))
	s.Get("/kv/q").Want(200)
	s.Post(rollbackTo(from), "").Want(200)
	require.Equal(t, after, state())
	for _, bad := range []string{"/rollback?to=1", "/rollback?prefix=p/", rollbackTo(1 << 40)} {
		s.Post(bad, "").Want(400, "bad_request")
	}
}

// The prefix is too long for a line of the audit log, and the node has no audit log.
func TestRollbackOfALongPrefix(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	key := strings.Repeat("k", 2000)
	to := s.Put("/kv/"+key, "old").Index()
	s.Put("/kv/"+key, "new").Want(200)
	s.Post(fmt.Sprintf("/rollback?prefix=%s&to=%d", key, to), "").Want(200)
	require.Equal(t, "old", s.Get("/kv/"+key).String("value"))
}

func TestRollbackRespectsLocksAndDeadlines(t *testing.T) {
	t.Parallel()
	t.Run("above the watermark", func(t *testing.T) { rollBackLocksAndDeadlines(t, false) })
	t.Run("below the watermark", func(t *testing.T) { rollBackLocksAndDeadlines(t, true) })
}

func rollBackLocksAndDeadlines(t *testing.T, belowWatermark bool) {
	t.Helper()
	s, l := apitest.StartLocal(t)
	releases := s.Post("/sessions", "{}").String("id")
	deletes := s.Post("/sessions", `{"behavior":"delete"}`).String("id")
	for _, key := range []string{
		"expired?ttl=1m", "alive?ttl=1h", "ephemeral?acquire=" + deletes, "released?acquire=" + releases, "held",
	} {
		s.Put("/kv/p/"+key, "old").Want(200)
	}
	to := s.Delete("/kv?prefix=p/").Index() - 1
	s.Put("/kv/p/held?acquire="+releases, "new").Want(200)
	s.Put("/kv/p/later?acquire="+releases, "new").Want(200)
	l.Advance(10 * time.Minute)
	if belowWatermark {
		s.Delete("/sessions/" + deletes).Want(200)
		l.RaiseWatermark(t)
	}
	require.Contains(t, string(s.Post(rollbackTo(to), "").Body),
		`"skipped_keys":[{"key":"p/ephemeral"},{"key":"p/expired"},{"key":"p/held"},{"key":"p/later"}]`)
	require.JSONEq(t, `{"kv":{"p/alive":{"value":"old","ttl":"50m0s"},`+
		`"p/held":"new","p/later":"new","p/released":"old"},"services":{}}`, string(s.Get("/export").Body))
	require.NotContains(t, s.Get("/kv/p/released").Object(), "session")
}

func TestOnlyAnEarlierDeadlineIsADifference(t *testing.T) {
	// Between the two writes, cluster time advances by 10 minutes.
	for name, wall := range map[string]time.Duration{
		"steady clock":   10 * time.Minute,
		"clock set back": 10*time.Minute - 10*time.Second,
		"outage":         2 * time.Hour,
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				for _, route := range []string{"/rollback?prefix=p/&to=%[1]d&from=%[2]d", "/undo?index=%[2]d"} {
					revertTTLs(t, route, wall)
				}
			})
		})
	}
}

func revertTTLs(t *testing.T, route string, wall time.Duration) {
	t.Helper()
	for ttl, left := range map[string]string{"1m": "50m0s", "1h": "1h0m0s", "2h": "2h0m0s"} {
		differs := ttl == "1m"
		s, l := apitest.StartLocal(t)
		to := s.Put("/kv/p/k?ttl=1h", "v").Index()
		time.Sleep(wall)
		l.Advance(10 * time.Minute)
		change := s.Put("/kv/p/k?ttl="+ttl, "v").Index()
		require.Equal(t, differs, len(differences(s.Get(fmt.Sprint("/diff?from=", to)))) == 1, ttl)
		for range 2 { // a repetition writes nothing
			result := s.Post(fmt.Sprintf(route, to, change), "").Want(200)
			require.Equal(t, differs, result.Uint("reverted") == 1, ttl)
			require.Equal(t, differs, strings.Contains(string(result.Body), fmt.Sprintf(`"index":%d,`, change)), ttl)
			require.Zero(t, result.Uint("conflicts"), ttl)
			require.Contains(t, string(s.Get("/export").Body), `"ttl":"`+left, ttl)
			require.LessOrEqual(t, s.Get("/kv/p/k").Uint("modify_index"), change+1, ttl)
		}
	}
}

func TestAnUndoIsNotDoneWhileTheKeyHasTheWrongTTL(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/p/k?ttl=1h", "good").Want(200)
	change := s.Put("/kv/p/k?ttl=1h", "bad").Index()
	s.Put("/kv/p/k?ttl=1m", "good").Want(200)
	require.EqualValues(t, 1, s.Post(undoIndex(change), "").Uint("conflicts"))
}

func TestRollbackKeepsConcurrentWrites(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	to := s.Post("/batch/set", `{"items":{"p/a":"1","p/b":"1","p/quiet":"1"}}`).Index()
	s.Delete("/kv?prefix=p/").Want(200)
	from := s.Post("/batch/set", `{"items":{"p/b":"2","p/c":"2"}}`).Index()
	s.Post("/batch/set", `{"items":{"p/a":"3","p/b":"3","p/c":"3"}}`).Want(200)
	for range 2 { // the writes of the first attempt are no conflicts
		a := s.Post(fmt.Sprint(rollbackTo(to), "&from=", from), "")
		require.Contains(t, string(a.Body),
			`"restored":1,"reverted":0,"deleted":0,"unchanged":0,"skipped":0,"conflicts":3`)
		require.JSONEq(t, `{"kv":{"p/a":"3","p/b":"3","p/c":"3","p/quiet":"1"},"services":{}}`,
			string(s.Get("/export").Body))
	}
}

func TestRollbackNeedsTheWholePrefix(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"p/":"write","p/hidden":"deny"}}`, 0)
	s.Put("/kv/p/own/k", "v", "X-Konsul-Token", secret).Want(200)
	s.Post(rollbackTo(1)+"&dry_run", "", "X-Konsul-Token", secret).Want(403, "forbidden")
	require.EqualValues(t, 1, s.Post("/rollback?prefix=p/own/&to=1", "", "X-Konsul-Token", secret).Uint("deleted"))
}

// The target of the rollback expires before the rollback is repeated.
func TestAnInterruptedRollbackKeepsItsHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := &apitest.Local{
			Machine: fsmtest.Open(t, mvcc.Options{
				InMemory: true,
				History:  mvcc.History{NoWatermarkDelay: true, Limits: history.Limits{Retention: time.Minute}},
			}),
		}
		l.Storage = l.DB
		trimAfter := func(d time.Duration) {
			l.RaiseWatermark(t)
			time.Sleep(d)
		}
		const keys = 3
		writes := 0
		s := apitest.Start(t, apitest.Config{}, &apitest.Node{
			Node: l,
			ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
				writes++
				if writes == 2*keys+1 { // the last chunk
					return nil, raftstore.ErrOutcomeUnknown
				}
				return l.Apply(ctx, p)
			},
		}, nil)
		largest := strings.Repeat("v", command.MaxValueLen)
		for i := range keys {
			s.Put(fmt.Sprint("/kv/p/", i), largest).Want(200)
		}
		to := s.Delete("/kv?prefix=p/").Index() - 1
		s.Post(rollbackTo(to), "").Want(504)
		trimAfter(5 * time.Minute)
		require.Contains(t, string(s.Post(rollbackTo(to), "").Body),
			`"restored":1,"reverted":0,"deleted":0,"unchanged":2`)
		trimAfter(11 * time.Minute)
		require.Greater(t, s.Post(rollbackTo(to), "").Want(410, "compacted").Uint("oldest_index"), to)

		// A drop of the history has precedence.
		to = l.Published()
		l.DB.History().Keep(to, time.Hour)
		l.DropHistory()
		s.Put("/kv/q", "v").Want(200)
		s.Post(rollbackTo(to), "").Want(410, "compacted")
	})
}

func TestChangesCanBeUndoneInReverseOrder(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/p/0", "old").Want(200)
	first := s.Post("/apply?prefix=p/", manyItems(2, "first"))
	second := s.Post("/apply?prefix=p/&prune", manyItems(1, "second"))
	s.Post(undoOf(second), "").Want(200)
	require.Zero(t, s.Post(undoOf(first)+"&dry_run", "").Uint("conflicts"))
	s.Post(undoOf(first), "").Want(200)
	require.JSONEq(t, `{"kv":{"p/0":"old"},"services":{}}`, string(s.Get("/export").Body))
}

func TestRollbackKeepsAnEqualValueThatIsInUse(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{}, l, nil)
	session := s.Post("/sessions", "{}").String("id")
	to := l.Published()
	for _, key := range []string{"busy", "locked", "renewed?ttl=1h"} {
		s.Put("/kv/p/"+key, "v").Want(200)
	}
	from := l.Published()
	s.Put("/kv/p/locked?acquire="+session, "v").Want(200)
	s.Put("/kv/p/renewed?ttl=1h", "v").Want(200)
	busy := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			s.Put("/kv/p/busy", "v")
			return l.Apply(ctx, p)
		},
	}, nil)
	require.EqualValues(t, 3, busy.Post(fmt.Sprint(rollbackTo(to), "&from=", from), "").Uint("conflicts"))
}

func TestRollbackDoesNotCrossARestore(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	s.Put("/kv/p/k", "restored").Want(200)
	backup := string(s.Get("/snapshot").Want(200).Body)
	to := s.Put("/kv/p/k", "replaced").Index()
	racing := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			if o.At == to {
				defer s.Put("/snapshot", backup)
			}
			return l.View(ctx, o)
		},
	}, nil)
	racing.Post(rollbackTo(to), "").Want(410, "compacted")
	s.Post(fmt.Sprint("/apply?prefix=p/&from=", to), manyItems(1, "")).Want(410, "compacted")
	require.Equal(t, "restored", s.Get("/kv/p/k").String("value"))
}

func TestTheUndoOfOneChangeWritesAllOrNothing(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	for _, key := range []string{"user", "password", "cache?ttl=1m"} {
		s.Put("/kv/p/"+key, "old").Want(200)
	}
	index := s.Delete("/kv?prefix=p/").Index()
	undo := undoIndex(index)
	l.Advance(time.Hour)
	require.EqualValues(t, 2, s.Post(undo+"&dry_run", "").Uint("restored"), "an expired key withholds nothing")

	s.Put("/kv/p/password", "later").Want(200)
	require.EqualValues(t, 1, s.Post(undo, "").Uint("withheld"))
	s.Get("/kv/p/user").Want(404)
	s.Post(undo+"&partial", "").Want(200)
	require.JSONEq(t, `{"kv":{"p/user":"old","p/password":"later"},"services":{}}`, string(s.Get("/export").Body))
}

func TestARepairByHandIsNoPartOfARollback(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Post("/batch/set", manyItems(2, "v")).Want(200)
	index := s.Delete("/kv?prefix=p/").Index()
	s.Put("/kv/p/0", "v").Want(200)
	s.Put("/kv/p/later", "v").Want(200)
	undo := undoIndex(index)
	first := s.Post(undo, "").Want(200)
	want := rolledBack(t, first.Body)
	want.Repeated = true
	require.Equal(t, want, rolledBack(t, s.Post(undo, "").Body), "a retry has the same result")
	s.Post(undoOf(first), "").Want(200)
	require.JSONEq(t, `{"kv":{"p/0":"v","p/later":"v"},"services":{}}`, string(s.Get("/export").Body))
}
