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
	"github.com/neogan74/konsul/fsm/command"
)

func TestAMessageBelongsToItsTransaction(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	l.Wall = func() time.Time { return time.Unix(1e9, 0) } // entries of one time can share a label
	commit := func(op client.Op, message, key string) error {
		_, err := c.Txn().Then(op).Message(message).Commit(t.Context(), client.IdempotencyKey(key))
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
	var history client.History
	apitest.Parse(t, s.Get("/kv/k?history=true").Want(200).Body, &history)
	require.Len(t, log.Changes, 3)
	for i, want := range []string{"unused", "", `"größer"`} {
		require.Equal(t, want, log.Changes[i].Message)
		require.Equal(t, want, history.Versions[i].Message)
	}
}

func TestEachTransactionOfARewriteHasTheMessage(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	start := client.Point{Index: s.Put("/kv/other", "v").Want(200).Index()}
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
	for _, message := range []string{strings.Repeat("é", 129), "a\nb", "\u202e", "\xff"} {
		query := "?prefix=a/&dry_run=true&message=" + url.QueryEscape(message)
		s.Post("/apply"+query, `{"items":{"a/k":"v"}}`).Want(400, "bad_request")
		s.Post(fmt.Sprint("/rollback", query, "&to=", index), "").Want(400, "bad_request")
		txn := fmt.Sprintf(`{"then":[{"op":"delete","key":"a/k"}],"message":%q}`, message)
		s.Post("/txn", txn).Want(400, "bad_request")
	}
	require.Equal(t, index, l.Published())
}
