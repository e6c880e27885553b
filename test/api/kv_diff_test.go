package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// differences returns the kind and the key of each difference in a response.
func differences(a *apitest.Response) (all []string) {
	for _, element := range a.Want(200).Object()["differences"].([]any) {
		d := element.(map[string]any)
		all = append(all, fmt.Sprint(d["kind"], " ", d["key"]))
	}
	return all
}

func TestDiffListsTheKeysThatDiffer(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Post("/batch/set", manyItems(command.MaxOps, "")).Want(200) // more than one batch of names
	from := s.Post("/batch/set", `{"items":{"p/flags":"1","p/gone":"1","p/same":"1","p/value":"1"}}`).Index()
	s.Put("/kv/p/flags?flags=1", "1").Want(200)
	s.Delete("/kv?prefix=p/g").Want(200)
	to := s.Post("/batch/set", `{"items":{"p/":"","p/same":"1","p/value":"2","q":"2"}}`).Index()
	s.Put("/kv/p/later", "v").Want(200)

	target := fmt.Sprintf("/diff?prefix=p/&limit=3&from=%d&to=%d", from, to)
	page := s.Get(target)
	require.Equal(t, []string{"created p/", "updated p/flags", "deleted p/gone"}, differences(page))
	require.NotContains(t, string(page.Body), `"value"`)
	page = s.Get(target + "&values&after=" + page.String("next"))
	require.Equal(t, []string{"updated p/value"}, differences(page))
	require.Regexp(t, `"before":.*"value":"1".*"after":.*"value":"2".*"next":null`, string(page.Body))
	for _, bad := range []string{"", "?from=x", "?from=2&to=1", "?from=999", "?from=1&to=999"} {
		s.Get("/diff"+bad).Want(400, "bad_request")
	}
}

func TestDiffShowsOnlyReadableKeys(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	writer, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	reader, _ := l.Token(t, `{"keys":{"p/1":"read","p/2":"list"}}`, 0)
	written := s.Post("/batch/set", manyItems(4, "v"), "X-Konsul-Token", writer).Index()
	author := s.Get("/kv/p/1", "X-Konsul-Token", writer).String("author")
	require.Equal(t, []string{"created p/1"}, differences(s.Get("/diff?from=1", "X-Konsul-Token", reader)))
	s.Delete("/kv?prefix=p/", "X-Konsul-Token", writer).Want(200)
	page := s.Get(fmt.Sprint("/diff?from=", written), "X-Konsul-Token", reader)
	require.Equal(t, []string{"deleted p/1"}, differences(page))
	require.Contains(t, string(page.Body), fmt.Sprintf(`"author":%q`, author))
}

// Values that are equal again produce no difference, but reading them is work.
func TestAPageOfADiffEndsAfterBoundedWork(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	var from uint64
	for range 2 {
		from = l.Published()
		for i := range 9 {
			s.Put(fmt.Sprint("/kv/", i), strings.Repeat("v", command.MaxValueLen)).Want(200)
		}
	}
	page := s.Get(fmt.Sprint("/diff?from=", from))
	require.Empty(t, differences(page))
	require.Equal(t, "7", page.String("next"))
}

func TestAStaleReadCatchesUpWithItsTime(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	applied := s.Put("/kv/k", "old").Index()
	s.Put("/kv/k", "new").Want(200)
	lagging := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			if o.Consistency == raftstore.Stale && o.At == 0 {
				o.At = applied
			}
			return l.View(ctx, o)
		},
	}, nil)
	require.Equal(t, "old", lagging.Get("/kv/k?consistency=stale").String("value"))
	require.Equal(t, "new", lagging.Get("/kv/k?consistency=stale&at="+s.Get("/kv/k").String("time")).String("value"))
}
