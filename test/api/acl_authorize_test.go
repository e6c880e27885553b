package api_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// TestWritesAreRefusedAsAWhole: one thing that is not allowed is enough, before anything is
// written.
func TestWritesAreRefusedAsAWhole(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	secret, _ := l.Token(t,
		`{"keys":{"app/":"write","app/secret/":"deny","shared/":"read","names/":"list"},"services":{"web":"write"}}`, 0)
	before := l.Published()
	for _, c := range []struct{ method, target, body, needs string }{
		{"POST", "/batch/set", `{"items":{"app/a":"1","shared/a":"1"}}`, `keys "shared/a": write`},
		{"POST", "/batch/delete", `{"keys":["app/a","app/secret/a"]}`, `keys "app/secret/a": write`},
		{
			"POST", "/txn", `{"then":[{"op":"set","key":"app/a","value":"1"},{"op":"get","key":"names/a"}]}`,
			`keys "names/a": read`,
		},
		{
			"POST", "/txn",
			`{"then":[{"op":"set","key":"app/a","value":"1"}],"else":[{"op":"delete","key":"shared/a"}]}`,
			`keys "shared/a": write`,
		},
		{
			"POST", "/txn",
			`{"compare":[{"key":"app/secret/a","target":"value","op":"<","value":"m"}],` +
				`"then":[{"op":"get","key":"app/a"}]}`, `keys "app/secret/a": read`,
		},
		{
			"POST", "/txn", `{"compare":[{"key":"names/a","target":"exists","op":"=","value":true}]}`,
			`keys "names/a": read`,
		},
		{
			"POST", "/txn", `{"compare":[{"key":"names/a","target":"lock_index","op":">","value":0}]}`,
			`keys "names/a": read`,
		},
		{"POST", "/txn", `{"then":[{"op":"add","key":"shared/a","delta":0}]}`, `keys "shared/a": write`},
		{"PUT", "/kv/?key=app/secret//a", "1", `keys "app/secret//a": write`},
		{"POST", "/add?key=shared/a&delta=0", "", `keys "shared/a": write`},
		{"POST", "/txn", `{"then":[{"op":"delete_prefix","key":"app/"}]}`, `all keys below "app/": write`},
		{
			"POST", "/txn", `{"then":[{"op":"acquire","key":"shared/a","value":"","session":"s"}]}`,
			`keys "shared/a": write`,
		},
		{"DELETE", "/kv?prefix=app/", "", `all keys below "app/": write`},
		{"DELETE", "/kv?prefix=app/s", "", `all keys below "app/s": write`},
		{"DELETE", "/kv?all=true", "", `all keys below "": write`},
		{
			"PUT", "/services/web",
			`{"address":"a","port":1,"checks":[{"ttl":"1s"},{"http":"http://b/"}]}`, `checks: write`,
		},
		{"PUT", "/services/web", `{"address":"a","port":1,"checks":[{"tcp":"b:22"}]}`, `checks: write`},
	} {
		a := s.Do(c.method, c.target, c.body, "X-Konsul-Token", secret, "Idempotency-Key", "k").Want(403, "forbidden")
		if text := a.String("error"); !strings.Contains(text, c.needs) || l.Published() != before {
			t.Errorf("%s %s: %s", c.target, c.body, text)
		}
	}
	s.Do("DELETE", "/kv?prefix=app/t", "", "X-Konsul-Token", secret).Want(200)
	s.Do("PUT", "/services/web", `{"address":"a","port":1,"checks":[{"ttl":"1s"}]}`, "X-Konsul-Token", secret).Want(200)
	s.Do("POST", "/txn", `{"compare":[{"key":"shared/a","target":"exists","op":"=","value":true}],`+
		`"then":[{"op":"get","key":"shared/a"}]}`, "X-Konsul-Token", secret).Want(200)
}

// TestARestoreGrantsNoPermissions: a backup with other tokens needs more than a restore does.
func TestARestoreGrantsNoPermissions(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	data, _ := l.Token(t, `{"data":"write"}`, 0)
	admin, _ := l.Token(t, `{"data":"write","acl":"write"}`, 0)
	for _, on := range []bool{true, false} {
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: on}}, l, nil)
		s.Put("/snapshot?with_acl", "x", "X-Konsul-Token", data).Want(403, "forbidden")
		s.Post("/restore", `{"path":"x","with_acl":true}`, "X-Konsul-Token", data).Want(403, "forbidden")
		s.Put("/snapshot?with_acl", "x").Want(401, "unauthenticated")
		s.Put("/snapshot?with_acl", "x", "X-Konsul-Token", admin).Want(400, "not_a_backup")
		s.Put("/snapshot", "x", "X-Konsul-Token", data).Want(400, "not_a_backup")
	}
}

// TestIdempotencyKeysBelongToTokens: a token never gets the response to another one's request.
func TestIdempotencyKeysBelongToTokens(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	one, _ := l.Token(t, `{"keys":{"":"write"},"sessions":"write"}`, 0)
	two, _ := l.Token(t, `{"keys":{"":"write"},"sessions":"write"}`, 0)
	put := func(secret, value string) uint64 {
		return s.Put("/kv/a", value, "X-Konsul-Token", secret, "Idempotency-Key", "k").Want(200).Uint("modify_index")
	}
	first, other := put(one, "x"), put(two, "y")
	if first == other || put(one, "x") != first || put(two, "y") != other {
		t.Errorf("%d %d", first, other)
	}
	session := func(secret string) string {
		return s.Do("POST", "/sessions", "", "X-Konsul-Token", secret, "Idempotency-Key", "s").Want(201).String("id")
	}
	if a, b := session(one), session(two); a == b || session(one) != a {
		t.Errorf("sessions %s and %s", a, b)
	}
}

