package api_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
)

func undoIndex(index uint64) string { return fmt.Sprint("/undo?index=", index) }

func rolledBack(t *testing.T, body []byte) (r wire.RolledBack) {
	t.Helper()
	require.NoError(t, json.Unmarshal(body, &r))
	return r
}

func TestUndoSelectsKeysByTheirExactNames(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	s.Post("/batch/set", `{"items":{"pool":"good","other":"good"}}`).Want(200)
	index := s.Post("/batch/set", `{"items":{"pool":"bad","pool_max":"bad"}}`).Index()
	for _, keys := range []string{`"poo"`, `"pool","other"`, `"pool","typo"`} {
		s.Post(undoIndex(index), `{"keys":[`+keys+`]}`).Want(404, "not_found")
	}
	for _, body := range []string{`{"keys":[]}`, `{"keys":[""]}`, `{"key":"pool"}`} {
		s.Post(undoIndex(index), body).Want(400, "bad_request")
	}
	for _, target := range []string{
		"/undo", undoIndex(1), undoIndex(index + 1), undoIndex(index) + "&key=pool", "/undo?index=10m",
	} {
		s.Post(target, "").Want(400, "bad_request")
	}
	require.Equal(t, index, l.Published())

	require.EqualValues(t, 1, s.Post(undoIndex(index), `{"keys":["pool","pool"]}`).Want(200).Uint("reverted"))
	require.JSONEq(t, `{"kv":{"pool":"good","pool_max":"bad","other":"good"},"services":{}}`,
		string(s.Get("/export").Body))
	s.Post(undoIndex(s.Post("/sessions", "{}").Index()), "").Want(404, "not_found")
}

func TestRollbackOfOneKey(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	secret, _ := l.Token(t, `{"keys":{"pool":"write"}}`, 0)
	to := s.Put("/kv/pool", "good", "X-Konsul-Token", admin).Index()
	s.Post("/batch/set", `{"items":{"pool":"bad","pool_max":"later"}}`, "X-Konsul-Token", admin).Want(200)
	for query, status := range map[string]int{
		"key=pool":          200,
		"key=pool_max":      403,
		"key=":              400,
		"key=pool&all":      400,
		"key=pool&prefix=p": 400,
	} {
		s.Post(fmt.Sprint("/rollback?", query, "&to=", to), "", "X-Konsul-Token", secret).Want(status)
	}
	require.Equal(t, "good", s.Get("/kv/pool", "X-Konsul-Token", admin).String("value"))
	s.Get("/kv/pool_max", "X-Konsul-Token", admin).Want(200)
}

func TestUndoNeedsPermissionOnlyForItsKeys(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	secret, _ := l.Token(t, `{"keys":{"a":"write","b":"write","shown":"read"}}`, 0)
	for i, test := range []struct {
		changed, query, body string
		status               int
	}{
		{changed: "a b", status: 200},
		{changed: "a shown", query: "&partial", status: 403},
		{changed: "a shown", body: `{"keys":["a"]}`, status: 200},
		{changed: "a shown", body: `{"keys":["a","shown"]}`, status: 403},
		{changed: "a vault", status: 403},
		{changed: "a vault", query: "&partial", status: 200},
		{changed: "vault", query: "&partial", status: 404},
		{changed: "a", body: `{"keys":["guess"]}`, status: 403},
	} {
		var items []string
		for key := range strings.FieldsSeq(test.changed) {
			items = append(items, fmt.Sprintf(`%q:"%d"`, key, i))
		}
		index := s.Post("/batch/set", `{"items":{`+strings.Join(items, ",")+"}}", "X-Konsul-Token", admin).Index()
		body := s.Post(undoIndex(index)+test.query, test.body, "X-Konsul-Token", secret).Want(test.status).Body
		require.NotContains(t, string(body), "vault")
		require.Equal(t, test.status == 200, l.Published() > index, test)
		require.Equal(t, test.status == 200 && test.query != "", rolledBack(t, body).Incomplete, test)
	}
	require.Equal(t, "3", s.Get("/kv/shown", "X-Konsul-Token", admin).String("value"))
}

func TestAResultNamesAColleaguesKeysAmongThousands(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	to := s.Put("/kv/p/y", "v").Index()
	s.Post("/apply?prefix=p/", manyItems(3000, "v"), "X-Konsul-Author", "pipeline").Want(200)
	const txn = `{"message":"why","then":[{"op":"delete","key":"p/y"},{"op":"set","key":"p/z","value":"v"}]}`
	index := s.Post("/txn", txn, "X-Konsul-Author", "bob").Index()
	for _, query := range []string{"&dry_run", ""} {
		keys := rolledBack(t, s.Post(rollbackTo(to)+query, "").Want(200).Body).Keys
		require.Len(t, keys, 102)
		for i, want := range []string{"p/y created", "p/z deleted"} {
			k := keys[100+i]
			require.Equal(t, fmt.Sprintln(want, index, "bob (unverified) why"),
				fmt.Sprintln(string(k.Key), k.Kind, k.Index, k.Author, k.Message))
		}
	}
}

func TestAResultNamesEachOfManyAuthors(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for author := range strings.SplitSeq("abcdefghijkl", "") {
		items := strings.ReplaceAll(manyItems(100, "v"), "p/", "p/"+author)
		s.Post("/batch/set", items, "X-Konsul-Author", author).Want(200)
	}
	require.Contains(t, string(s.Post(rollbackTo(1), "").Body), `"author":"l (unverified)"`)
}

func TestUndoDoesNotCrossARestore(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	index := s.Put("/kv/k", "v").Index()
	s.Put("/snapshot", string(s.Get("/snapshot").Want(200).Body)).Want(200)
	s.Post(undoIndex(index), "").Want(410, "compacted")
	s.Post(undoIndex(l.Published()), `{"keys":["k"]}`).Want(404, "not_found")
	s.Get("/kv/k").Want(200)
}
