package api_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/service"
)

func TestSearchFindsPartsOfNames(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	writer, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	reader, _ := l.Token(t, `{"keys":{"":"list","b/":"deny"}}`, 0)
	for _, key := range []string{"a/DB/url", "a/x", "b/db", "c/mydb", "d/%C3%84", "e%fe", "e%ff"} {
		s.Put("/kv/"+key, "v", "X-Konsul-Token", writer).Want(200)
	}
	c := clientOf(t, s, reader, nil)
	for part, want := range map[string]string{"dB": "a/DB/url c/mydb", "ä": "d/Ä", "\xff": "e\xff", "none": ""} {
		var got []string
		for key, err := range c.Keys(t.Context(), client.ListOptions{Contains: part, PageSize: 1}) {
			require.NoError(t, err)
			got = append(got, key)
		}
		require.Equal(t, want, strings.Join(got, " "))
	}
	next := s.Get("/kv?contains=db&limit=1", "X-Konsul-Token", reader).Want(200).String("next")
	require.Equal(t, "a/x", next, "the cursor is the last examined key that the token may list")
	s.Get("/kv?contains=db&separator=/", "X-Konsul-Token", reader).Want(400, "bad_request")
}
