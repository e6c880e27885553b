package api_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// fixedView has one record for every key.
type fixedView struct {
	service.StateView
	kv *record.KV
}

func (v fixedView) Index() uint64                 { return 123456 }
func (v fixedView) KV([]byte) (*record.KV, error) { return v.kv, nil }
func (v fixedView) Close()                        {}

// stub is a node that does nothing, so that only the handlers are measured.
func stub(b *testing.B) *api.Server {
	b.Helper()
	return stubOf(b, apitest.Config{}, apitest.NewLocal(b))
}

func stubOf(b *testing.B, cfg apitest.Config, l *apitest.Local) *api.Server {
	b.Helper()
	view := &fixedView{kv: &record.KV{Value: []byte(strings.Repeat("v", 256)), CreateIndex: 1, ModifyIndex: 123456}}
	res := &command.Result{
		Index:     123456,
		Succeeded: true,
		Results:   []*command.OpResult{{CreateIndex: 1, ModifyIndex: 123456}},
	}
	return apitest.New(cfg, &apitest.Node{
		Node: l,
		ViewFunc: func(context.Context, raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			return view, raftstore.ReadInfo{Index: 123456, Leader: "n1"}, nil
		},
		ApplyFunc: func(context.Context, raftstore.Proposal) (*command.Result, error) { return res, nil },
	}, &apitest.Cluster{})
}

// discard is a ResponseWriter that discards everything.
type discard struct{ h http.Header }

func (d *discard) Header() http.Header         { return d.h }
func (d *discard) Write(p []byte) (int, error) { return len(p), nil }
func (d *discard) WriteHeader(int)             {}

func benchmark(b *testing.B, h http.Handler, method, target, contentType, body string, token ...string) {
	b.Helper()
	r := httptest.NewRequest(method, target, nil)
	r.Header.Set("Content-Type", contentType)
	r.Header["X-Konsul-Token"] = token
	w := &discard{http.Header{}}
	reader := strings.NewReader(body)
	r.Body, r.ContentLength = io.NopCloser(reader), int64(len(body))
	b.ReportAllocs()
	for b.Loop() {
		reader.Reset(body)
		clear(w.h)
		h.ServeHTTP(w, r)
	}
}

func BenchmarkNothing(b *testing.B) {
	benchmark(b, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) }),
		http.MethodGet, "/kv/a", "", "")
}

func BenchmarkGet(b *testing.B) {
	benchmark(b, stub(b), http.MethodGet, "/kv/some/key", "", "")
}

func BenchmarkGetStale(b *testing.B) {
	benchmark(b, stub(b), http.MethodGet, "/kv/some/key?consistency=stale", "", "")
}

func BenchmarkPutRaw(b *testing.B) {
	benchmark(b, stub(b), http.MethodPut, "/kv/some/key", "application/octet-stream", strings.Repeat("v", 256))
}

func BenchmarkPutJSON(b *testing.B) {
	benchmark(b, stub(b), http.MethodPut, "/kv/some/key", "application/json",
		`{"value":"`+strings.Repeat("v", 256)+`","cas":7}`)
}

// BenchmarkWatchLarge sends a value of 500 kB to 200 watches.
func BenchmarkWatchLarge(b *testing.B) {
	const watches, size = 200, 500_000
	s, _ := apitest.StartLocal(b)
	var got sync.WaitGroup
	for range watches {
		conn, err := net.Dial("tcp", s.HTTP.Listener.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = conn.Close() })
		_, _ = io.WriteString(conn, "GET /watch?key=a HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := conn.Read(make([]byte, 4096)); err != nil {
			b.Fatal(err)
		}
		go func() {
			for buf := make([]byte, 64<<10); ; {
				for left := size; left > 0; {
					n, err := conn.Read(buf)
					if err != nil {
						return
					}
					left -= n
				}
				got.Done()
			}
		}()
	}
	value := strings.Repeat("v", size)
	b.SetBytes(watches * size)
	for b.Loop() {
		got.Add(watches)
		s.Put("/kv/a", value).Want(200)
		got.Wait()
	}
}

func BenchmarkGetWithToken(b *testing.B) { benchmarkWithToken(b, http.MethodGet, "") }

func BenchmarkPutWithToken(b *testing.B) {
	benchmarkWithToken(b, http.MethodPut, strings.Repeat("v", 256))
}

func BenchmarkAuthenticate(b *testing.B) {
	secret, hash := acl.NewSecret()
	edit := acl.NewEditor()
	edit.SetToken(&acl.Token{ID: "a", Hash: hash})
	tokens := edit.State()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := tokens.Authenticate(secret, 0); err != nil {
			b.Fatal(err)
		}
	}
}

func benchmarkWithToken(b *testing.B, method, body string) {
	b.Helper()
	l := apitest.NewLocal(b)
	secret, _ := l.Token(b, `{"keys":{"":"read","some/":"write","some/secret/":"deny"}}`, 0)
	benchmark(b, stubOf(b, apitest.Config{Service: service.Config{ACL: true}}, l), method, "/kv/some/key",
		"application/octet-stream", body, secret)
}

// BenchmarkList lists 1,000 keys with 256 bytes and five versions each.
func BenchmarkList(b *testing.B) {
	l := apitest.NewLocal(b)
	for i := range 10 {
		txn := new(command.Txn)
		for j := range 1000 {
			op := &command.Op{Kind: command.Op_SET, Key: fmt.Appendf(nil, "text/%08d", j)}
			op.Value = bytes.Repeat([]byte("v"), 256)
			if i%2 == 1 {
				op.Key, op.Value[9] = fmt.Appendf(nil, "binary/%08d", j), 0xff
			}
			txn.Then = append(txn.Then, op)
		}
		l.Apply0(txn, command.Type_TYPE_TXN)
	}
	s := apitest.New(apitest.Config{Frontends: []apitest.Frontend{consulFrontend}}, l, nil)
	for _, c := range []struct{ name, target string }{
		{"text", "/kv?prefix=text/&values=true"},
		{"binary", "/kv?prefix=binary/&values=true"},
		{"keys", "/kv?prefix=text/"},
		{"v1", "/v1/kv/text/?recurse"},
	} {
		b.Run(c.name, func(b *testing.B) { benchmark(b, s, http.MethodGet, c.target, "", "") })
	}
}
