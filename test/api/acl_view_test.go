package api_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

const someRules = `{"keys":{"app/":"read","app/secret/":"deny","app/secret/open":"read","names/":"list"},` +
	`"services":{"web":"read","own":"write","named":"list"},"checks":"read","sessions":"read"}`

// filled is a node with keys and services that a token with someRules may see in part.
func filled(t *testing.T) (s *apitest.Server, l *apitest.Local, admin, secret string) {
	t.Helper()
	l = apitest.NewLocal(t)
	s = apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ = l.Token(t,
		`{"keys":{"":"write"},"services":{"":"write"},"checks":"write","sessions":"write","data":"write"}`, 0)
	secret, _ = l.Token(t, someRules, 0)
	for _, key := range []string{
		"aaa", "app/a", "app/secret/a", "app/secret/b", "app/secret/open", "app/secret/z", "app/z", "names/a", "zzz",
	} {
		s.Put("/kv/"+key, "value of "+key, "X-Konsul-Token", admin).Want(200)
	}
	for _, name := range []string{"web", "own", "named", "hidden"} {
		body := `{"address":"a","port":1,"tags":["t"],"checks":[{"http":"http://user:password@h/"}]}`
		s.PutJSON("/services/"+name, body, "X-Konsul-Token", admin).Want(200)
		l.Apply0(&command.CheckUpdate{
			Service:  name,
			Instance: name,
			Id:       "http",
			Status:   record.Status_PASSING,
			Output:   "metadata",
		}, command.Type_TYPE_CHECK_UPDATE)
	}
	return s, l, admin, secret
}

func TestReadsLeaveOutWhatATokenMayNotRead(t *testing.T) {
	t.Parallel()
	s, l, admin, secret := filled(t)
	at := l.Published()
	s.Delete("/kv/app/secret/a", "X-Konsul-Token", admin).Want(200)
	get := func(target string) string {
		t.Helper()
		return strings.TrimSpace(string(s.Get(target, "X-Konsul-Token", secret).Want(200).Body))
	}
	for target, want := range map[string]string{
		"/kv":                         `{"keys":["app/a","app/secret/open","app/z","names/a"],"next":null}`,
		"/kv?prefix=app/secret/":      `{"keys":["app/secret/open"],"next":null}`,
		"/kv?separator=/":             `{"keys":["app/","names/"],"next":null}`,
		"/kv?prefix=app/&separator=/": `{"keys":["app/a","app/secret/","app/z"],"next":null}`,
		"/kv?limit=2":                 `{"keys":["app/a","app/secret/open"],"next":"app/secret/open"}`,
		"/kv?after=app/secret/a":      `{"keys":["app/secret/open","app/z","names/a"],"next":null}`,
		"/kv?at=" + fmt.Sprint(at):    `{"keys":["app/a","app/secret/open","app/z","names/a"],"next":null}`,
		"/services":                   `{"services":["named","own","web"]}`,
		"/services?tag=t":             `{"services":["own","web"]}`,
	} {
		if got := get(target); got != want {
			t.Errorf("%s: %s\nwant %s", target, got, want)
		}
	}
	for _, target := range []string{
		"/kv?values=true", "/export", "/export?prefix=app/", "/services?detail=true",
		"/kv?values=true&at=" + fmt.Sprint(at),
	} {
		got := get(target)
		for _, hidden := range []string{
			"aaa", "app/secret/a", "app/secret/b", "app/secret/z", "names/a", "zzz", "hidden", "named",
		} {
			if strings.Contains(got, `"`+hidden) {
				t.Errorf("%s has %s: %s", target, hidden, got)
			}
		}
	}
	batch := s.Post("/batch/get", `{"keys":["app/a","app/none","app/secret/b","names/a","none"]}`, "X-Konsul-Token",
		secret).Want(200)
	want := `{"found":{"app/a":{"value":"value of app/a"}},"not_found":["app/none"],`
	if !strings.HasPrefix(string(batch.Body), want) {
		t.Errorf("%s", batch.Body)
	}
	for _, target := range []string{
		"/kv?prefix=zzz", "/kv?prefix=names/&values=true", "/kv/names/a", "/kv/none",
		"/kv/app/secret/b?at=" + fmt.Sprint(at), "/services/hidden", "/services/named",
		"/services/none", "/watch?key=zzz", "/watch?prefix=app/secret/x", "/watch?service=hidden", "/export?prefix=zzz",
	} {
		s.Get(target, "X-Konsul-Token", secret).Want(403, "forbidden")
	}
}

