package api_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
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
