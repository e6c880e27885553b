package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// cutOff returns the node with a switch for its contact with the leader.
func cutOff(l *apitest.Local) (node *apitest.Node, connect func(bool)) {
	var cut atomic.Bool
	node = &apitest.Node{Node: l}
	node.ViewFunc = func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
		if cut.Load() && o.Consistency == raftstore.Linearizable {
			return nil, raftstore.ReadInfo{}, raftstore.ErrNoLeader
		}
		return l.View(ctx, o)
	}
	return node, func(connected bool) { cut.Store(!connected) }
}

// endOf waits for the end of a watch and returns the code of its last event.
func endOf(e *apitest.Events) string {
	last := ""
	for {
		f, ok := e.Frame()
		if !ok {
			_, code, _ := strings.Cut(last, `"code":"`)
			code, _, _ = strings.Cut(code, `"`)
			return code
		}
		if f.Event == "error" {
			last = f.Data
		}
	}
}

const keysWrite = `{"keys":{"":"write"}}`

// TestRevocationEndsLongRequests: within a second, however the token lost its permissions.
func TestRevocationEndsLongRequests(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		revoke func(l *apitest.Local, s *apitest.Server, connect func(bool), id string)
		status int
		code   string
	}{
		"deleted": {func(l *apitest.Local, _ *apitest.Server, _ func(bool), id string) {
			l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
		}, 401, "unauthenticated"},
		"rotated": {func(l *apitest.Local, _ *apitest.Server, _ func(bool), id string) {
			l.ChangeACL(t, &command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: id, Sha256: make([]byte, 32)})
		}, 401, "unauthenticated"},
		"expired": {
			func(l *apitest.Local, _ *apitest.Server, _ func(bool), _ string) { l.Sleep(2 * time.Hour) }, 401,
			"unauthenticated",
		},
		"too weak now": {func(l *apitest.Local, _ *apitest.Server, _ func(bool), id string) {
			l.SetPolicy(t, id, `{"keys":{"a/":"list"}}`)
		}, 403, "forbidden"},
		"no contact": {func(_ *apitest.Local, _ *apitest.Server, connect func(bool), _ string) {
			connect(false)
			time.Sleep(10 * time.Second) // the maximum age of tokens
		}, 503, "no_leader"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			l := apitest.NewLocal(t)
			node, connect := cutOff(l)
			s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
			secret, id := l.Token(t, keysWrite, time.Hour)
			other, _ := l.Token(t, keysWrite, 0)
			index := s.Put("/kv/a/b", "x", "X-Konsul-Token", secret).Want(200).Index()
			watch := s.Watch("/watch?prefix=a/", "X-Konsul-Token", secret)
			remains := s.Watch("/watch?prefix=a/", "X-Konsul-Token", other)
			read := make(chan *apitest.Response, 1)
			go func() {
				read <- s.Get(fmt.Sprintf("/kv/a/b?index=%d&wait=1m", index), "X-Konsul-Token", secret)
			}()
			synctest.Wait()
			c.revoke(l, s, connect, id)
			begin := time.Now()
			if code := endOf(watch); code != c.code {
				t.Errorf("the watch ended with %q, want %q", code, c.code)
			}
			if a := (<-read).Want(c.status, c.code); time.Since(begin) > time.Second {
				t.Errorf("the watch and the read ended after %v: %s", time.Since(begin), a.Body)
			}
			if c.code == "no_leader" {
				return
			}
			s.Put("/kv/a/c", "x", "X-Konsul-Token", other).Want(200)
			if f := remains.Next(); !strings.Contains(f.Data, `"a/c"`) {
				t.Errorf("%+v", f)
			}
		})
	}
}

// lateBody calls arrive before it sends the first byte.
type lateBody struct {
	io.Reader
	arrive func()
}

func (b *lateBody) Read(p []byte) (int, error) {
	if b.arrive != nil {
		b.arrive()
		b.arrive = nil
	}
	return b.Reader.Read(p)
}