// TestOwnersSeeWhatChecksRead: the output of a check may come from where only the node gets to.
func TestOwnersSeeWhatChecksRead(t *testing.T) {
	t.Parallel()
	s, _, admin, secret := filled(t)
	for target, sees := range map[string]bool{
		"/services/own": true, "/services/own/checks": true, "/services/web": false, "/services/web/checks": false,
	} {
		body := string(s.Get(target, "X-Konsul-Token", secret).Want(200).Body)
		if strings.Contains(body, "metadata") != sees || strings.Contains(body, "password") {
			t.Errorf("%s: %s", target, body)
		}
	}
	export := string(s.Get("/export", "X-Konsul-Token", secret).Want(200).Body)
	if strings.Contains(export, "password") || !strings.Contains(export, "http://xxxxx@h/") {
		t.Errorf("the URLs of checks need checks: write: %s", export)
	}
	watch := s.Watch("/watch?service=web&from=1", "X-Konsul-Token", secret)
	if f := watch.Next(); strings.Contains(f.Data, "metadata") {
		t.Errorf("%+v", f)
	}
	all := string(s.Get("/export", "X-Konsul-Token", admin).Want(200).Body)
	if strings.Count(all, "user:password@") != 4 {
		t.Errorf("%s", all)
	}
}

// TestAnImportRegistersNoChecksWithoutChecksWrite: nothing of the document is applied, not even the
// instance before the one with the check.
func TestAnImportRegistersNoChecksWithoutChecksWrite(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	data, _ := l.Token(t, `{"data":"write"}`, 0)
	both, _ := l.Token(t, `{"data":"write","checks":"write"}`, 0)
	before := l.Published()
	const first = `{"kv":{"a":"x"},` +
		`"services":{"web":{"instances":[{"id":"1","address":"a","port":1,"checks":[{"ttl":"1s"}]}`
	for _, check := range []string{`{"http":"http://b/"}`, `{"tcp":"localhost:22"}`} {
		document := first + `,{"id":"2","address":"a","port":1,"checks":[` + check + `]}]}}}`
		for _, target := range []string{"/import", "/import?dry_run=true"} {
			a := s.Post(target, document, "X-Konsul-Token", data).Want(403, "forbidden")
			if text := a.String("error"); !strings.Contains(text, "checks: write") || l.Published() != before {
				t.Errorf("%s of %s: %s", target, check, text)
			}
		}
	}
	s.Post("/import", first+`]}}}`, "X-Konsul-Token", data).Want(200)
	s.Post("/import", first+`,{"id":"2","address":"a","port":1,"checks":[{"tcp":"localhost:22"}]}]}}}`,
		"X-Konsul-Token", both).Want(200)
}

