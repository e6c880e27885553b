package api_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

const (
	copyFolder = "/copy?source=a/&destination=bb/"
	moveFolder = copyFolder + "&move"
)

// putAll writes keys, given as KEY=VALUE, and returns the last index.
func putAll(s *apitest.Server, pairs ...string) (index uint64) {
	for _, pair := range pairs {
		key, value, _ := strings.CutLast(pair, "=")
		index = s.Put("/kv/"+key, value).Want(200).Index()
	}
	return index
}

func requireKeys(t *testing.T, s *apitest.Server, keys string) {
	t.Helper()
	require.JSONEq(t, `{"services":{},"kv":{`+keys+`}}`, string(s.Get("/export").Body))
}

func TestACopyMakesAFolderEqualToAnother(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	holder := s.Post("/sessions", "{}").String("id")
	owner := s.Post("/sessions", `{"behavior":"delete"}`).Want(201).String("id")
	before := putAll(s, "a/=", "a/flags?flags=7=1", "a/same=1", "a/ttl?ttl=1h=1", "a/held?acquire="+holder+"=1",
		"a/leader?acquire="+owner+"=1", "aa=1", "bb/flags=1", "bb/same=1", "bb/extra=1", "bb/leader=2", "bbb=1")
	l.Advance(20 * time.Minute)
	original := string(s.Get("/export").Body)

	plan := s.Post(copyFolder+"&dry_run", "").Want(200)
	require.Equal(t, []string{"created bb/", "updated bb/flags", "created bb/held", "created bb/ttl"},
		differences(plan))
	require.Contains(t, string(plan.Body), `"unchanged":1,"extra":1,"skipped":1`)
	require.Equal(t, original, string(s.Get("/export").Body))

	putAll(s, "a/flags=later")
	done := s.Post(fmt.Sprint(copyFolder, "&prune&from=", before), "").Want(200)
	require.Contains(t, string(done.Body), `"created":3,"updated":1,"deleted":1`)
	requireKeys(t, s, `"a/":"","a/flags":"later","a/same":"1","a/held":"1","a/leader":"1","aa":"1",
		"a/ttl":{"value":"1","ttl":"40m0s"},"bb/ttl":{"value":"1","ttl":"40m0s"},
		"bb/":"","bb/flags":{"value":"1","flags":7},"bb/same":"1","bb/held":"1","bb/leader":"2","bbb":"1"`)
	require.NotContains(t, string(s.Get("/kv/bb/held").Body), holder)
	require.Zero(t, s.Post("/copy?source=a/ttl&destination=bb/ttl", "").Want(200).Uint("transactions"))
}

func TestAKeyThatHasExpiredOnBothSidesDoesNotDiffer(t *testing.T) {
	t.Parallel()
	for _, target := range []string{copyFolder, moveFolder} {
		s, l := apitest.StartLocal(t)
		from := putAll(s, "a/gone?ttl=1m=1", "a/due?ttl=3m=1", "a/k=1")
		l.Advance(2 * time.Minute)
		l.Sleep(2 * time.Minute)
		require.Contains(t, string(s.Post(fmt.Sprint(target, "&from=", from), "").Want(200).Body),
			`"skipped":0,"conflicts":0`)
		s.Get("/kv/bb/k").Want(200)
		s.Get("/kv/bb/gone").Want(404)
		s.Get("/kv/bb/due").Want(404)
	}
}

func TestAKeyWithoutHistoryIsNotCopiedIntoTheHistory(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocalWithHistory(t, history.Limits{ShortLived: []string{"a/secret", "vault/"}})
	s := apitest.Start(t, apitest.Config{}, l, nil)
	before := putAll(s, "a/k=1", "a/secret=1")
	for _, target := range []string{
		copyFolder, copyFolder + "&dry_run", moveFolder + "&partial", "/copy?source=a/secret&destination=bb/k&move",
	} {
		require.Contains(t, s.Post(target, "").Want(400, "bad_request").String("error"), `"a/secret" keeps no history`)
	}
	require.Equal(t, before, l.Published())
	s.Post("/copy?source=a/k&destination=bb/k", "").Want(200)
	s.Post("/copy?source=a/&destination=vault/&move", "").Want(200)
	requireKeys(t, s, `"bb/k":"1","vault/k":"1","vault/secret":"1"`)
}

func TestAnInvalidCopyChangesNothing(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	s.Post("/apply?prefix=p/", manyItems(2*command.MaxOps, "v")).Want(200)
	before := putAll(s, "a/k=1", "bb/k=2", "p/"+strings.Repeat("z", command.MaxKeyLen-2)+"=1")
	for _, query := range []string{
		"source=a/", "destination=bb/", "source=a/&destination=a/", "source=a/k&destination=a/k&move",
		"source=a/&destination=a/b/", "source=a/b/&destination=a/", "source=a/&destination=bb",
		"source=a/k&destination=bb/", "source=a/k&destination=bb/k&prune", "source=a/&destination=bb/&move&prune",
		"source=p/&destination=bb/&partial", "source=a/&destination=bb/&mvoe",
	} {
		s.Post("/copy?"+query, "").Want(400, "bad_request")
	}
	s.Post("/copy?source=typo/&destination=bb/&prune", "").Want(404, "key_not_found")
	s.Post("/copy?source=a&destination=bb", "").Want(404, "key_not_found")
	require.Equal(t, before, l.Published())
}

