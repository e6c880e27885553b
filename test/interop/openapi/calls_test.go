package openapi

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/routers"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/login/logintest"
)

// callAllCombinations derives calls from the document, as the user of a generated client does: each
// operation with each kind of body, and with none, one and two of its optional parameters and
// fields. The node must refuse a call as malformed if, and only if, a description forbids it.
func callAllCombinations(c *checkedClient, n *clustertest.Node) {
	for _, name := range slices.Sorted(maps.Keys(c.routes)) {
		route := c.routes[name]
		switch route.Operation.OperationID {
		case "joinCluster", "bootstrapCluster":
			continue // They need other nodes. callCluster sends them.
		case "logIn", "deleteOwnToken":
			continue // They need their own credentials. callLogin sends them.
		}
		for _, f := range newSamples(c, n, route.Operation.OperationID).forms(route) {
			for _, args := range f.calls() {
				f.send(c, args)
			}
		}
	}
}

// samples has values that a schema does not determine, such as the id of a session. Its keys are
// "operation argument" or "argument". nil omits an argument.
type samples map[string]any

// newSamples creates the objects that the calls of an operation use. Most have the name "text",
// which is the default of a string, and is also valid base64.
func newSamples(c *checkedClient, n *clustertest.Node, operation string) samples {
	type raw = json.RawMessage
	const host = "0b0c0d0e-0000-4000-8000-000000000002"
	c.do(200, "PUT /acl/policies/text", `{"rules":{}}`)
	c.do(200, "PUT /services/text", `{"address":"127.0.0.1","port":1,"checks":[{"id":"text","ttl":"1h"}]}`)
	c.do(200, "PUT /checks/text", `{"ttl":"1h"}`)
	session := c.do(201, "POST /sessions", `{"lock_delay":"0s"}`).String("id")
	c.do(200, "DELETE /kv/text", "")
	index := c.do(200, "PUT /kv/text?acquire="+session, `{"value":"1"}`).Index()
	s := samples{
		"at":               index,
		"from":             index,
		"since":            index,
		"Last-Event-ID":    index,
		"rollback to":      index,
		"session":          session,
		"acquire":          session,
		"release":          session,
		"node":             n.ID(),
		"X-Konsul-Cluster": n.Store.ClusterID(),
		"wait":             "1ms",
		"address":          "127.0.0.1",
		"remove_after":     "1h",
		"http":             "https://127.0.0.1:1/",
		"tcp":              "127.0.0.1:1",
		"grpc":             "127.0.0.1:1",
		"consul_rules":     `key "a" { policy = "read" }`,
		"secret_sha256":    strings.Repeat("ab", 32),
		"renewHost id":     host,
		"changeHost id":    host,
		"leaveHost id":     host,

		"changeHost instance":           raw(`{"name":"text","id":"text"}`),
		"changeHost check":              raw(`{"id":"text","kind":"PASSIVE"}`),
		"listServices meta":             "zone:a",
		"listChanges after":             index,
		"getService meta":               "zone:a",
		"registerInstance checks":       raw(`[{"ttl":"1h"}]`),
		"batchSet items":                raw(`{"text":"v"}`),
		"bulk ops":                      raw(`[{"op":"get","key":"text"}]`),
		"bulk idempotency_key":          nil, // only for writes, and the parameters are only for gets
		"undo index":                    index,
		"undo merge_at":                 index,
		"diffKeys to":                   index,
		"applyKeys prefix":              "a/",
		"applyKeys keys_encoding":       nil, // no item has the prefix in both encodings
		"applyKeys items":               raw(`{"a/text":"v"}`),
		"applyKeys keys_after":          "a/",
		"copyKeys destination":          "copy",
		"copyKeys prune":                false, // only for folders
		"transaction compare":           raw(`[{"key":"text","target":"exists","op":"=","value":true}]`),
		"transaction then":              raw(`[{"op":"get","key":"text"}]`),
		"transaction else":              raw(`[{"op":"get","key":"text"}]`),
		"enablePersistence persistence": raw(`{"enabled":true}`),
		"restoreBackup path":            "none", // a restore is slow, and callBackups has some
		"index":                         0,      // simulated minutes of waiting would take seconds
		"queryDNS body":                 soaQuery,
		"getProfile name":               "heap",
		"getProfile seconds":            0,
	}
	switch operation {
	case "uploadBackup":
		s["body"] = string(c.do(200, "GET /snapshot", "").Body)
	case "importData": // a prefix must select a key
		s["prefix"] = ""
	case "putLoginRule":
		s["issuer"] = "https://issuer.example"
		s["claims"] = raw(`{"sub":"text"}`)
		s["denied_names"] = raw(`["text/stolen"]`)
		s["keys"] = logintest.New().Keys()
		ca, err := certs.NewAuthority()
		require.NoError(c.t, err)
		s["ca"] = string(ca.Cert)
	case "deleteToken":
		c.do(201, "POST /acl/tokens", `{"id":"text"}`)
	}
	return s
}

