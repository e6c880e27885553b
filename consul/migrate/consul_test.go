package migrate_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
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

// version selects what Consul does with the name of a key, as in its agent/kvs_endpoint.go and
// agent/txn_endpoint.go.
type version string

const (
	older   version = "older"  // also redirects a path whose dots and slashes are encoded
	v1x21x4 version = "1.21.4" // takes the name as it is
	v1x21x5 version = "1.21.5" // shortens the name in a path, and allows few characters there
	v1x22   version = "1.22.0" // has other rules for a path
	v2      version = "2.1.1"  // also refuses a leading slash, and has its rules for transactions
	// v2Lax has disable_kv_key_validation, which does not affect shortening and transactions.
	v2Lax version = "2.1.1 without validation"
)

var versions = []version{older, v1x21x4, v1x21x5, v1x22, v2, v2Lax}

// nameInPath returns the name that a request to /v1/kv/ reaches.
func (v version) nameInPath(name string) (_ string, ok bool) {
	if name == "" || v == older || v == v1x21x4 {
		return name, true
	}
	short := path.Clean(name)
	if strings.HasSuffix(name, "/") && !strings.HasSuffix(short, "/") {
		short += "/"
	}
	return short, v == v2Lax || v.allows(short)
}

var (
	invalidIn1x21x5 = regexp.MustCompile(`[^a-zA-Z0-9,_./?&=-]|\.\.`)
	invalidIn1x22   = regexp.MustCompile(`^ | $|(^|/)\.\.(/|$)`)
)

func (v version) allows(name string) bool {
	if v == v1x21x5 {
		return !invalidIn1x21x5.MatchString(name)
	}
	decoded, err := url.PathUnescape(name)
	isEncoded := err == nil && decoded != name && (strings.Contains(decoded, "..") || strings.Contains(decoded, " "))
	return !isEncoded && !invalidIn1x22.MatchString(name) && (v == v1x22 || !strings.HasPrefix(name, "/"))
}

func (v version) allowsInTxn(name string) bool { return (v != v2 && v != v2Lax) || v.allows(name) }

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
	version   version
	// refusesPut is Consul's allow_write_http_from, for another address.
	refusesPut bool
	// hidden is a prefix that the token may not read; "" = none.
	hidden string
	// before, if not nil, may serve a request itself.
	before func(w http.ResponseWriter, r *http.Request) bool
}

func newConsul(t *testing.T) *fakeConsul {
	t.Helper()
	f := &fakeConsul{keys: map[string]migrate.Entry{}, index: 100, version: v1x21x4}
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
	if r.URL.Path == "/v1/txn" && r.Method == http.MethodPut {
		f.serveTxn(w, r)
		return
	}
	key, ok := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	if !ok || r.Method != http.MethodGet {
		http.Error(w, "not here", http.StatusNotFound)
		return
	}
	key, ok = f.version.nameInPath(key)
	if !ok {
		http.Error(w, "invalid key name, path traversal is not allowed", http.StatusInternalServerError)
		return
	}
	w.Header().Set("X-Consul-Index", fmt.Sprint(f.index))
	query := r.URL.Query()
	found, filtered := f.find(key, query.Has("recurse") || query.Has("keys"))
	if filtered {
		w.Header().Set("X-Consul-Results-Filtered-By-ACLs", "true")
	}
	switch {
	case len(found) == 0:
		w.WriteHeader(http.StatusNotFound)
	case query.Has("keys"):
		var names []string
		for _, e := range found {
			names = append(names, e.Key)
		}
		json.NewEncoder(w).Encode(names)
	default:
		f.largest = max(f.largest, len(found))
		json.NewEncoder(w).Encode(found)
	}
}

func (f *fakeConsul) isHidden(key string) bool {
	return f.hidden != "" && strings.HasPrefix(key, f.hidden)
}

func (f *fakeConsul) find(key string, isPrefix bool) (found []migrate.Entry, filtered bool) {
	for name, e := range f.keys {
		switch {
		case name != key && (!isPrefix || !strings.HasPrefix(name, key)):
		case f.isHidden(name):
			filtered = true
		default:
			found = append(found, e)
		}
	}
	slices.SortFunc(found, func(a, b migrate.Entry) int { return strings.Compare(a.Key, b.Key) })
	return found, filtered
}

// serveTxn serves one get-tree or get-or-empty. The response has no index, and its headers do not
// say that it is filtered.
func (f *fakeConsul) serveTxn(w http.ResponseWriter, r *http.Request) {
	var ops []struct{ KV struct{ Verb, Key string } }
	err := json.NewDecoder(r.Body).Decode(&ops)
	switch {
	case f.refusesPut:
		http.Error(w, "Access is restricted", http.StatusForbidden)
		return
	case err != nil || len(ops) != 1 || !f.version.allowsInTxn(ops[0].KV.Key):
		http.Error(w, "Invalid key in transaction: invalid key name", http.StatusBadRequest)
		return
	}
	op := ops[0].KV
	found, _ := f.find(op.Key, op.Verb == "get-tree")
	if len(found) == 0 && op.Verb == "get-or-empty" && !f.isHidden(op.Key) {
		found = append(found, migrate.Entry{Key: op.Key})
	}
	f.largest = max(f.largest, len(found))
	var response struct {
		Results []struct{ KV migrate.Entry }
		Errors  []string
	}
	for _, e := range found {
		response.Results = append(response.Results, struct{ KV migrate.Entry }{e})
	}
	json.NewEncoder(w).Encode(response)
}

var uncleanPath = regexp.MustCompile(`//|/\.\.?(/|$)`)

// refusePath responds to the paths that reach none of Consul's endpoints.
func (f *fakeConsul) refusePath(w http.ResponseWriter, r *http.Request) bool {
	switch {
	case strings.ContainsFunc(r.URL.Path, unicode.IsControl):
		w.WriteHeader(http.StatusBadRequest)
	case uncleanPath.MatchString(r.URL.EscapedPath()), f.version == older && uncleanPath.MatchString(r.URL.Path):
		w.WriteHeader(http.StatusMovedPermanently)
	default:
		return false
	}
	return true
}

func (f *fakeConsul) serveDocument(w http.ResponseWriter, r *http.Request) bool {
	name := strings.TrimPrefix(r.URL.Path, "/v1/")
	text, ok := f.documents[name]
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
	if name != "catalog/datacenters" {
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
