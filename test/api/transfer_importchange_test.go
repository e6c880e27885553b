package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

func TestAnImportIsOneChangeAndOverwritesAWriteBetweenItsParts(t *testing.T) {
	t.Parallel()
	other, l := apitest.StartLocal(t)
	l.BeginLargeChange()
	s := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			other.Put("/kv/k2999", fmt.Sprint(l.Published())).Want(200)
			return l.Apply(ctx, p)
		},
	}, nil)
	a := s.Post("/import", importDocument(3000)).Want(200)
	require.EqualValues(t, 3000, a.Uint("kv"))
	require.Equal(t, "v2999", s.Get("/kv/k2999").String("value"))
	require.EqualValues(t, 2999, other.Post(undoIndex(a.Uint("first_index")), "").Want(200).Uint("deleted"))
}

func TestAnImportWritesLockedKeysAndRenewsTTLs(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{}, l, nil)
	session := s.Post("/sessions", "{}").String("id")
	for _, key := range []string{"held?acquire=" + session, "ttl?ttl=9h", "lasts?ttl=9h", "flags?flags=1", "same"} {
		s.Put("/kv/"+key, "old").Want(200)
	}
	withTokens := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	secret, _ := l.Token(t, `{"data":"write"}`, 0)
	const keys = `{"held":"new","ttl":{"value":"old","ttl":"1h0m0s"},"lasts":"old","flags":"old","same":"old"}`
	a := withTokens.Post("/import", `{"kv":`+keys+`}`, "X-Konsul-Token", secret).Want(200)
	require.Contains(t, string(a.Body), `"created":0,"updated":4,"unchanged":1`)
	require.JSONEq(t, `{"services":{},"kv":`+keys+`}`, string(s.Get("/export").Body))
	require.Equal(t, session, s.Get("/kv/held").String("session"))
}

func TestAnImportWithFromKeepsLaterWrites(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/other", "").Want(200)
	target := fmt.Sprint("/import?from=", s.Post("/import?dry_run", importDocument(3000)).Want(200).Uint("from"))
	s.Put("/kv/k1000", "theirs").Want(200)
	a := s.Post(target, importDocument(3000)).Want(409, "withheld")
	require.EqualValues(t, 2999, a.Uint("withheld"))
	require.JSONEq(t, `{"kv":{"k1000":"theirs","other":""},"services":{}}`, string(s.Get("/export").Body))

	// The node sees a later part only after it has written the first.
	s.Delete("/kv/k1000").Want(200)
	s.Put("/kv/k2000", "theirs").Want(200)
	a = s.Post(target, importDocument(3000)).Want(200)
	require.EqualValues(t, 2999, a.Uint("created"))
	require.EqualValues(t, 1, a.Uint("conflicts"))
	require.Equal(t, "theirs", s.Get("/kv/k2000").String("value"))
}

func TestAnImportFailsForAKeyThatAppears(t *testing.T) {
	t.Parallel()
	other, l := apitest.StartLocal(t)
	s := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			other.Put("/kv/k5", "theirs").Want(200)
			return l.Apply(ctx, p)
		},
	}, nil)
	require.Equal(t, "k5", s.Post("/import?on_conflict=fail", importDocument(10)).Want(409, "exists").String("key"))
	require.Equal(t, "theirs", s.Get("/kv/k5").String("value"))
	s.Get("/kv/k4").Want(404)
}

func TestAKeyThatAnImportRepeatsUnnoticedKeepsItsFirstValue(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	var doc strings.Builder
	for i := range 1 << 18 { // the node remembers no more keys, and the prefix leaves these out
		fmt.Fprintf(&doc, `"%x":"",`, i)
	}
	doc.WriteString(`"p/twice":"first","p/between":"","p/twice":"second"`)
	n.failAt(20) // instead of proposing forever
	a := n.Post("/import?prefix=p/&on_conflict=skip", `{"kv":{`+doc.String()+`}}`).Want(200)
	require.Equal(t, []uint64{2, 1}, []uint64{a.Uint("created"), a.Uint("skipped")})
	require.Equal(t, "first", n.Get("/kv/p/twice").String("value"))
	require.EqualValues(t, 2, n.Post(undoOf(a), "").Want(200).Uint("deleted"))
}

func TestTheCheckOfAFileReadsOnlyTheKeysThatHaveChanged(t *testing.T) {
	t.Parallel()
	s, l, views := startCompared(t)
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	defer c.CloseIdleConnections()
	const count = 500
	for name, from := range map[string]func() uint64{
		"no from":      func() uint64 { return 0 },
		"no write":     l.Published,
		"other writes": func() uint64 { return s.Put("/kv/other", "").Want(200).Index() - 1 },
	} {
		s.Delete("/kv?prefix=k").Want(200)
		o := client.ImportOptions{From: client.Point{Index: from()}}
		views.reads.Store(0)
		r, err := c.Backups().Import(t.Context(), strings.NewReader(importDocument(count)), o)
		require.NoError(t, err, name)
		require.EqualValues(t, count, r.Created, name)
		require.EqualValues(t, count, views.reads.Load(), "%s: only the write reads the keys", name)
	}
}

func TestTheCheckOfAFileFindsAConflictInItsLastPart(t *testing.T) {
	t.Parallel()
	const count, key = command.MaxOps + 2, "/kv/k1025"
	put := func(s *apitest.Server) { s.Put(key, "theirs").Want(200) }
	for name, change := range map[string]func(*apitest.Server, *comparedViews){
		"a write":    func(s *apitest.Server, _ *comparedViews) { put(s) },
		"a deletion": func(s *apitest.Server, _ *comparedViews) { s.Delete("/kv?prefix=k102").Want(200) },
		"a TTL":      func(s *apitest.Server, _ *comparedViews) { s.Put(key+"?ttl=1h", "old").Want(200) },
		"a lock": func(s *apitest.Server, _ *comparedViews) {
			s.Put(key+"?acquire="+s.Post("/sessions", "{}").String("id"), "old").Want(200)
		},
		"after many others": func(s *apitest.Server, _ *comparedViews) {
			s.Post("/batch/set", strings.ReplaceAll(manyItems(command.MaxOps, "v"), "p/", "a/")).Want(200)
			put(s)
		},
		"a gap in the history": func(s *apitest.Server, views *comparedViews) {
			put(s)
			views.lostAfter.Store(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _, views := startCompared(t)
			c, err := client.New(client.Config{Addresses: []string{s.URL}})
			require.NoError(t, err)
			defer c.CloseIdleConnections()
			o := client.ImportOptions{From: client.Point{Index: s.Put(key, "old").Want(200).Index()}}
			change(s, views)
			r, err := c.Backups().Import(t.Context(), strings.NewReader(importDocument(count)), o)
			require.ErrorIs(t, err, client.ErrWithheld)
			require.Equal(t, []uint64{1, count - 1}, []uint64{r.Conflicts, r.Withheld})
			s.Get("/kv/k0").Want(404)
		})
	}
}

func TestABriefDryRunFindsTheConflictsOfAPartialImport(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	from := s.Put("/kv/other", "").Want(200).Index()
	s.Put("/kv/k", "theirs").Want(200)
	target := fmt.Sprint("/import?dry_run=true&partial=true&from=", from)
	plan := s.Post(target, `{"kv":{"k":"ours"}}`, "Prefer", "return=minimal").Want(200)
	require.EqualValues(t, 1, plan.Uint("conflicts"))
}
