package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// editTwice writes three versions of a key, and returns the request that merges the second away.
func editTwice(s *apitest.Server, key, before, after, now string) string {
	s.Put("/kv/"+key, before).Want(200)
	index := s.Put("/kv/"+key, after).Want(200).Index()
	s.Put("/kv/"+key, now).Want(200)
	return undoIndex(index) + "&merge"
}

func TestMergeStoresItsPreviewOnAnyNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := apitest.StartCluster(t, 3)
		merge := editTwice(nodes[0], "k", "a\nb\nc", "BAD\nb\nc", "BAD\nb\nlater")
		preview := nodes[1].Post(merge+"&dry_run", "").Want(200)
		require.Regexp(t, `"before":.*"BAD\\nb\\nlater".*"after":.*"a\\nb\\nlater"`, string(preview.Body))
		confirmed := fmt.Sprint(merge, "&merge_at=", preview.Uint("merge_at"))

		nodes[0].Put("/kv/k", "BAD\nb\nunseen").Want(200)
		require.EqualValues(t, 1, nodes[2].Post(confirmed, "").Want(409, "withheld").Uint("conflicts"))
		require.Equal(t, "BAD\nb\nunseen", nodes[0].Get("/kv/k").String("value"))

		nodes[0].Put("/kv/k", "BAD\nb\nlater").Want(200)
		written := nodes[2].Post(confirmed, "").Want(200).Uint("last_index")
		for _, retry := range []string{confirmed, merge} {
			result := rolledBack(t, nodes[1].Post(retry, "").Want(200).Body)
			require.True(t, result.Repeated)
			require.Equal(t, written, result.LastIndex)
		}
		require.Equal(t, "a\nb\nlater", nodes[0].Get("/kv/k").String("value"))
	})
}

func TestMergeSaysWhyItRefusesAKey(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	half := strings.Repeat("x", client.MaxValueLen/2)
	for _, c := range []struct{ key, before, after, now, reason string }{
		{"overlap", "a\nb", "a\nB", "a\nX", "overlap near line 2"},
		{"binary", "a\n\x00\nc", "A\n\x00\nc", "A\n\x00\nC", "not text"},
		{"leased?ttl=1h", "a\nb\nc", "A\nb\nc", "A\nb\nC", "TTL"},
		{"large", half + "\nb\nc", "a\nb\nc", "a\nb\n" + half, "too large"},
		{
			"moved.yaml", "secret: 1\nb: 2\n", "b: 2\n", "b: 2\nsecret: 3\n",
			"line 3 of the merged value does not parse as YAML",
		},
		{
			"spring/data", "secret: 1\nb: 2\n", "b: 2\n", "b: 2\nsecret: 3\n",
			"line 3 of the merged value does not parse as YAML",
		},
	} {
		merge := editTwice(s, c.key, c.before, c.after, c.now)
		newest := l.Published()
		body := s.Post(merge, "").Want(409, "withheld").Body
		result := rolledBack(t, body)
		require.Contains(t, result.ConflictKeys[0].NotMerged, c.reason)
		require.NotContains(t, string(body), "secret")
		require.Equal(t, newest, l.Published())
		require.Equal(t, result.Unparsable, s.Post(merge+"&no_verify", "").Uint("reverted"))
	}
	for _, query := range []string{"&merge&merge_at=2", "&merge&merge_at=9999", "&merge_at=5", "&no_verify"} {
		s.Post(undoIndex(l.Published())+query, "").Want(400, "bad_request")
	}
}

func TestMergeWritesAllKeysOrNone(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Post("/batch/set", `{"items":{"file":"a\nb\nc","plain":"good"}}`).Want(200)
	merge := undoIndex(s.Post("/batch/set", `{"items":{"file":"A\nb\nc","plain":"bad","new":"1"}}`).Index()) + "&merge"
	s.Post("/batch/set", `{"items":{"file":"A\nb\nC","new":"2"}}`).Want(200)
	require.EqualValues(t, 2, s.Post(merge, "").Want(409, "withheld").Uint("withheld"))
	s.Post(merge+"&partial", "").Want(200)
	require.JSONEq(t, `{"kv":{"file":"a\nb\nC","plain":"good","new":"2"},"services":{}}`, string(s.Get("/export").Body))
}

func TestMergeOfFlags(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, c := range []struct{ before, after, now, want, conflicts uint64 }{
		{1, 2, 2, 1, 0}, {1, 1, 3, 3, 0}, {1, 2, 1, 1, 0}, {1, 2, 3, 3, 1},
	} {
		s.Put(fmt.Sprint("/kv/k?flags=", c.before), "a\nb\nc").Want(200)
		index := s.Put(fmt.Sprint("/kv/k?flags=", c.after), "A\nb\nc").Index()
		s.Put(fmt.Sprint("/kv/k?flags=", c.now), "A\nb\nC").Want(200)
		require.Equal(t, c.conflicts, s.Post(undoIndex(index)+"&merge", "").Uint("conflicts"), c)
		require.Equal(t, c.want, s.Get("/kv/k").Uint("flags"), c)
	}
}

func TestMergeBoundsItsWork(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	const keys = 17
	setAll := func(value string) uint64 {
		var items []string
		for i := range keys {
			items = append(items, fmt.Sprintf(`"%d":%q`, i, value))
		}
		return s.Post("/batch/set", `{"items":{`+strings.Join(items, ",")+"}}").Want(200).Index()
	}
	setAll("a\nb\n")
	index := setAll("A\nb\n")
	for i := range keys {
		s.Put(fmt.Sprint("/kv/", i), "A\nb\n"+strings.Repeat("x", 500<<10)).Want(200)
	}
	result := rolledBack(t, s.Post(undoIndex(index)+"&merge", "").Want(409, "withheld").Body)
	require.Len(t, result.ConflictKeys, 1)
	require.Contains(t, result.ConflictKeys[0].NotMerged, "name fewer keys")
}

func TestMergeRevealsNoHiddenOrDroppedValue(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	weak, _ := l.Token(t, `{"keys":{"own":"write"}}`, 0)
	var indexes []uint64
	for _, value := range []string{"a\nb\nc", "A\nb\nc", "A\nb\nC"} {
		items := fmt.Sprintf(`{"items":{"own":%q,"vault":%q}}`, value, value+"vault")
		indexes = append(indexes, s.Post("/batch/set", items, "X-Konsul-Token", admin).Index())
	}
	preview := undoIndex(indexes[1]) + "&merge&dry_run"
	s.Post(preview, "", "X-Konsul-Token", weak).Want(403)
	s.Post(preview, `{"keys":["vault"]}`, "X-Konsul-Token", weak).Want(403)
	require.NotContains(t, string(s.Post(preview+"&partial", "", "X-Konsul-Token", weak).Want(200).Body), "vault")
	l.DropHistory()
	s.Post(preview, "", "X-Konsul-Token", admin).Want(410, "compacted")
}
