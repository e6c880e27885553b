package api_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

func TestAnApplyOfMoreItemsThanARequestTakesIsOneChange(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s, l := apitest.StartLocal(t)
	l.BeginLargeChange()
	secret, policy := l.Token(t, `{"keys":{"p/":"write"}}`, 0)
	var revokeIn atomic.Int32
	withTokens := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			if revokeIn.Add(-1) == 0 {
				defer l.SetPolicy(t, policy, `{"keys":{"p/":"read"}}`)
			}
			return l.Apply(ctx, p)
		},
	}, nil)
	c, err := client.New(client.Config{Addresses: []string{withTokens.URL}, Token: secret})
	require.NoError(t, err)

	// Binary values with flags and TTLs have the most elements in JSON.
	const perPage, count = wire.MaxApplyKeys / 2, wire.MaxApplyKeys + 500
	o := client.ApplyOptions{
		Prefix: "p/", Prune: true,
		Items: map[string][]byte{}, Flags: map[string]uint64{}, TTLs: map[string]time.Duration{},
	}
	for i := range count {
		key := fmt.Sprintf("p/%05d\xff", i)
		o.Items[key], o.Flags[key], o.TTLs[key] = []byte{0xff}, 7, time.Hour
	}
	for _, key := range []string{"p/!", fmt.Sprintf("p/%05d", perPage), "p/z", "q"} { // around the pages
		o.From.Index = s.Put("/kv/"+key, "old").Want(200).Index()
	}
	original := string(s.Get("/export").Body)

	o.Items["q/outside"] = nil
	_, err = c.Changes().Apply(t.Context(), o)
	require.ErrorIs(t, err, client.ErrBadRequest)
	delete(o.Items, "q/outside")
	s.Put("/kv/p/z", "later").Want(200)
	r, err := c.Changes().Apply(t.Context(), o)
	require.ErrorIs(t, err, client.ErrWithheld)
	require.EqualValues(t, count+2, r.Withheld)
	require.Equal(t, "p/z", r.ConflictKeys[0].Key)
	o.From.Index = s.Put("/kv/p/z", "old").Want(200).Index()
	require.Equal(t, original, string(s.Get("/export").Body))

	revokeIn.Store(perPage/command.MaxOps + 1) // with the last part of the first page
	_, err = c.Changes().Apply(t.Context(), o)
	var failed *client.Error
	require.ErrorAs(t, err, &failed)
	require.EqualValues(t, perPage+1, failed.Written)
	l.SetPolicy(t, policy, `{"keys":{"p/":"write"}}`)
	r, err = c.Changes().Apply(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, []uint64{count, 3}, []uint64{r.Created, r.Deleted})
	require.Equal(t, []uint64{failed.Index}, r.Indexes)

	// A few differences in one page are one transaction.
	deleted := s.Delete("/kv/p/00001%FF").Want(200).Index()
	o.From = client.Point{}
	repair, err := c.Changes().Apply(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, count - 1, deleted + 1}, []uint64{repair.Created, repair.Unchanged, l.Published()})

	undone, err := c.Changes().Undo(t.Context(), client.UndoOptions{Index: failed.Index, Partial: true})
	require.NoError(t, err)
	require.False(t, undone.Unfinished)
	require.Equal(t, []uint64{3, count}, []uint64{undone.Restored, undone.Deleted + undone.Conflicts})
}

func TestAPageContinuesOnlyAnUnfinishedChangeOfItsAuthor(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	l.BeginLargeChange()
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	mine, _ := l.Token(t, `{"keys":{"p/":"write"}}`, 0)
	theirs, _ := l.Token(t, `{"keys":{"p/":"write"}}`, 0)
	apply := func(secret, query, key string) *apitest.Response {
		return s.Post("/apply?prefix=p/&"+query, `{"items":{"p/`+key+`":""}}`, "X-Konsul-Token", secret)
	}
	change := apply(mine, "more", "a").Want(200).Uint("first_index")
	next := fmt.Sprint("change=", change)
	apply(mine, next+"&keys_after=p/b", "b").Want(400, "bad_request")
	apply(mine, next+"&keys_until=p/a", "b").Want(400, "bad_request")
	require.NotEqual(t, change, apply(theirs, next, "b").Want(200).Uint("first_index"))
	require.Equal(t, change, apply(mine, next, "c").Want(200).Uint("first_index"))
	require.NotEqual(t, change, apply(mine, next, "d").Want(200).Uint("first_index"))
}

func TestAnApplyWithinTheLimitsOfARequestHasNoPages(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	node, err := url.Parse(s.URL)
	require.NoError(t, err)
	// As a node of the release before, the proxy does not know the parameters of a page.
	old := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(node)
		r.Out.URL.RawQuery = strings.ReplaceAll(r.Out.URL.RawQuery, "keys_after", "unknown")
	}})
	defer old.Close()
	const full = (64<<10 - 4) / 8 // binary items with flags, at the limit of JSON elements
	for name, test := range map[string]struct {
		count, flags int
		value        string
		fits         bool
	}{
		"most binary items": {count: wire.MaxApplyKeys, value: "\xff", fits: true},
		"too many items":    {count: wire.MaxApplyKeys + 1, value: "v"},
		"most bytes":        {count: 8192, value: strings.Repeat("v", 1011), fits: true},
		"too many bytes":    {count: 8192, value: strings.Repeat("v", 1012)},
		"most elements":     {count: full + 1, flags: full - 1, value: "\xff", fits: true},
		"too many elements": {count: full + 1, flags: full, value: "\xff"},
	} {
		o := client.ApplyOptions{Prefix: "p/", Items: map[string][]byte{}, DryRun: true}
		if test.flags > 0 {
			o.Flags = map[string]uint64{}
		}
		for i := range test.count {
			key := fmt.Sprintf("p/%04x", i)
			o.Items[key] = []byte(test.value)
			if i < test.flags {
				o.Flags[key] = 1
			}
		}
		o.From.Index = s.Put("/kv/other", name).Want(200).Index()
		for address, works := range map[string]bool{s.URL: true, old.URL: test.fits} {
			c, err := client.New(client.Config{Addresses: []string{address}})
			require.NoError(t, err)
			r, err := c.Changes().Apply(t.Context(), o)
			c.CloseIdleConnections()
			if works {
				require.NoError(t, err, name)
				require.EqualValues(t, test.count, r.Created, name)
			} else {
				require.ErrorContains(t, err, "unknown parameter", name)
			}
		}
	}
}
