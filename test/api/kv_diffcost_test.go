package api_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// comparedViews observes and disturbs the views of a server.
type comparedViews struct {
	// reads counts the searches for one key or annotation, and scanned the keys of scans.
	reads, scanned atomic.Int64
	// lostAfter, unless it is 0, is the number of the key at which the history lacks changes.
	lostAfter atomic.Int64
}

type comparedView struct {
	service.StateView
	all *comparedViews
}

func (v comparedView) KV(key []byte) (*record.KV, error) {
	v.all.reads.Add(1)
	return v.StateView.KV(key)
}

func (v comparedView) DeletedAt(ctx context.Context, key []byte) (uint64, error) {
	v.all.reads.Add(1)
	return v.StateView.DeletedAt(ctx, key)
}

func (v comparedView) Changed(ctx context.Context, o history.EntryOptions, fn func(history.KeyChange) error) error {
	left := v.all.lostAfter.Load()
	if left > 0 && o.Earlier == 0 {
		return history.ErrCompacted
	}
	return v.StateView.Changed(ctx, o, func(c history.KeyChange) error {
		left--
		if left == 0 {
			return history.ErrCompacted
		}
		return fn(c)
	})
}

func startCompared(t *testing.T) (*apitest.Server, *apitest.Local, *comparedViews) {
	t.Helper()
	l, views := apitest.NewLocal(t), new(comparedViews)
	node := &apitest.Node{Node: l}
	node.ViewFunc = func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
		v, info, err := l.View(ctx, o)
		return comparedView{counted{v, &views.scanned}, views}, info, err
	}
	return apitest.Start(t, apitest.Config{}, node, nil), l, views
}

// wholeDiff returns the differences of all pages.
func wholeDiff(s *apitest.Server, target string) (all []any) {
	for after := ""; ; {
		page := s.Get(target + after).Want(200).Object()
		all = append(all, page["differences"].([]any)...)
		if page["next"] == nil {
			return all
		}
		after = fmt.Sprint("&after=", page["next"])
	}
}

func TestADiffAndARollbackSearchNoSingleKeys(t *testing.T) {
	t.Parallel()
	s, l, views := startCompared(t)
	empty := l.Published()
	loaded := s.Post("/batch/set", manyItems(command.MaxOps, "v")).Index()
	s.Put("/kv/other", "v").Want(200)
	s.Delete("/kv?prefix=p/").Want(200)
	deleted := l.Published()
	for range 2 {
		for _, span := range [][2]uint64{{empty, loaded + 1}, {loaded, deleted}, {deleted - 1, deleted}} {
			target := fmt.Sprintf("/diff?prefix=p/&values&limit=100&from=%d&to=%d", span[0], span[1])
			require.Len(t, wholeDiff(s, target), command.MaxOps)
		}
		plan := s.Post(fmt.Sprint("/rollback?prefix=p/&dry_run=true&to=", loaded), "").Want(200)
		require.EqualValues(t, command.MaxOps, plan.Uint("restored"))
		require.Zero(t, views.reads.Load())
		require.Zero(t, views.scanned.Load())
		l.RaiseWatermark(t)
	}
}

func TestTheChangesGiveTheSameResultsAsTheStates(t *testing.T) {
	t.Parallel()
	s, l, views := startCompared(t)
	r := rand.New(rand.NewPCG(1, 0))
	first := l.Published()
	for i := range 80 {
		var ops []string
		for range 1 + r.IntN(8) {
			key, value := fmt.Sprintf("p/%02d", r.IntN(60)), strings.Repeat(fmt.Sprint(r.IntN(2)), 1000)
			switch n := r.IntN(30); {
			case n == 0:
				ops = append(ops, fmt.Sprintf(`{"op":"delete_prefix","key":%q}`, key[:3]))
			case n < 10:
				ops = append(ops, fmt.Sprintf(`{"op":"delete","key":%q}`, key))
			default:
				ops = append(ops, fmt.Sprintf(`{"op":"set","key":%q,"value":%q}`, key, value))
			}
		}
		s.Post("/txn", `{"then":[`+strings.Join(ops, ",")+`]}`).Want(200)
		if i == 50 {
			l.RaiseWatermark(t)
		}
	}
	for round := range 40 {
		from := first + r.Uint64N(l.Published()-first)
		to := from + 1 + r.Uint64N(l.Published()-from)*uint64(min(round%4, 1))
		diff := fmt.Sprintf("/diff?prefix=p/&values&limit=20&from=%d&to=%d", from, to)
		rollback := fmt.Sprintf("/rollback?prefix=p/&dry_run=true&to=%d&from=%d", from, to)
		views.lostAfter.Store(0)
		differences, plan := wholeDiff(s, diff), s.Post(rollback, "").Want(200).Object()
		for _, lostAfter := range []int64{1, 5} {
			views.lostAfter.Store(lostAfter)
			require.Equal(t, differences, wholeDiff(s, diff), diff)
			require.Equal(t, plan, s.Post(rollback, "").Want(200).Object(), rollback)
		}
	}
	require.Positive(t, views.reads.Load(), "the states were compared")
}