func TestACopyNeedsPermissionForAllItsKeys(t *testing.T) {
	t.Parallel()
	open, l := apitest.StartLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	putAll(open, "a/k=1")
	for _, c := range []struct {
		rules, target string
		status        int
	}{
		{`"a/":"read","bb/":"read"`, moveFolder + "&dry_run", 200},
		{`"a/":"read","bb/":"read"`, copyFolder, 403},
		{`"a/":"read"`, copyFolder + "&dry_run", 403},
		{`"a/":"read","bb/":"write"`, moveFolder, 403},
		{`"":"write","a/hidden":"deny"`, copyFolder + "&dry_run", 403},
		{`"":"write","bb/hidden":"deny"`, copyFolder, 403},
		{`"bb/":"write"`, "/copy?source=a/k&destination=bb/k", 403},
		{`"bb/":"write"`, "/copy?source=a/missing&destination=bb/k", 403},
		{`"a/":"read","bb/":"write"`, copyFolder, 200},
		{`"":"write","a/kk":"deny"`, "/copy?source=a/k&destination=bb/k&move", 200},
	} {
		secret, _ := l.Token(t, `{"keys":{`+c.rules+`}}`, 0)
		require.Equal(t, c.status, s.Post(c.target, "", "X-Konsul-Token", secret).Status, c)
	}
	requireKeys(t, open, `"bb/k":"1"`)
}

func TestTheAuditLogNamesBothEndsOfACopy(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, false)
	t.Cleanup(log.Close)
	s := apitest.Start(t, apitest.Config{Service: service.Config{Audit: log}}, apitest.NewLocal(t), nil)
	putAll(s, "a/k=1")
	s.Post(copyFolder, "", "X-Request-Id", "copy").Want(200)
	s.Post(moveFolder, "", "X-Request-Id", "move").Want(200)
	lines, _ := frontendtest.AuditLines(t, path, 3)
	require.Equal(t, []string{"a/", "bb/", "bb/k"}, lines["copy"].What)
	require.Equal(t, []string{"a/", "bb/", "bb/k", "a/k"}, lines["move"].What)
}

func TestAMoveNeverDeletesAValueThatItHasNotCopied(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after, left string }{
		"a changed original":   {after: "a/k=2", left: `"a/k":"2"`},
		"a new original":       {after: "a/new=2", left: `"a/new":"2","bb/k":"1"`},
		"a locked original":    {before: "a/k?acquire=SESSION=1", left: `"a/k":"1"`},
		"a new destination":    {after: "bb/k=2", left: `"a/k":"1","bb/k":"2"`},
		"an equal one changes": {before: "bb/k=1", after: "bb/k=2", left: `"a/k":"1","bb/k":"2"`},
		"a locked destination": {before: "bb/k?acquire=SESSION=2", left: `"a/k":"1","bb/k":"2"`},
	} {
		t.Run(name, func(t *testing.T) {
			s, l := apitest.StartLocal(t)
			session := s.Post("/sessions", "{}").String("id")
			putAll(s, "a/k=1", "a/other=1")
			putAll(s, strings.Fields(strings.ReplaceAll(c.before, "SESSION", session))...)
			target := fmt.Sprint(moveFolder, "&from=", l.Published())
			putAll(s, strings.Fields(c.after)...)
			before := string(s.Get("/export").Body)
			s.Post(target, "").Want(409, "withheld")
			require.Equal(t, before, string(s.Get("/export").Body))
			s.Post(target+"&partial", "").Want(200)
			requireKeys(t, s, `"bb/other":"1",`+c.left)
		})
	}
}

func TestAnInterruptedMoveHasEachValueOnceAndIsOneChange(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	l.BeginLargeChange()
	var failIn atomic.Int32
	failing := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			if failIn.Add(-1) == 0 {
				return nil, raftstore.ErrOutcomeUnknown
			}
			return l.Apply(ctx, p)
		},
	}, nil)
	const count = 2 * command.MaxOps
	s.Post("/apply?prefix=p/", manyItems(count, "v")).Want(200)
	// The first pair and the second copy would fit into one transaction, but not its deletion.
	long := "p/!" + strings.Repeat("k", command.MaxKeyLen-4)
	large := strings.Repeat("v", command.MaxValueLen-2*command.MaxKeyLen+500)
	from := putAll(s, long+"1="+large, long+"2="+large, "q/1=v")
	original := string(s.Get("/export").Body)
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	countKeys := func(prefix string) (n int) {
		for _, err := range c.List(t.Context(), client.ListOptions{Prefix: prefix}) {
			require.NoError(t, err)
			n++
		}
		return n
	}

	target := fmt.Sprint("/copy?source=p/&destination=q/&move&from=", from)
	failIn.Store(2)
	change := failing.Post(target, "").Uint("index")
	require.Equal(t, []int{count + 1, 2}, []int{countKeys("p/"), countKeys("q/")})

	o := client.CopyOptions{Source: "p/", Destination: "q/", Move: true, From: client.Point{Index: from}}
	r, err := c.Changes().Copy(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, []uint64{change}, r.Indexes)
	require.Equal(t, []uint64{count + 1, 1, count + 2}, []uint64{r.Created, r.Updated, r.Deleted})
	again, err := c.Changes().Copy(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, []uint64{change, r.LastIndex, r.Deleted}, append(again.Indexes, again.LastIndex, again.Deleted))
	require.Equal(t, []int{0, count + 2}, []int{countKeys("p/"), countKeys("q/")})
	s.Post(undoIndex(change), "").Want(200)
	require.Equal(t, original, string(s.Get("/export").Body))
}
