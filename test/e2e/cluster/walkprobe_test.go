//go:build e2e

package cluster

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"net/http"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// plan is what the probes have found out about a route, for one caller.
type plan struct {
	route
	header http.Header // nil = no token

	limit  int      // the size of the largest body that the route reads; 0 = it reads none
	fields []string // the arrays and objects in its JSON

	largest walkRequest
	size    int // of the response to largest, up to maxRead; -1 = no request has succeeded
}

// largeResponse is the size from which a response does not fit into the buffers of a connection.
const largeResponse = 100 << 10

var parameter = regexp.MustCompile(`\{\w+\}`)

// request returns a request that has name for each parameter of the path.
func (p plan) request(name, query string, body ...string) walkRequest {
	r := walkRequest{method: p.Method, target: parameter.ReplaceAllString(p.path(), name), header: p.header, body: body}
	if query != "" {
		r.target += "?" + query
	}
	if p.Pattern == "/sign-out" { // it would end the login of all other requests
		r.header = nil
	}
	return r
}

// probe finds out which requests cost a route most.
func (v *victim) probe(t testing.TB, rt route, header http.Header, fields []string) plan {
	t.Helper()
	p := plan{route: rt, header: header, size: -1}
	p.limit = v.bodyLimit(t, p)
	if p.limit > 0 {
		p.fields = v.fieldsOf(t, p, fields)
	}
	for _, r := range p.candidates(v.names) {
		a := v.ask(t, r)
		if a.status < 400 && len(a.body) > p.size {
			p.largest, p.size = r, len(a.body)
		}
		if p.size == maxRead || a.status == http.StatusUnauthorized {
			break
		}
	}
	if p.size < 0 {
		p.largest = p.request("seed", "")
	}
	return p
}

// ask returns the response to a request. It repeats the request while the node is busy.
func (v *victim) ask(t testing.TB, r walkRequest) response {
	t.Helper()
	a, err := v.try(t.Context(), v.prober, r, func(a response) error {
		if a.busy() {
			return a.success()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// candidates returns the requests that may have a large response, the most promising ones first.
func (p plan) candidates(names []string) (all []walkRequest) {
	if p.Method != http.MethodGet {
		var keys, gets []string
		for i := range 15 {
			keys = append(keys, fmt.Sprintf(`"seed/large/%d"`, i))
			gets = append(gets, fmt.Sprintf(`{"KV":{"Verb":"get","Key":"seed/large/%d"}}`, i))
		}
		for _, body := range []string{
			`{"keys":[` + strings.Join(keys, ",") + `]}`, `{"then":[{"op":"get","key":"seed"}]}`,
			"[" + strings.Join(gets, ",") + "]",
			`[{"KV":{"Verb":"get-tree","Key":"seed/many/"}}]`, "key=own&name=own&id=own",
		} {
			all = append(all, p.request("own", "", body))
		}
		return all
	}
	queries := []string{
		"recurse&pretty&prefix=seed&from=1&key=seed&name=seed&id=seed&node=seed", "prefix=seed/many/&name=seed", "",
	}
	if p.frontend.StrictQuery { // it refuses parameters that the route does not have
		queries = []string{"prefix=seed&from=1", "values=true&limit=10000", "limit=1000", "detail=true", ""}
	}
	for _, query := range queries {
		for _, name := range names {
			all = append(all, p.request(name, query))
		}
	}
	return slices.CompactFunc(all, func(a, b walkRequest) bool { return a.target == b.target })
}

// bodyLimit returns the size of the largest body that a route begins to read. It only announces
// bodies: the node responds with "100 Continue" when a handler reads.
func (v *victim) bodyLimit(t testing.TB, p plan) int {
	t.Helper()
	reads := func(size int) bool {
		var asked atomic.Bool
		r := p.request("own", "")
		r.announced, r.atEnd = size, func() error {
			asked.Store(true)
			return errors.New("the body is only announced")
		}
		testkit.Eventually(t, r.String(), func() error {
			a, err := v.do(t.Context(), v.prober, r)
			if asked.Load() {
				return nil
			}
			if a.busy() {
				return a.success()
			}
			return err
		})
		return asked.Load()
	}
	if !reads(1) {
		return 0
	}
	return sort.Search(16<<20, func(size int) bool { return !reads(size + 1) })
}

// fieldsOf returns the names that a route decodes. The response to such a field with a wrong type
// differs from the response to an unknown field.
func (v *victim) fieldsOf(t testing.TB, p plan, names []string) (known []string) {
	t.Helper()
	const unknown = "no_such_field"
	respond := func(body string) string { return v.ask(t, p.request("own", "", body)).body }
	base := respond(`{"` + unknown + `":true}`)
	differs := func(name string) bool {
		return respond(`{"`+name+`":true}`) != strings.ReplaceAll(base, unknown, name)
	}
	if respond("{") == base || differs("nor_this_one") { // no JSON object, or no constant response
		return nil
	}
	for _, name := range names {
		// /v1 ignores case.
		if !slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, name) }) && differs(name) {
			known = append(known, name)
		}
	}
	return known
}

// collectionFields returns the JSON names of all fields in the source of the frontends that can
// hold an array or an object. /v1 has no schema to take them from.
func collectionFields(t testing.TB) []string {
	t.Helper()
	names := map[string]bool{}
	scalar := regexp.MustCompile(`^\*?(string|bool|u?int\d*|float\d+|(\w+\.)?[dD]uration)$`)
	collect := func(n ast.Node) bool {
		s, ok := n.(*ast.StructType)
		if !ok {
			return true
		}
		for _, f := range s.Fields.List {
			if scalar.MatchString(types.ExprString(f.Type)) {
				continue
			}
			for _, id := range f.Names {
				name := id.Name
				if f.Tag != nil {
					tag, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
					if tag != "" {
						name = tag
					}
				}
				if id.IsExported() {
					names[name] = true
				}
			}
		}
		return true
	}
	for _, dir := range []string{"api/native", "consul/v1", "client/wire", "consul/hostapi"} {
		err := filepath.WalkDir(filepath.Join(harness.Root(), dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, collect)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return slices.Sorted(maps.Keys(names))
}