// TestRevocationWhileABodyArrives: the node authorises a request, and asks for the body (100
// Continue). Then the token changes, and then the body arrives.
func TestRevocationWhileABodyArrives(t *testing.T) {
	t.Parallel()
	client := &http.Client{Transport: &http.Transport{ExpectContinueTimeout: time.Minute}}
	defer client.CloseIdleConnections()
	remove := func(l *apitest.Local, id string) {
		l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
	}
	weaken := func(l *apitest.Local, id string) { l.SetPolicy(t, id, `{"keys":{"":"write","a":"read"}}`) }
	keep := func(l *apitest.Local, _ string) { l.SetPolicy(t, "other", `{}`) }
	for name, c := range map[string]struct {
		off                  bool // requests need no tokens, except to manage them
		method, target, body string
		change               func(l *apitest.Local, id string)
		status               int
	}{
		"a token by a deleted one": {
			false, "POST", "/acl/tokens", `{"policies":["management"]}`, remove, 401,
		},
		"a token by a deleted one, while ACL is off": {
			true, "POST", "/acl/tokens", `{"policies":["management"]}`, remove, 401,
		},
		"tokens of a backup, while ACL is off": {true, "PUT", "/snapshot?with_acl=true", "x", remove, 401},
		"a key by a deleted token":             {false, "PUT", "/kv/a", "x", remove, 401},
		"a key that is denied now":             {false, "PUT", "/kv/a", "x", weaken, 403},
		"a key in a batch that is denied now": {
			false, "POST", "/batch/set", `{"items":{"a":"x","b":"x"}}`, weaken, 403,
		},
		"a key that is still allowed": {false, "PUT", "/kv/a", "x", keep, 200},
		"a key while ACL is off":      {true, "PUT", "/kv/a", "x", remove, 200},
		"the first token":             {false, "POST", "/acl/bootstrap", `{}`, keep, 201},
	} {
		t.Run(name, func(t *testing.T) {
			l := apitest.NewLocal(t)
			s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: !c.off}}, l, nil)
			secret, id := l.Token(t, `{"keys":{"":"write"},"acl":"write"}`, 0)
			var before uint64
			body := &lateBody{strings.NewReader(c.body), func() {
				c.change(l, id)
				before = l.Published()
			}}
			r := s.Request(c.method, c.target, body, "X-Konsul-Token", secret, "Expect", "100-continue")
			r.ContentLength = int64(len(c.body))
			resp, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if resp.StatusCode != c.status {
				t.Errorf("status %d, want %d", resp.StatusCode, c.status)
			}
			if wrote := l.Published() > before; wrote != (c.status < 300) {
				t.Errorf("something was written: %v", wrote)
			}
		})
	}
}

// endlessBackup sends a beginning, and then nothing until its context ends.
type endlessBackup struct{ *apitest.Local }

func (endlessBackup) Backup(
	ctx context.Context, w io.Writer, o raftstore.BackupOptions,
) (h snapshot.Header, f snapshot.Footer, err error) {
	if o.Begin != nil {
		o.Begin(h)
		_, _ = w.Write(make([]byte, 100<<10))
	}
	<-ctx.Done()
	return h, f, ctx.Err()
}

func TestRevocationEndsTransfers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		dir, err := backup.New(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, Backups: backups.Config{Dir: dir}}},
			endlessBackup{l}, nil)
		secret, id := l.Token(t, `{"data":"write"}`, 0)
		saved := make(chan *apitest.Response, 1)
		go func() { saved <- s.Post("/backup", "", "X-Konsul-Token", secret) }()
		resp, err := s.HTTP.Client().Do(s.Request("GET", "/snapshot", nil, "X-Konsul-Token", secret))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		synctest.Wait()
		begin := time.Now()
		l.SetPolicy(t, id, `{"data":"deny"}`)
		if n, err := io.Copy(io.Discard, resp.Body); err == nil || n == 0 {
			t.Errorf("the download has ended after %d bytes as if it was complete", n)
		}
		(<-saved).Want(403, "forbidden")
		if took := time.Since(begin); took > time.Second {
			t.Errorf("the transfers ended after %v", took)
		}
	})
}

