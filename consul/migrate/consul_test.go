package migrate_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"

	"github.com/neogan74/konsul/consul/migrate"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// fakeConsul responds as the documentation of Consul's HTTP API says.
type fakeConsul struct {
	*httptest.Server
	mu      sync.Mutex
	keys    map[string]migrate.Entry
	index   uint64
	asked   []string
	largest int // keys in one response with values
	// documents are the responses by their paths below /v1: JSON, "filtered JSON" or "STATUS text".
	documents map[string]string
	token     string // of the source
	// isOld also redirects a path whose dots and slashes are encoded, as older versions do.
	isOld bool
	// before, if not nil, may serve a request itself.
	before func(w http.ResponseWriter, r *http.Request) bool
}

func newConsul(t *testing.T) *fakeConsul {
	t.Helper()
	f := &fakeConsul{keys: map[string]migrate.Entry{}, index: 100}
	f.documents = map[string]string{
		"acl/token/self":         "401 ACL support disabled",
		"catalog/service/consul": `[{"ID":"s1","Datacenter":"dc1"},{"ID":"s2","Datacenter":"dc1"}]`,
		"catalog/datacenters":    `["dc1"]`,
		"catalog/nodes":          "[]",
		"catalog/services":       `{"consul":[]}`,
		"health/state/any":       "[]",
	}
	f.Server = bubble.NewServer(t, f)
	return f
}

func (f *fakeConsul) source(t *testing.T) *migrate.Source {
	t.Helper()
	address, err := migrate.ParseAddress(f.URL, false)
	if err != nil {
		t.Fatal(err)
	}
	c := migrate.NewHTTP(nil)
	c.Transport.(*http.Transport).DialContext = bubble.Network{}.DialContext
	return &migrate.Source{
		Address:      address,
		Token:        f.token,
		HTTP:         c,
		RetryTimeout: 5 * time.Second,
		Name:         "Consul",
		Advice:       "see CONSUL_HTTP_TOKEN",
	}
}

func (f *fakeConsul) put(key, value string, flags uint64) {
	f.set(migrate.Entry{Key: key, Value: []byte(value), Flags: flags})
}

func (f *fakeConsul) set(e migrate.Entry) {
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
	w.Header().Set("X-Consul-Default-Acl-Policy", "deny") // also without ACLs
	if f.refusePath(w, r) || f.serveDocument(w, r) {
		return
	}
	key, ok := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	if !ok || r.Method != http.MethodGet {
		http.Error(w, "not here", http.StatusNotFound)
		return
	}
	w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
	query := r.URL.Query()
	var found []migrate.Entry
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

var uncleanPath = regexp.MustCompile(`//|/\.\.?(/|$)`)

// refusePath responds to the paths that reach none of Consul's endpoints.
func (f *fakeConsul) refusePath(w http.ResponseWriter, r *http.Request) bool {
	switch {
	case strings.ContainsFunc(r.URL.Path, unicode.IsControl):
		w.WriteHeader(http.StatusBadRequest)
	case uncleanPath.MatchString(r.URL.EscapedPath()), f.isOld && uncleanPath.MatchString(r.URL.Path):
		w.WriteHeader(http.StatusMovedPermanently)
	default:
		return false
	}
	return true
}

func (f *fakeConsul) serveDocument(w http.ResponseWriter, r *http.Request) bool {
	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	text, ok := f.documents[path]
	if !ok {
		return false
	}
	first, rest, _ := strings.Cut(text, " ")
	if status, err := strconv.Atoi(first); err == nil {
		http.Error(w, rest, status)
		return true
	}
	if first == "filtered" {
		w.Header().Set("X-Consul-Results-Filtered-By-ACLs", "true")
		text = rest
	}
	if path != "catalog/datacenters" {
		w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
	}
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, text)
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
