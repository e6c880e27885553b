package api_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/service"
)

func TestHistoryOfAKey(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	var want []string
	did := func(a *apitest.Response, what string) {
		want = append([]string{fmt.Sprint(a.Want(200).Index(), " ", what)}, want...)
		s.Put("/kv/a/k2", "another key").Want(200)
	}
	did(s.Put("/kv/a/k", "one"), "one")
	did(s.Put("/kv/a/k", "\xff\x00"), "\xff\x00")
	did(s.Delete("/kv/a/k"), "deleted")
	did(s.Put("/kv/a/k", "three"), "three")
	did(s.Delete("/kv?prefix=a/"), "deleted")
	s.Delete("/kv?prefix=a").Want(200)

	for limit := 1; limit <= 6; limit++ {
		var got []string
		for options := []client.ReadOption{}; ; {
			h, err := c.History(t.Context(), "a/k", limit, options...)
			require.NoError(t, err)
			require.Len(t, h.Versions, min(limit, len(want)-len(got)))
			for _, v := range h.Versions {
				if v.Deleted {
					v.Entry.Value = []byte("deleted")
				}
				got = append(got, fmt.Sprintf("%d %s", v.Index, v.Entry.Value))
			}
			if h.Next == 0 {
				break
			}
			options = []client.ReadOption{client.At(h.Next)}
		}
		require.Equal(t, want, got)
	}
	require.Empty(t, s.Get("/kv/a/?history").Want(200).Object()["versions"])
	for _, query := range []string{"history&raw", "history&limit=0", "history&limit=1001", "limit=0"} {
		s.Get("/kv/a/k?"+query).Want(400, "bad_request")
	}
}

func TestHistoryOfLargeValuesComesInPages(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for range 5 {
		s.Put("/kv/k", strings.Repeat("x", 512<<10)).Want(200)
	}
	var h client.History
	require.NoError(t, json.Unmarshal(s.Get("/kv/k?history").Want(200).Body, &h))
	require.Equal(t, 4, len(h.Versions))
	require.NotZero(t, h.Next)
}

func TestHistoryNeedsRead(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"":"list","k":"write"}}`, 0)
	s.Put("/kv/k", "v", "X-Konsul-Token", secret).Want(200)
	s.Delete("/kv/k", "X-Konsul-Token", secret).Want(200)
	require.Len(t, s.Get("/kv/k?history", "X-Konsul-Token", secret).Want(200).Object()["versions"], 2)
	s.Get("/kv/other?history", "X-Konsul-Token", secret).Want(403)
}
