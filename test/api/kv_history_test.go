package api_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
)

func TestTheVersionsOfAKeyWithTheirValues(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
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

	log, err := c.Changes().Log(t.Context(), client.LogOptions{Key: "a/k"})
	require.NoError(t, err)
	var got []string
	for _, change := range log.Changes {
		entry := client.Entry{Value: []byte("deleted")}
		if change.Kind != "deleted" {
			entry, err = c.Get(t.Context(), "a/k", client.At(change.Index))
			require.NoError(t, err)
		}
		got = append(got, fmt.Sprintf("%d %s", change.Index, entry.Value))
	}
	require.Equal(t, want, got)
	s.Get("/kv/a/k?history=true").Want(400, "bad_request")
}