// TestWatchesLeaveOutEvents: also deletions, and what wakes a blocking read.
func TestWatchesLeaveOutEvents(t *testing.T) {
	t.Parallel()
	s, l, admin, secret := filled(t)
	from := l.Published()
	watch := s.Watch(fmt.Sprintf("/watch?prefix=&prev=true&from=%d", from), "X-Konsul-Token", secret)
	services := s.Watch(fmt.Sprintf("/watch?services&from=%d", from), "X-Konsul-Token", secret)
	woken := make(chan *apitest.Response, 1)
	go func() {
		woken <- s.Get(fmt.Sprintf("/kv?prefix=app/s&wait=1m&index=%d", from), "X-Konsul-Token", secret)
	}()
	s.Put("/kv/app/secret/b", "new", "X-Konsul-Token", admin).Want(200)
	s.Delete("/kv/app/secret/b", "X-Konsul-Token", admin).Want(200)
	s.Delete("/kv?prefix=app/secret/", "X-Konsul-Token", admin).Want(200) // one of them may be seen
	s.Delete("/services/hidden", "X-Konsul-Token", admin).Want(200)
	last := s.Delete("/services/web", "X-Konsul-Token", admin).Want(200).Index()
	f := watch.Next()
	if f.Event != "delete" || !strings.Contains(f.Data, `"key":"app/secret/open"`) ||
		!strings.Contains(f.Data, "value of app/secret/open") {
		t.Errorf("%+v", f)
	}
	if f := services.Next(); f.ID != fmt.Sprint(last) || !strings.Contains(f.Data, `"name":"web"`) {
		t.Errorf("%+v", f)
	}
	if a := (<-woken).Want(200); a.Index() < from+3 {
		t.Errorf("a key that may not be seen has woken the read at %d: %s", a.Index(), a.Body)
	}
}

// counted is a view that counts the keys which lists visit.
type counted struct {
	service.StateView
	visited *atomic.Int64
}

func (v counted) ScanVersions(prefix, start []byte, fn func(key []byte, version uint64) error) error {
	return v.StateView.ScanVersions(prefix, start, func(key []byte, version uint64) error {
		v.visited.Add(1)
		return fn(key, version)
	})
}

// twoKeys are the rules of a token for two of the keys of startWithManyKeys.
const twoKeys = `{"keys":{"m/07/0100":"read","m/13/0900":"read"}}`

// startWithManyKeys starts a node with about 20,000 keys, and counts the keys that lists visit.
func startWithManyKeys(t testing.TB) (*apitest.Server, *apitest.Local, *atomic.Int64) {
	t.Helper()
	l := apitest.NewLocal(t)
	for i := range 20 {
		txn := new(command.Txn)
		for j := range command.MaxOps {
			txn.Then = append(txn.Then, &command.Op{Kind: command.Op_SET, Key: fmt.Appendf(nil, "m/%02d/%04d", i, j)})
		}
		l.Apply0(txn, command.Type_TYPE_TXN)
	}
	var visited atomic.Int64
	node := &apitest.Node{
		Node: l,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			v, info, err := l.View(ctx, o)
			return counted{v, &visited}, info, err
		},
	}
	return apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil), l, &visited
}

// A token for two keys must not make the node read all others.
func TestAListSkipsWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	s, l, visited := startWithManyKeys(t)
	secret, _ := l.Token(t, twoKeys, 0)
	got := s.Get("/kv", "X-Konsul-Token", secret).Want(200)
	if want := `{"keys":["m/07/0100","m/13/0900"],"next":null}`; strings.TrimSpace(string(got.Body)) != want {
		t.Errorf("%s", got.Body)
	}
	if n := visited.Load(); n < 2 || n > 100 {
		t.Errorf("a list of two keys visited %d", n)
	}
}

func BenchmarkAListSkipsWhatItLeavesOut(b *testing.B) {
	s, l, _ := startWithManyKeys(b)
	secret, _ := l.Token(b, twoKeys, 0)
	all, _ := l.Token(b, `{"keys":{"":"read"}}`, 0)
	took := func(secret string) time.Duration {
		least := time.Hour // a busy machine only adds time
		for range 20 {
			begin := time.Now()
			s.Get("/kv?limit=10000&after=m/05", "X-Konsul-Token", secret).Want(200)
			least = min(least, time.Since(begin))
		}
		return least
	}
	testkit.AtMost(b, "time for two keys, compared with 10,000", took(secret), took(all))
}
