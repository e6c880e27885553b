package consulcopy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/cmd/konsul/internal/consulcopy"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// fakeConsul responds as the documentation of Consul's HTTP API says.
type fakeConsul struct {
	*httptest.Server
	mu      sync.Mutex
	keys    map[string]consulcopy.Entry
	index   uint64
	asked   []string
	largest int // keys in one response with values
	// catalog has the instances of each service, as JSON. registered are the bodies sent to the
	// catalog.
	catalog    map[string]string
	registered []string
	nodeChecks string // of every node
	// before, if not nil, may serve a request itself.
	before func(w http.ResponseWriter, r *http.Request) bool
}

func newConsul(t *testing.T) *fakeConsul {
	t.Helper()
	f := &fakeConsul{keys: map[string]consulcopy.Entry{}, index: 100}
	f.Server = bubble.NewServer(t, f)
	return f
}

func (f *fakeConsul) source(t *testing.T) *consulcopy.Source {
	t.Helper()
	address, err := consulcopy.ParseAddress(f.URL, false)
	if err != nil {
		t.Fatal(err)
	}
	c := consulcopy.NewHTTP(nil)
	c.Transport.(*http.Transport).DialContext = bubble.Network{}.DialContext
	return &consulcopy.Source{Address: address, HTTP: c, RetryTimeout: 5 * time.Second, Name: "Consul", Advice: "see CONSUL_HTTP_TOKEN"}
}

func (f *fakeConsul) put(key, value string, flags uint64) {
	f.set(consulcopy.Entry{Key: key, Value: []byte(value), Flags: flags})
}

func (f *fakeConsul) set(e consulcopy.Entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index++
	e.ModifyIndex = f.index
	f.keys[e.Key] = e
}

func (f *fakeConsul) delete(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index++
	delete(f.keys, key)
}

func (f *fakeConsul) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.asked = append(f.asked, r.RequestURI)
	before := f.before
	f.mu.Unlock()
	if before == nil || !before(w, r) {
		f.serve(w, r)
	}
}

func (f *fakeConsul) serve(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.serveCatalog(w, r) {
		return
	}
	key, ok := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	if !ok || r.Method != http.MethodGet {
		http.Error(w, "not here", http.StatusNotFound)
		return
	}
	w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
	query := r.URL.Query()
	var found []consulcopy.Entry
	var names []string
	for _, name := range slices.Sorted(maps.Keys(f.keys)) {
		if name == key || (strings.HasPrefix(name, key) && (query.Has("recurse") || query.Has("keys"))) {
			found, names = append(found, f.keys[name]), append(names, name)
		}
	}
	if len(found) == 0 {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	if query.Has("keys") {
		json.NewEncoder(w).Encode(names)
		return
	}
	f.largest = max(f.largest, len(found))
	json.NewEncoder(w).Encode(found)
}

func (f *fakeConsul) serveCatalog(w http.ResponseWriter, r *http.Request) bool {
	switch path := strings.TrimPrefix(r.URL.Path, "/v1/"); {
	case path == "catalog/services" && r.Method == http.MethodGet:
		w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
		tags := map[string][]string{"consul": {}}
		for name := range f.catalog {
			tags[name] = []string{}
		}
		json.NewEncoder(w).Encode(tags)
	case strings.HasPrefix(path, "health/service/") && r.Method == http.MethodGet:
		w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
		io.WriteString(w, "["+f.catalog[strings.TrimPrefix(path, "health/service/")]+"]")
	case path == "agent/members", strings.HasPrefix(path, "health/node/"):
		w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
		io.WriteString(w, map[bool]string{true: `[{"Name":"konsul-1"}]`, false: f.nodeChecks}[path == "agent/members"])
	case strings.HasPrefix(path, "catalog/") && r.Method == http.MethodPut:
		body, _ := io.ReadAll(r.Body)
		f.registered = append(f.registered, strings.TrimPrefix(path, "catalog/")+" "+string(body))
		io.WriteString(w, "true")
	default:
		return false
	}
	return true
}

// requests returns and forgets the paths that were asked.
func (f *fakeConsul) requests() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	asked := f.asked
	f.asked = nil
	for i, uri := range asked {
		asked[i], _ = url.PathUnescape(uri)
	}
	return asked
}
