package api_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// manyItems returns a body with n keys below p/.
func manyItems(n int, value string) string {
	var items []string
	for i := range n {
		items = append(items, fmt.Sprintf(`"p/%d":%q`, i, value))
	}
	return `{"items":{` + strings.Join(items, ",") + "}}"
}

func undoOf(a *apitest.Response) string { return undoIndex(a.Uint("first_index")) }

func TestApplyWritesOnlyTheDifferences(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	session := s.Post("/sessions", "{}").String("id")
	for _, key := range []string{
		"p/same?flags=1", "p/value?flags=7", "p/ttl?ttl=1h", "p/held?acquire=" + session, "p/extra", "pp",
	} {
		s.Put("/kv/"+key, "old").Want(200)
	}
	const body = `{"items":{"p/same":"old","p/value":"new","p/ttl":"old","p/held":"new","p/empty":""}}`
	const counts = `"transactions":1,"created":1,"updated":2,"deleted":0,"unchanged":1,"extra":1,"skipped":1,` +
		`"conflicts":0`
	before := l.Published()
	plan := s.Post("/apply?prefix=p/&partial&dry_run", body).Want(200)
	require.Contains(t, string(plan.Body), counts)
	require.Equal(t, []string{"created p/empty", "updated p/ttl", "updated p/value"}, differences(plan))
	require.Equal(t, before, l.Published())

	require.Contains(t, string(s.Post("/apply?prefix=p/&partial", body).Body), counts)
	require.Zero(t, s.Post("/apply?prefix=p/", body).Want(409, "withheld").Uint("transactions"))
	require.Equal(t, before+1, l.Published())
	require.EqualValues(t, 1, s.Post("/apply?prefix=p/&partial&prune", body).Uint("deleted"))
	require.JSONEq(t, `{"kv":{"p/empty":"","p/held":"old","p/same":{"value":"old","flags":1},"p/ttl":"old",
		"p/value":{"value":"new","flags":7},"pp":"old"},"services":{}}`, string(s.Get("/export").Body))
}

func TestApplyKeepsLaterWritesAndSoDoesItsUndo(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	mine, _ := l.Token(t, `{"keys":{"p/":"write"}}`, 0)
	theirs, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	post := func(secret, target, body string) *apitest.Response {
		return s.Post(target, body, "X-Konsul-Token", secret).Want(200)
	}
	from := post(mine, "/batch/set",
		`{"items":{"p/both":"1","p/equal":"2","p/agreed":"1","p/quiet":"1","p/gone":"1"}}`).Index()
	post(theirs, "/batch/set", `{"items":{"p/both":"3","p/equal":"3","p/agreed":"2","p/new":"3"}}`)
	target := fmt.Sprint("/apply?prefix=p/&partial&prune&from=", from)
	const body = `{"items":{"p/both":"2","p/equal":"2","p/agreed":"2","p/quiet":"2"}}`
	first := post(mine, target, body)
	require.Regexp(t, `"conflict_keys":\[{"key":"p/equal"[^}]*},{"key":"p/new"[^}]*},{"key":"p/both"[^}]*}]`,
		string(first.Body))

	require.JSONEq(t, string(first.Body), string(post(mine, target, body).Body), "a retry has the same result")
	post(theirs, "/batch/set", `{"items":{"p/new":"4"}}`)
	require.Equal(t, undoOf(first), undoOf(post(mine, target, body)), "also after a later write")
	undone := post(mine, undoOf(first), "")
	state := func() string { return string(s.Get("/export", "X-Konsul-Token", mine).Body) }
	const kept = `{"services":{},"kv":{"p/both":"3","p/equal":"3","p/agreed":"2","p/new":"4",`
	require.JSONEq(t, kept+`"p/quiet":"1","p/gone":"1"}}`, state())
	post(mine, undoOf(undone), "")
	require.JSONEq(t, kept+`"p/quiet":"2"}}`, state())
}

