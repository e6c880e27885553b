package api_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

func TestAMessageBelongsToItsTransaction(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	l.Wall = func() time.Time { return time.Unix(1e9, 0) } // entries of one time can share an annotation
	commit := func(op client.Op, message, key string) error {
		_, err := c.Txn().Then(op).Commit(t.Context(), client.Message(message), client.IdempotencyKey(key))
		return err
	}
	set := client.OpSet("k", nil)
	require.NoError(t, commit(set, `"größer"`, "1"))
	require.NoError(t, commit(set, `"größer"`, "1"))
	require.Error(t, commit(set, "another request", "1"))
	require.ErrorIs(t, commit(set.WithCAS(0), "refused", "2"), client.ErrCASConflict)
	s.Put("/kv/k", "v").Want(200)
	require.NoError(t, commit(client.OpDelete("k"), "unused", "3"))

	_, log := readLog(t, c, client.LogOptions{})
	require.Len(t, log.Changes, 3)
	for i, want := range []string{"unused", "", `"größer"`} {
		require.Equal(t, want, log.Changes[i].Message)
	}
}

func TestEachTransactionOfARewriteHasTheMessage(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	start := client.Point{Index: s.Put("/kv/other", "v").Want(200).Index()}
	require.Equal(t, command.MaxMessageLen, wire.MaxMessageLen)
	longest := strings.Repeat("m", command.MaxMessageLen)
	o := client.ApplyOptions{Prefix: "a/", Items: map[string][]byte{}, Message: longest}
	for i := range 4 { // two of these fill a transaction
		o.Items[fmt.Sprint("a/", i)] = []byte(strings.Repeat("v", command.MaxValueLen-530))
	}
	applied, err := c.Changes().Apply(t.Context(), o)
	require.NoError(t, err)
	require.EqualValues(t, 2, applied.Transactions)
	undo := client.RollbackOptions{Prefix: "a/", To: start, Message: "undo"}
	_, err = c.Changes().Rollback(t.Context(), undo)
	require.NoError(t, err)

	_, log := readLog(t, c, client.LogOptions{Prefix: "a/"})
	require.Len(t, log.Changes, 8)
	want := map[string]string{"created": longest, "deleted": "undo"}
	for _, e := range log.Changes {
		require.Equal(t, want[e.Kind], e.Message)
	}
}

func TestAnInvalidMessageIsRefused(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	index := s.Put("/kv/a/k", "v").Want(200).Index()
	for _, message := range []string{strings.Repeat("é", 129), "a\u2028b", "\u202e", "\xff"} {
		query := "?prefix=a/&dry_run=true&message=" + url.QueryEscape(message)
		s.Post("/apply"+query, `{"items":{"a/k":"v"}}`).Want(400, "bad_request")
		s.Post(fmt.Sprint("/rollback", query, "&to=", index), "").Want(400, "bad_request")
		s.Put("/kv/a/k?message="+url.QueryEscape(message), "w").Want(400, "bad_request")
		txn := fmt.Sprintf(`{"then":[{"op":"delete","key":"a/k"}],"message":%q}`, message)
		s.Post("/txn", txn).Want(400, "bad_request")
	}
	require.Equal(t, index, l.Published())
}