// values returns the values to try for an argument.
func (s samples) values(operation, name string, schema *openapi3.Schema) []any {
	for _, key := range []string{operation + " " + name, name} {
		switch value, ok := s[key]; {
		case ok && value == nil:
			return nil
		case ok:
			return []any{value}
		}
	}
	switch {
	case schema.Enum != nil:
		return schema.Enum
	case schema.Type.Is("boolean"):
		return []any{true, false}
	case schema.Type.Is("integer"):
		least := cmp.Or(schema.Min, new(0.0))
		return []any{max(int(*least), 1)}
	case schema.Type.Is("array"):
		return []any{s.values(operation, name, schema.Items.Value)}
	case schema.Type.Is("object"):
		return []any{struct{}{}}
	case schema.Pattern != "": // a duration
		return []any{"10s"}
	}
	return []any{"text"}
}

// argument is a parameter, the body or a field of the body, with one of its values.
type argument struct {
	in, name string // in is path, query, header, body or field
	value    any
	required bool
}

// call is the arguments of a request.
type call []argument

// count returns how many of the names the call has. A name may have a value, as in "resource=acl".
// A flag that is false does not count.
func (c call) count(names ...string) (n int) {
	for _, name := range names {
		matches := func(a argument) bool {
			return (name == a.name && a.value != false) || name == fmt.Sprint(a.name, "=", a.value)
		}
		if slices.ContainsFunc(c, matches) {
			n++
		}
	}
	return n
}

// with returns the call with an argument, unless it already has a value for it.
func (c call) with(a argument) call {
	if slices.ContainsFunc(c, func(b argument) bool { return a.in == b.in && a.name == b.name }) {
		return c
	}
	return append(slices.Clip(c), a)
}

// form is an operation with one kind of body.
type form struct {
	*routers.Route
	contentType string
	arguments   []argument
	rules       []rule
}

// forms returns the forms of an operation. An optional body is also omitted with its content type,
// because generated clients do that.
func (s samples) forms(route *routers.Route) (all []form) {
	op := route.Operation
	add := func(f *form, in, name string, schema *openapi3.Schema, required bool) {
		for _, value := range s.values(op.OperationID, name, schema) {
			f.arguments = append(slices.Clip(f.arguments), argument{in, name, value, required})
		}
	}
	bare := form{Route: route, rules: parseRules(op.Description)}
	for _, p := range slices.Concat(route.PathItem.Parameters, op.Parameters) {
		add(&bare, p.Value.In, p.Value.Name, p.Value.Schema.Value, p.Value.Required)
		bare.rules = append(bare.rules, parseRules(p.Value.Description)...)
	}
	if op.RequestBody == nil {
		return []form{bare}
	}
	body := op.RequestBody.Value
	for _, contentType := range slices.Sorted(maps.Keys(body.Content)) {
		f := bare
		f.contentType = contentType
		schema := body.Content[contentType].Schema.Value
		f.rules = slices.Concat(f.rules, parseRules(schema.Description))
		if !body.Required {
			all = append(all, f)
		}
		add(&f, "body", "body", schema, true)
		for _, name := range slices.Sorted(maps.Keys(schema.Properties)) {
			add(&f, "field", name, schema.Properties[name].Value, slices.Contains(schema.Required, name))
		}
		all = append(all, f)
	}
	return all
}

