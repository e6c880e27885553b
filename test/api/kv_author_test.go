package api_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
)

func TestEveryWriteHasTheStatedName(t *testing.T) {
	t.Parallel()
	_, nodes := apitest.StartCluster(t, 3)
	for _, s := range nodes { // two of them forward
		first := s.Put("/kv/p/k", "first").Want(200).Index()
		for i, w := range []struct{ method, target, body string }{
			{"PUT", "/kv/p/k", "1"},
			{"POST", "/add?key=p/k&delta=1", ""},
			{"POST", "/txn", `{"then":[{"op":"set","key":"p/k","value":"txn"}]}`},
			{
				"POST", "/bulk",
				`{"ops":[{"op":"set","key":"p/k","value":"shared"},{"op":"set","key":"other","value":""}]}`,
			},
			{
				"POST", "/bulk",
				fmt.Sprintf(`{"ops":[{"op":"set","key":"p/k","value":"alone","idempotency_key":"%d"}]}`, first),
			},
			{"POST", "/apply?prefix=p/", `{"items":{"p/k":"applied"}}`},
			{"POST", rollbackTo(first), ""},
			{"DELETE", "/kv/p/k", ""},
			{"POST", "/import", `{"kv":{"p/k":"imported"}}`},
			{"DELETE", "/kv?prefix=p/", ""},
		} {
			name := fmt.Sprint("Zoë Li ", i)
			s.Do(w.method, w.target, w.body, wire.AuthorHeader, name).Want(200)
			newest := s.Get("/changes?key=p/k&limit=1").Want(200)
			require.Contains(t, string(newest.Body), fmt.Sprintf(`"author":%q`, name+wire.UnverifiedSuffix), w)
		}
	}
}

func TestAnInvalidStatedNameChangesNothing(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	longest := strings.Repeat("n", wire.MaxAuthorLen)
	for _, name := range []string{longest + "n", "a\tb", "a\u202eb", "a\u2028b", "a\u009bb", "a\x9bb"} {
		s.Put("/kv/k", "v", wire.AuthorHeader, name).Want(400, "bad_request")
		_, err := client.New(client.Config{Author: name})
		require.ErrorContains(t, err, "Config.Author")
	}
	twice := apitest.Raw(t, s, "PUT /kv/k HTTP/1.0\r\nX-Konsul-Author: ann\r\nX-Konsul-Author: bob\r\n\r\n")
	response, err := io.ReadAll(twice)
	require.NoError(t, err)
	require.Contains(t, string(response), "must have one value")
	s.Get("/kv/k").Want(404)
	s.Put("/kv/k", "v", wire.AuthorHeader, longest).Want(200)
}

func TestANodeThatRequiresTokensIgnoresAStatedName(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	const rules = `{"keys":{"":"write"}}`
	secret, tokenName := l.Token(t, rules, 0)
	s.Put("/kv/k", "v", wire.AuthorHeader, tokenName).Want(401)
	l.SetPolicy(t, "anonymous", rules)
	for _, name := range []string{"ann", "in\tvalid"} {
		s.Put("/kv/k", "v", wire.AuthorHeader, name, "X-Konsul-Token", secret).Want(200)
		require.Equal(t, tokenName, s.Get("/kv/k").String("author"))
		s.Put("/kv/k", "v", wire.AuthorHeader, name).Want(200)
		require.NotContains(t, s.Get("/kv/k").Want(200).Object(), "author")
	}
}

func TestAStatedNameHasNoSessionsOrIdempotencyKeysOfItsOwn(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	create := func(name string) string {
		return s.Post("/sessions", "{}", wire.AuthorHeader, name, "Idempotency-Key", "once").Want(201).String("id")
	}
	id := create("ann")
	require.Equal(t, id, create("bob"))
	require.Empty(t, s.Get("/sessions/" + id).Want(200).Object()["owner"], "a stated name owns a session")
}

func TestARepeatedRollbackFindsTheWriteOfItsStatedName(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	good := s.Put("/kv/p/k", "good").Index()
	bad := s.Put("/kv/p/k", "bad").Index()
	rollBack := func(name string) any {
		return s.Post(fmt.Sprint(rollbackTo(good), "&from=", bad), "", wire.AuthorHeader,
			name).Want(200).Object()["first_index"]
	}
	written := rollBack("ann")
	require.Equal(t, written, rollBack("ann"))
	require.NotEqual(t, written, rollBack("bob"))
}

func TestAStatedNameMayBeInLatin1(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/k", "v", wire.AuthorHeader, "Zo\xeb").Want(200)
	require.Equal(t, "Zoë (unverified)", s.Get("/kv/k").Want(200).String("author"))
	// The limit is that of the stored name.
	s.Put("/kv/k", "v", wire.AuthorHeader, strings.Repeat("\xeb", wire.MaxAuthorLen)).Want(400, "bad_request")
}