func TestApplyIsOneTransactionWhereThatFits(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	for _, c := range []struct{ keys, size, transactions int }{
		{command.MaxOps, 1000, 1}, {command.MaxOps + 1, 1, 2}, {2, command.MaxValueLen - 540, 1},
		{2, command.MaxValueLen, 2},
	} {
		before := l.Published()
		a := s.Post("/apply?prefix=p/", manyItems(c.keys, strings.Repeat("v", c.size))).Want(200)
		require.EqualValues(t, c.transactions, a.Uint("transactions"), c)
		require.EqualValues(t, c.transactions, l.Published()-before, c)
	}
}

func TestADryRunFindsTheWritesOfAnInterruptedApply(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	var loseResult atomic.Bool
	s := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			res, err := l.Apply(ctx, p)
			if loseResult.Swap(false) {
				return nil, raftstore.ErrOutcomeUnknown
			}
			return res, err
		},
	}, nil)
	target := fmt.Sprint("/apply?prefix=p/&from=", s.Put("/kv/p/0", "old").Index())
	body := manyItems(command.MaxOps+1, "new")
	loseResult.Store(true)
	s.Post(target, body).Want(504)
	s.Put("/kv/p/later", "v").Want(200)
	s.Post(undoOf(s.Post(target+"&dry_run", body)), "").Want(200)
	require.JSONEq(t, `{"kv":{"p/0":"old","p/later":"v"},"services":{}}`, string(s.Get("/export").Body))
}

func TestApplySetsFlagsAndTTLs(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, step := range []struct{ fields, result, stored string }{
		{`,"flags":{"p/k":7},"ttls":{"p/k":"1h"}`, `"created":1`, `"flags":7.*"ttl"|"ttl".*"flags":7`},
		{`,"ttls":{"p/k":"1h"}`, `"unchanged":1`, `"ttl":"1h`},
		{`,"ttls":{"p/k":"9h"}`, `"updated":1`, `"ttl":"9h`},
		{`,"ttls":{"p/k":"1m"}`, `"unchanged":1`, `"ttl":"9h`},
		{`,"flags":{}`, `"updated":1`, `"p/k": ?"v"`},
	} {
		applied := s.Post("/apply?prefix=p/", `{"items":{"p/k":"v"}`+step.fields+"}").Want(200)
		require.Contains(t, string(applied.Body), step.result)
		require.Regexp(t, step.stored, string(s.Get("/export").Body))
	}
}

func TestApplyComparesATTLWithThatOfTheLastWrite(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	apply := func(ttl string) string {
		return string(s.Post("/apply?prefix=p/", `{"items":{"p/k":"v"},"ttls":{"p/k":"`+ttl+`"}}`).Want(200).Body)
	}
	l.Advance(time.Hour)
	from := s.Put("/kv/other", "").Index()
	require.Contains(t, apply("1h"), `"created":1`)
	l.Advance(30 * time.Minute)
	retry := s.Post(fmt.Sprint("/apply?prefix=p/&from=", from), `{"items":{"p/k":"v"},"ttls":{"p/k":"1h"}}`)
	require.Zero(t, retry.Want(200).Uint("conflicts"), "a retry")
	require.EqualValues(t, 1, retry.Uint("created"), "it reports the first attempt")
	require.Contains(t, apply("1h"), `"unchanged":1`, "a repetition")
	require.Contains(t, apply("61m"), `"updated":1`)

	// A restore ends the history, so the time of the write is unknown.
	l.Advance(30 * time.Minute)
	s.Put("/snapshot", string(s.Get("/snapshot").Want(200).Body)).Want(200)
	require.Contains(t, apply("24h"), `"updated":1`)
	require.Contains(t, apply("24h"), `"unchanged":1`)
}

func TestApplyOfBadInputChangesNothing(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	before := s.Put("/kv/p/k", "v").Index()
	afterAChunk := func(item string) string {
		return strings.TrimSuffix(manyItems(command.MaxOps+1, ""), "}}") + "," + item + "}}"
	}
	s.Post("/apply?prefix=p&prune", manyItems(1, "")).Want(400, "bad_request")
	for _, body := range []string{
		`{}`, `{"items":{}}`, afterAChunk(`"q":""`), afterAChunk(`"p/z":null`), afterAChunk(`"p/0":""`),
	} {
		s.Post("/apply?prefix=p/&prune", body).Want(400, "bad_request")
	}
	for _, field := range []string{
		`"flags":{"p/z":1}`, `"flags":{"p/k":-1}`, `"ttls":{"p/z":"1h"}`, `"ttls":{"p/k":"1ms"}`,
		`"ttls":{"p/k":"999999h"}`,
	} {
		s.Post("/apply?prefix=p/", `{"items":{"p/k":""},`+field+"}").Want(400, "bad_request")
	}
	s.Post("/apply?prefix=p/", afterAChunk(`"p/z":"`+strings.Repeat("v", command.MaxValueLen+1)+`"`)).Want(413,
		"too_large")
	s.Post("/apply?prefix=p/", manyItems(wire.MaxApplyKeys+1, "")).Want(413, "too_large")
	require.Equal(t, before, l.Published())
}