// calls returns a call for each argument and for each pair. It has each call as it is, and
// completed with the arguments that the rules ask for.
func (f form) calls() (all []call) {
	seen := map[string]bool{}
	add := func(c call) {
		for _, a := range f.arguments {
			if a.required {
				c = c.with(a)
			}
		}
		for _, c := range []call{c, f.complete(c)} {
			slices.SortFunc(c, func(a, b argument) int { return cmp.Compare(a.in+a.name, b.in+b.name) })
			if key := fmt.Sprint(c); !seen[key] {
				seen[key] = true
				all = append(all, c)
			}
		}
	}
	add(nil)
	for i, a := range f.arguments {
		for _, b := range f.arguments[i:] {
			add(call{a}.with(b))
		}
	}
	// An idempotency key goes first, because only the first deletion of an object succeeds.
	slices.SortStableFunc(all, func(a, b call) int { return b.count("Idempotency-Key") - a.count("Idempotency-Key") })
	return all
}

// complete adds arguments as long as one of them satisfies a rule that the call breaks.
func (f form) complete(c call) call {
	for _, allows := range f.rules {
		for _, a := range f.arguments {
			if !allows(c) && allows(c.with(a)) {
				return f.complete(c.with(a))
			}
		}
	}
	return c
}

// send sends a call, and checks that the response agrees with the rules and the schemas.
func (f form) send(c *checkedClient, args call) {
	target, body, header := f.encode(c, args)
	in := c.request(f.Method+" "+target, body, header...)
	response := c.server.Do(f.Method, target, body, pairs(in.Request.Header)...)
	text := fmt.Sprintf("%s %s %s %.200q: %d %.300s", f.Method, target, header, body, response.Status, response.Body)
	assert.NoError(c.t, c.checkResponse(in, response.Status, response.Header, response.Body), text)

	forbidden := slices.ContainsFunc(f.rules, func(allows rule) bool { return !allows(args) })
	accepted := response.Status < 300 || response.Status == 404 || response.Status == 409 // by the state
	switch {
	case forbidden && response.Status != 400:
		c.t.Errorf("openapi.yaml forbids %s", text)
	case !forbidden && !accepted:
		c.t.Errorf("openapi.yaml allows %s", text)
	}
}

func (f form) encode(c *checkedClient, args call) (target, body string, header []string) {
	path, query, fields := f.Path, url.Values{}, map[string]any{}
	for _, a := range args {
		text := strings.Trim(fmt.Sprint(a.value), "[]") // a list in a query has one item
		if a.name == "Idempotency-Key" {
			text = rand.Text()
		}
		switch a.in {
		case "path":
			path = strings.Replace(path, "{"+a.name+"}", text, 1)
		case "query":
			query.Set(a.name, text)
		case "header":
			header = append(header, a.name, text)
		case "body":
			body = fmt.Sprint(a.value)
		case "field":
			fields[a.name] = a.value
		}
	}
	if f.contentType != "" {
		header = append(header, "Content-Type", f.contentType)
	}
	if body != "" && f.contentType == "application/json" {
		encoded, err := json.Marshal(fields)
		require.NoError(c.t, err)
		body = string(encoded)
	}
	return path + "?" + query.Encode(), body, header
}

// rule reports whether a sentence of a description allows a call.
type rule func(call) bool

const nameList = "(`[\\w=-]+`(?:(?:,| and| or| with) `[\\w=-]+`)*)"

var (
	rulePattern = regexp.MustCompile("(?:" + nameList +
		" )?(needs?|excludes|exactly one of|at least one of) " + nameList)
	namePattern = regexp.MustCompile("`(.*?)`")
)

// parseRules returns the rules in a description. The top of openapi.yaml explains their forms.
func parseRules(description string) (rules []rule) {
	for _, match := range rulePattern.FindAllStringSubmatch(strings.ReplaceAll(description, "\n", " "), -1) {
		subjects, verb, objects := names(match[1]), match[2], names(match[3])
		least := 1 // the number of subjects from which the rule applies
		if strings.Contains(match[1], " with ") {
			least = len(subjects)
		}
		rules = append(rules, func(c call) bool {
			switch verb {
			case "exactly one of":
				return c.count(objects...) == 1
			case "at least one of":
				return c.count(objects...) > 0
			case "excludes":
				return c.count(subjects...) < least || c.count(objects...) == 0
			}
			return c.count(subjects...) < least || c.count(objects...) > 0
		})
	}
	return rules
}

func names(list string) (all []string) {
	for _, match := range namePattern.FindAllStringSubmatch(list, -1) {
		all = append(all, match[1])
	}
	return all
}