func TestEveryWriteOfKeysKeepsTheFirstLineOfItsMessage(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	l.Wall = func() time.Time { return time.Unix(1e9, 0) } // entries of one time can share an annotation
	session := s.Post("/sessions", "").Want(201).String("id")
	start := s.Put("/kv/a/k", "0").Want(200).Index()
	export := string(s.Get("/export").Want(200).Body)
	const txn = `{"then":[{"op":"add","key":"a/k","delta":1}],"message":"in the body\nmore"}`
	for i, w := range []struct{ method, target, body string }{
		{"PUT", "/kv/a/k?", "1"},
		{"POST", "/kv/a/k?", `{"value":"2"}`},
		{"PUT", "/kv/a/k?acquire=" + session, "3"},
		{"PUT", "/kv/a/k?release=" + session, ""},
		{"DELETE", "/kv/a/k?", ""},
		{"POST", "/add?key=a/k&delta=1", ""},
		{"DELETE", "/kv?prefix=a/", ""},
		{"POST", "/batch/set?", `{"items":{"a/k":"4"}}`},
		{"POST", "/batch/delete?", `{"keys":["a/k"]}`},
		{"POST", "/txn?", txn},
		{"POST", "/import?", export},
		{"POST", "/apply?prefix=a/", `{"items":{"a/k":"5"}}`},
		{"POST", fmt.Sprint("/rollback?prefix=a/&to=", start), ""},
	} {
		subject := fmt.Sprint("write ", i)
		s.Do(w.method, w.target+"&message="+url.QueryEscape("\n"+subject+"\r\n\r\nbody"), w.body).Want(200)
		require.Equal(t, subject, s.LastMessage(), "%s %s", w.method, w.target)
	}
	s.Post("/txn", txn).Want(200)
	require.Equal(t, "in the body", s.LastMessage())
	s.Put("/kv/a/k", "6").Want(200)
	require.Empty(t, s.LastMessage())
}

func TestAWriteThatCannotCarryAMessageRefusesIt(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	index := s.Put("/kv/k", "v").Want(200).Index()
	s.Post("/bulk?message=why", `{"ops":[{"op":"delete","key":"k"}]}`).Want(400, "bad_request")
	s.Post("/bulk", `{"ops":[{"op":"delete","key":"k","message":"why"}]}`).Want(400, "bad_request")
	ctx, why := t.Context(), client.Message("why")
	_, errRegister := c.Register(ctx, client.Service{Name: "web"}, why)
	_, errCreate := c.CreateSession(ctx, client.SessionSpec{}, why)
	for _, err := range []error{
		errRegister, c.Deregister(ctx, "web", "", why),
		errCreate, c.DestroySession(ctx, "id", why),
		c.RegisterNodeCheck(ctx, "disk", client.CheckSpec{TTL: time.Minute}, why),
		c.DeregisterNodeCheck(ctx, "", "disk", why),
	} {
		require.ErrorIs(t, err, client.ErrBadRequest)
		require.ErrorContains(t, err, "only a write of keys takes a message")
	}
	require.Equal(t, index, l.Published())
}

func TestAWriteWithAMessageSharesNoEntry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		longerThanAnyURL := strings.Repeat("\nbody", 1<<20)
		b.together(
			b.puts("plain", "1", nil),
			b.puts("blank", "1", nil, client.Message("\n")),
			b.puts("a", "1", nil, client.Message("for a")),
			b.puts("b", "1", nil, client.Message("for b"+longerThanAnyURL)))
		b.wantRequests(1, 2)
		_, log := readLog(t, b.Client, client.LogOptions{})
		messages := map[string]string{}
		for _, change := range log.Changes {
			messages[change.Key] = change.Message
		}
		require.Equal(t, map[string]string{"plain": "", "blank": "", "a": "for a", "b": "for b"}, messages)
	})
}

func TestOrdinaryTextIsStoredAsMessageAndAuthor(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, text := range testkit.OrdinaryTexts {
		c, err := client.New(client.Config{Addresses: []string{s.URL}, Author: text})
		require.NoError(t, err)
		txn := `{"then":[{"op":"add","key":"k","delta":1}],"message":"` + text + `"}`
		for _, write := range []func(){
			func() { s.Put("/kv/k?message="+url.QueryEscape(text), "1", wire.AuthorHeader, text).Want(200) },
			func() { s.Post("/txn", txn, wire.AuthorHeader, text).Want(200) },
			func() { s.Post("/bulk", `{"ops":[{"op":"txn","txn":`+txn+`}]}`, wire.AuthorHeader, text).Want(200) },
			func() {
				_, err := c.Put(t.Context(), "k", []byte("2"), client.Message(text))
				require.NoError(t, err)
			},
		} {
			s.Put("/kv/k", "0").Want(200)
			write()
			require.Equal(t, text, s.LastMessage())
			require.Equal(t, text+wire.UnverifiedSuffix, s.Get("/kv/k").String("author"))
		}
		c.CloseIdleConnections()
	}
}