// TestAnUnknownTokenAsksTheLeaderOnce: anyone can send as many as they like.
func TestAnUnknownTokenAsksTheLeaderOnce(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	var asked atomic.Int64
	node := &apitest.Node{
		Node: l,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			asked.Add(1)
			return l.View(ctx, o)
		},
	}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200) // now the node's tokens are confirmed
	asked.Store(0)
	s.Get("/kv/a", "X-Konsul-Token", "unknown").Want(401, "unauthenticated")
	if n := asked.Load(); n != 1 {
		t.Errorf("the node asked %d times", n)
	}
}

// A node without contact cannot find out that a token was deleted.
func TestWithoutALeaderOnlyStaleReadsGoOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		node, connect := cutOff(l)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, ReadTimeout: 50 * time.Millisecond}},
			node, nil)
		secret, _ := l.Token(t, `{"keys":{"":"write"},"cluster":"read"}`, 0)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		connect(false)
		s.Put("/kv/a", "y", "X-Konsul-Token", secret).Want(200) // the tokens are known to be new enough
		time.Sleep(10 * time.Second)                            // the maximum age of tokens
		s.Put("/kv/a", "z", "X-Konsul-Token", secret).Want(503, "no_leader")
		s.Get("/kv/a", "X-Konsul-Token", secret).Want(503, "no_leader")
		s.Get("/watch?key=a&from=1", "X-Konsul-Token", secret).Want(503, "no_leader")
		s.Get("/health", "X-Konsul-Token", secret).Want(200)
		s.Get("/cluster/status", "X-Konsul-Token", secret).Want(200)
		if a := s.Get("/kv/a?consistency=stale&raw", "X-Konsul-Token", secret).Want(200); string(a.Body) != "y" {
			t.Errorf("%s", a.Body)
		}
		s.Get("/kv/a?consistency=stale").Want(401, "unauthenticated")
		s.Do(http.MethodPut, "/kv/a?consistency=stale", "z", "X-Konsul-Token", secret).Want(503, "no_leader")
		connect(true)
		s.Get("/kv/a", "X-Konsul-Token", secret).Want(200)
	})
}

// A client must not take the silence of a node without a leader for the absence of changes.
func TestWaitingReadsEndWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, connect := cutOff(apitest.NewLocal(t))
		s := apitest.Start(t, apitest.Config{}, node, nil)
		watch := s.Watch("/watch?key=a")
		time.Sleep(4 * time.Second)
		connect(false)
		time.Sleep(8 * time.Second) // a long election
		connect(true)
		index := s.Put("/kv/a", "x").Want(200).Header.Get("X-Konsul-Index")
		if f := watch.Next(); f.Event != "put" {
			t.Fatalf("after an election: %+v", f)
		}

		blocking := "/kv/a?wait=20s&index=" + index
		time.Sleep(2 * time.Second)
		connect(false)
		begin := time.Now()
		s.Get(blocking).Want(503, "no_leader")
		if code := endOf(watch); code != "no_leader" || time.Since(begin) > 11*time.Second {
			t.Errorf("the watch ended with %q after %s", code, time.Since(begin))
		}
		s.Get("/watch?key=a&from="+index).Want(503, "no_leader")
		s.Get(blocking + "&consistency=stale").Want(200)
	})
}

// A read index can take two round trips: to the leader, and from the leader to a majority.
func TestADistantLeaderEndsNoWatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		node := &apitest.Node{Node: l}
		node.ViewFunc = func(
			ctx context.Context, o raftstore.ReadOptions,
		) (service.StateView, raftstore.ReadInfo, error) {
			if err := sleep.For(ctx, 1200*time.Millisecond); err != nil {
				return nil, raftstore.ReadInfo{}, err
			}
			return l.View(ctx, o)
		}
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
		secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
		watch := s.Watch("/watch?key=a", "X-Konsul-Token", secret)
		time.Sleep(20 * time.Second)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		if f := watch.Next(); f.Event != "put" {
			t.Errorf("%+v", f)
		}
	})
}

// slowBackups is a node whose backups last until the server has reviewed their tokens.
type slowBackups struct{ service.Node }

func (n slowBackups) Backup(
	ctx context.Context, w io.Writer, o raftstore.BackupOptions,
) (snapshot.Header, snapshot.Footer, error) {
	time.Sleep(time.Second)
	if err := ctx.Err(); err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	return n.Node.Backup(ctx, w, o)
}

func TestBackupsWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, err := backup.New(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		l := apitest.NewLocal(t)
		node, connect := cutOff(l)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, Backups: backups.Config{Dir: dir}}},
			slowBackups{node}, nil)
		secret, _ := l.Token(t, `{"data":"write"}`, 0)
		token := []string{"X-Konsul-Token", secret}
		connect(false)
		s.Get("/backups").Want(401, "unauthenticated")
		s.Get("/backups", token...).Want(200)
		s.Get("/snapshot?consistency=stale", token...).Want(200)
		s.Do(http.MethodPost, "/backup", `{"path":"a","stale":true}`, token...).Want(200)
		s.Do(http.MethodPost, "/backup", `{"path":"a","stale":true,"overwrite":true}`, token...).Want(503, "no_leader")
		s.Do(http.MethodPost, "/backup", "", token...).Want(503, "no_leader")
	})
}

func TestANodeTrustsItsTokensForTenSeconds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		node, connect := cutOff(l)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
		secret, _ := l.Token(t, keysWrite, 0)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		connect(false)
		time.Sleep(10*time.Second - 1)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		time.Sleep(time.Nanosecond)
		s.Put("/kv/a", "y", "X-Konsul-Token", secret).Want(503, "no_leader")
	})
}