// TestAnExportHasOneSetOfPolicies: what the token may not read any more must not be missing in a
// valid document.
func TestAnExportHasOneSetOfPolicies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
		for i := range 10 { // more than the connection's buffers hold
			op := &command.Op{Kind: command.Op_SET, Key: fmt.Appendf(nil, "k/%02d", i), Value: make([]byte, 400<<10)}
			l.Apply0(&command.Txn{Then: []*command.Op{op}}, command.Type_TYPE_TXN)
		}
		secret, id := l.Token(t, `{"keys":{"":"read"}}`, 0)
		l.Token(t, `{"keys":{"":"read"}}`, 0)
		resp, err := s.HTTP.Client().Do(s.Request("GET", "/export", nil, "X-Konsul-Token", secret))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		l.SetPolicy(t, id, `{"keys":{"":"read","k/09":"deny"}}`)
		if n, err := io.Copy(io.Discard, resp.Body); err == nil {
			t.Errorf("the export has ended after %d bytes as if it was complete", n)
		}
	})
}

// TestPoliciesChangeUnderAWatch: a watch that may go on has the new rules from the next event on.
func TestPoliciesChangeUnderAWatch(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ := l.Token(t, keysWrite, 0)
	secret, id := l.Token(t, `{"keys":{"":"read","b":"deny"}}`, 0)
	watch := s.Watch("/watch?prefix=", "X-Konsul-Token", secret)
	next := func(key string) {
		t.Helper()
		for _, k := range []string{"a", "b", "c"} {
			s.Put("/kv/"+k, "x", "X-Konsul-Token", admin).Want(200)
		}
		for range 2 {
			if f := watch.Next(); strings.Contains(f.Data, `"key":"`+key+`"`) {
				t.Errorf("%+v", f)
			}
		}
	}
	next("b")
	l.SetPolicy(t, id, `{"keys":{"":"read","a":"deny"}}`)
	next("a")
}

// TestNothingIsLeftOfLongRequests: the goroutine that ends them ends with the last of them.
func TestNothingIsLeftOfLongRequests(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
		secret, _ := l.Token(t, keysWrite, 0)
		reviews := func() (n int) {
			all := make([]byte, 4<<20)
			for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
				if strings.Contains(stack, "synctest bubble") && strings.Contains(stack, "(*LongRequests).review(") {
					n++
				}
			}
			return n
		}
		var watches []*apitest.Events
		for range 20 {
			watches = append(watches, s.Watch("/watch?prefix=", "X-Konsul-Token", secret))
		}
		synctest.Wait()
		if n := reviews(); n != 1 {
			t.Errorf("%d goroutines for %d watches", n, len(watches))
		}
		s.Drain()
		begin := time.Now()
		for _, w := range watches {
			if code := endOf(w); code != "shutting_down" || time.Since(begin) > 0 {
				t.Errorf("the watch ended with %q after %v", code, time.Since(begin))
			}
		}
		synctest.Wait()
		if reviews() > 0 {
			t.Fatalf("%d goroutines are left", reviews())
		}
	})
}

// TestRevocationOnEveryNode: a token made through one node works on all of them at once, and after
// its deletion all of them refuse its writes and end its watches.
func TestRevocationOnEveryNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, servers := apitest.StartClusterWith(t, 3, apitest.Config{Service: service.Config{ACL: true}})
		first := servers[0].Post("/acl/bootstrap", "").Want(201)
		admin := first.String("secret")
		servers[1].Post("/acl/bootstrap", "").Want(409, "acl_bootstrapped")
		for round := range 10 {
			made := servers[round%3].Post("/acl/tokens", `{"policies":["management"]}`, "X-Konsul-Token",
				admin).Want(201)
			var watches []*apitest.Events
			for _, s := range servers {
				watches = append(watches, s.Watch("/watch?prefix=", "X-Konsul-Token", made.String("secret")))
			}
			servers[(round+1)%3].Delete("/acl/tokens/"+made.String("id"), "X-Konsul-Token", admin).Want(200)
			for _, s := range servers {
				s.Post("/acl/tokens", `{"policies":["management"]}`, "X-Konsul-Token", made.String("secret")).Want(401,
					"unauthenticated")
			}
			for _, w := range watches {
				begin := time.Now()
				if code := endOf(w); code != "unauthenticated" || time.Since(begin) > time.Second {
					t.Errorf("a watch ended with %q after %v", code, time.Since(begin))
				}
			}
			for _, s := range servers {
				s.Get("/kv", "X-Konsul-Token", made.String("secret")).Want(401, "unauthenticated")
			}
		}
		if c.Leader() == nil {
			t.Error("there is no leader")
		}
	})
}
