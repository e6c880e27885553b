package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// startWithoutKeepalives returns a node that needs tokens, and a client that may write all keys.
// The node sends no keepalives, so a held event cannot wait for one.
func startWithoutKeepalives(t *testing.T) (*apitest.Server, *apitest.Local, *client.Client) {
	t.Helper()
	l := apitest.NewLocal(t)
	s := apitest.Start(t,
		apitest.Config{Service: service.Config{ACL: true}, Native: native.Config{Keepalive: time.Hour}}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	return s, l, clientOf(t, s, secret, nil)
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// clientOf returns a client that passes each response to onResponse, if that is not nil.
func clientOf(t *testing.T, s *apitest.Server, token string, onResponse func(*http.Response)) *client.Client {
	t.Helper()
	transport := roundTripper(func(r *http.Request) (*http.Response, error) {
		resp, err := s.HTTP.Client().Transport.RoundTrip(r)
		if err == nil && onResponse != nil {
			onResponse(resp)
		}
		return resp, err
	})
	c, err := client.New(client.Config{
		Addresses:  []string{s.HTTP.URL},
		Token:      token,
		HTTPClient: &http.Client{Transport: transport},
	})
	require.NoError(t, err)
	return c
}

// setKeys gives all keys the same value with one write, and returns its index.
func setKeys(t *testing.T, c *client.Client, value string, keys ...string) uint64 {
	t.Helper()
	items := map[string][]byte{}
	for _, key := range keys {
		items[key] = []byte(value)
	}
	index, err := c.BatchSet(t.Context(), items)
	require.NoError(t, err)
	return index
}

func manyKeys(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// wantFrames compares the kinds and ids of the next frames with a text such as "put, put 7".
// A comment counts as a kind.
func wantFrames(t *testing.T, w *apitest.Events, format string, indexes ...any) {
	t.Helper()
	for want := range strings.SplitSeq(fmt.Sprintf(format, indexes...), ", ") {
		f, _ := w.Frame()
		require.Equal(t, want, strings.TrimSpace(f.Comment+f.Event+" "+f.ID), "%+v", f)
		require.Equal(t, f.Event != "" && f.ID != "", strings.HasSuffix(f.Data, `,"last":true}`), "%+v", f)
	}
}

func TestTheLastVisibleEventEndsAnIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, writer := startWithoutKeepalives(t)
		secret, _ := l.Token(t, `{"keys":{"":"read","hidden":"deny"}}`, 0)
		from := l.Published()
		target := fmt.Sprint("/watch?prefix=&from=", from)
		live := s.Watch(target, "X-Konsul-Token", secret)
		first := setKeys(t, writer, "1", "a", "b", "hidden")
		setKeys(t, writer, "2", "hidden")
		synctest.Wait()
		last := setKeys(t, writer, "3", "a", "hidden")
		for _, w := range []*apitest.Events{live, s.Watch(target, "X-Konsul-Token", secret)} {
			wantFrames(t, w, "watching %d, put, put %d, put %d", from, first, last)
		}
	})
}

// The node reads a deletion of more than 4 MiB of keys from the history, in pieces.
func TestAnIndexInPiecesHasOneLastEvent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, writer := startWithoutKeepalives(t)
		all, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
		firstOnly, _ := l.Token(t, `{"keys":{"":"read","a/":"deny"}}`, 0)
		for i := range 6 {
			setKeys(t, writer, "", manyKeys(fmt.Sprint("a/", i, strings.Repeat("x", 4000)), 200)...)
		}
		from := setKeys(t, writer, "", "a")
		deletions := map[*apitest.Events]int{
			s.Watch("/watch?prefix=a", "X-Konsul-Token", all):       1201,
			s.Watch("/watch?prefix=a", "X-Konsul-Token", firstOnly): 1,
			s.Watch("/watch?key=a", "X-Konsul-Token", all):          1,
		}
		_, err := writer.DeletePrefix(t.Context(), "a")
		require.NoError(t, err)
		for w, n := range deletions {
			wantFrames(t, w, "watching %d, "+strings.Repeat("delete, ", n-1)+"delete %d", from, from+1)
		}
	})
}

func TestAWatchSurvivesACutAtEveryByte(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _ := apitest.StartLocal(t)
		writer := clientOf(t, s, "", nil)
		from := setKeys(t, writer, "0", "other")
		setKeys(t, writer, "1", "a/1", "a/2")
		s.Delete("/kv?prefix=a/").Want(200)
		last := setKeys(t, writer, "3", "a/3")

		// The loop ends when the first connection is long enough for all changes.
		for length, connections := int64(0), 0; connections != 1; length++ {
			connections = 0
			c := clientOf(t, s, "", func(resp *http.Response) {
				connections++
				if connections == 1 {
					resp.Body = struct {
						io.Reader
						io.Closer
					}{io.LimitReader(resp.Body, length), resp.Body}
				}
			})
			got := ""
			for change, err := range c.Watch(testkit.Context(t), client.WatchOptions{Prefix: "a/", From: from}) {
				require.NoError(t, err)
				for _, event := range change.Events {
					got += fmt.Sprintf("%s %s, ", event.Type, event.Key)
				}
				got += fmt.Sprintf("end %d; ", change.Index-from)
				if change.Index == last {
					break
				}
			}
			require.Equal(t, "put a/1, put a/2, end 1; delete a/1, delete a/2, end 2; put a/3, end 3; ", got,
				"cut after %d bytes", length)
		}
	})
}

// A client that polls with a short wait must advance with each request.
func TestAWatchWithWaitMakesProgress(t *testing.T) {
	t.Parallel()
	bubble.Run(t, "without time", func(t *testing.T) {
		s, _ := apitest.StartLocal(t)
		index := s.Put("/kv/a", "v").Want(200).Index()
		poll := func(query string) string { return string(s.Get("/watch?" + query).Want(200).Body) }
		require.Contains(t, poll("key=a&from=0&wait=0s"), "event: put")
		require.Contains(t, poll("key=other&from=0&wait=1s"), fmt.Sprintln("id:", index))
		require.NotContains(t, poll("key=a&wait=0s"), "event:")
		s.Get("/watch?key=a&wait=-1s").Want(400, "bad_request")
	})
	bubble.Run(t, "within an index", func(t *testing.T) {
		piece := func(complete uint64) func(context.Context) ([]fsm.Event, uint64, error) {
			return func(ctx context.Context) ([]fsm.Event, uint64, error) {
				if err := ctx.Err(); err != nil {
					return nil, 0, err
				}
				time.Sleep(time.Second)
				return []fsm.Event{{Index: 9, Key: []byte("a"), Deleted: true}}, complete, nil
			}
		}
		sub := new(scripted)
		sub.responses = append(sub.responses, piece(8), ends(context.DeadlineExceeded), piece(8), piece(9))
		node := &apitest.Node{Node: apitest.NewLocal(t)}
		node.SubscribeFunc = func(fsm.Filter, uint64) (service.Subscription, error) { return sub, nil }
		w := apitest.Start(t, apitest.Config{}, node, nil).Watch("/watch?prefix=&from=0&wait=10ms")
		wantFrames(t, w, "watching 0, alive, delete, delete, delete 9")
		_, more := w.Frame()
		require.False(t, more)
	})
}
