package api_test

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

type shownEntry struct {
	Key, Value, Encoding string
	ModifyIndex          uint64 `json:"modify_index"`
}

func (e shownEntry) value(t *testing.T) string {
	t.Helper()
	if e.Encoding == "" {
		return e.Value
	}
	b, err := base64.StdEncoding.DecodeString(e.Value)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestLargeValuesComeWhole(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, value := range apitest.LargeValues() {
		t.Run(name, func(t *testing.T) {
			s, _ := apitest.StartLocal(t)
			w := s.Watch("/watch?prefix=&prev=true")
			index := s.Put("/kv/k", value).Want(200).Index()
			var entry, event shownEntry
			apitest.Parse(t, s.Get("/kv/k").Want(200).Body, &entry)
			var list struct{ Entries []shownEntry }
			apitest.Parse(t, s.Get("/kv?prefix=&values=true").Want(200).Body, &list)
			item := foundBy(t, s.Post("/batch/get", `{"keys":["k"]}`).Want(200))["k"]
			s.Delete("/kv/k").Want(200)
			apitest.Parse(t, []byte(w.Next().Data), &event)
			var deleted struct{ Prev shownEntry }
			apitest.Parse(t, []byte(w.Next().Data), &deleted)
			for where, e := range map[string]shownEntry{
				"get": entry, "list": list.Entries[0], "batch": item, "watch": event, "prev": deleted.Prev,
			} {
				if e.value(t) != value {
					t.Errorf("%s: another value of %d bytes", where, len(e.value(t)))
				}
				if where != "batch" && e.ModifyIndex != index {
					t.Errorf("%s: modify_index %d, want %d", where, e.ModifyIndex, index)
				}
			}
		})
	}
}

// largest records the size of the largest write, which is the memory that a client takes when it
// does not read.
type largest struct {
	http.ResponseWriter
	size int
}

func (l *largest) Write(b []byte) (int, error) {
	l.size = max(l.size, len(b))
	return l.ResponseWriter.Write(b)
}

func (l *largest) Unwrap() http.ResponseWriter { return l.ResponseWriter }

// Thousands of watches and blocking reads may get the same value, so each must take little memory.
func TestLargeValuesAreHeldInPieces(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const most = 6*24<<10 + 32<<10 + 4096
		l := apitest.NewLocal(t)
		s := apitest.New(apitest.Config{Native: native.Config{Keepalive: time.Hour}}, l, nil)
		do := func(method, target, body string) int {
			w := &largest{ResponseWriter: httptest.NewRecorder()}
			s.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
			return w.size
		}
		do(http.MethodPut, "/kv/k", strings.Repeat("\x00", 512<<10))
		for _, target := range []string{"/kv/k", "/kv?prefix=&values=true"} {
			if size := do(http.MethodGet, target, ""); size == 0 || size > most {
				t.Errorf("GET %s: %d bytes at once", target, size)
			}
		}
		if size := do(http.MethodPost, "/batch/get", `{"keys":["k"]}`); size == 0 || size > most {
			t.Errorf("POST /batch/get: %d bytes at once", size)
		}
		w := &largest{ResponseWriter: httptest.NewRecorder()}
		r := httptest.NewRequest(http.MethodGet, "/watch?prefix=&from=0", nil)
		time.AfterFunc(time.Second, s.Drain)
		s.ServeHTTP(w, r)
		if w.size == 0 || w.size > most {
			t.Errorf("GET /watch: %d bytes at once", w.size)
		}
	})
}