func TestApplyNeedsTheWholePrefix(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	reader, _ := l.Token(t, `{"keys":{"p/":"read"}}`, 0)
	partial, _ := l.Token(t, `{"keys":{"p/":"write","p/hidden":"list"}}`, 0)
	body := manyItems(1, "")
	s.Post("/apply?prefix=p/&dry_run", body, "X-Konsul-Token", reader).Want(200)
	s.Post("/apply?prefix=p/", body, "X-Konsul-Token", reader).Want(403, "forbidden")
	s.Post("/apply?prefix=p/&dry_run", body, "X-Konsul-Token", partial).Want(403, "forbidden")
}

func TestARefusalInTheMiddleOfAnApplyCountsTheWrittenKeys(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	secret, policy := l.Token(t, `{"keys":{"p/":"write"}}`, 0)
	node := &apitest.Node{Node: l, ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
		defer l.SetPolicy(t, policy, `{"keys":{"p/":"read"}}`)
		return l.Apply(ctx, p)
	}}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
	a := s.Post("/apply?prefix=p/", manyItems(command.MaxOps+1, ""), "X-Konsul-Token", secret).Want(403, "forbidden")
	require.EqualValues(t, command.MaxOps, a.Uint("kv"))
}

func TestASmallApplyWritesAllOrNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		beforePlan, afterPlan, beforeProposal string // the key that another client writes
		withheld                              int
	}{
		"a locked key":                   {beforePlan: "p/password", withheld: 1},
		"a changed key":                  {afterPlan: "p/password", withheld: 1},
		"a changed key that was equal":   {afterPlan: "p/host", withheld: 2},
		"a new key that would be pruned": {afterPlan: "p/new", withheld: 2},
		"a change in the last moment":    {beforeProposal: "p/password", withheld: 1},
	} {
		t.Run(name, func(t *testing.T) {
			other, l := apitest.StartLocal(t)
			write := func(key, query string) {
				if key != "" {
					other.Put("/kv/"+key+query, "other").Want(200)
				}
			}
			s := apitest.Start(t, apitest.Config{}, &apitest.Node{
				Node: l,
				ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
					write(c.beforeProposal, "")
					return l.Apply(ctx, p)
				},
			}, nil)
			other.Post("/batch/set", `{"items":{"p/host":"db","p/user":"old","p/password":"old"}}`).Want(200)
			write(c.beforePlan, "?acquire="+other.Post("/sessions", "{}").String("id"))
			target := fmt.Sprint("/apply?prefix=p/&prune&from=", l.Published())
			write(c.afterPlan, "")

			const body = `{"items":{"p/host":"db","p/user":"new","p/password":"new"}}`
			for i, option := range []string{"", "&dry_run"} {
				a := s.Post(target+option, body).Want([]int{409, 200}[i])
				require.Equal(t, "old", s.Get("/kv/p/user").String("value"))
				require.EqualValues(t, c.withheld, a.Uint("withheld"))
				require.Zero(t, a.Uint("updated"))
			}
			require.EqualValues(t, c.withheld, s.Post(target+"&partial", body).Uint("updated"))
		})
	}
}

func TestAPartialLargeApplyWritesAroundAConflict(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	from := s.Put("/kv/p/0", "other").Index() - 1
	a := s.Post(fmt.Sprint("/apply?prefix=p/&partial&from=", from), manyItems(command.MaxOps+1, "")).Want(200)
	require.EqualValues(t, command.MaxOps, a.Uint("created"))
	require.EqualValues(t, 1, a.Uint("conflicts"))
}
