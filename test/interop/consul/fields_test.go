package suite

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/neogan74/konsul/internal/testkit"
)

// body describes one struct of the client in a request. Each of its fields must change the stored
// state, unless it is listed as refused or harmless.
type body struct {
	of   any
	path string
	// around is the request, with %s for the struct. base has the struct's required fields.
	around, base string
	// bases replaces base for the fields that need others.
	bases map[string]string
	// harmless fields have no effect, and ignoring them does not change which instance is found or
	// healthy. docs/consul.md lists those that have an effect in Consul.
	refused, harmless string
}

const (
	onNode    = `{"Node":"n","Address":"10.0.0.1",`
	httpCheck = `"Name":"c","HTTP":"http://$TARGET","Interval":"1h","FailuresBeforeCritical":9`
	// alwaysRefused choose another catalog.
	alwaysRefused = "Namespace Partition PeerName "
	notRun        = "Args DockerContainerID UDP H2PING AliasNode AliasService"
)

var checkBases = map[string]string{
	"TTL Status":      `"Name":"c","TTL":"1h"`,
	"TCP TCPUseTLS":   `"Name":"c","TCP":"$TARGET","Interval":"1h"`,
	"GRPC GRPCUseTLS": `"Name":"c","GRPC":"$TARGET","Interval":"1h"`,
}

// serverCheck adds the fields that Consul's agent accepts and its client lacks.
type serverCheck struct {
	api.AgentCheckRegistration
	DisableRedirects bool
	OSService        string
	OutputMaxSize    int
}

var bodies = []body{
	{
		of:       api.AgentServiceRegistration{},
		path:     "agent/service/register",
		around:   "%s",
		base:     `"Name":"web"`,
		harmless: "AI",
	},
	{
		of:       api.AgentServiceConnect{},
		path:     "agent/service/register",
		around:   `{"Name":"web","Connect":%s}`,
		harmless: "SidecarService",
	},
	{
		of:       api.AgentServiceCheck{},
		path:     "agent/service/register",
		around:   `{"Name":"web","Check":%s}`,
		base:     httpCheck,
		bases:    checkBases,
		refused:  notRun,
		harmless: "Shell H2PingUseTLS",
	},
	{of: serverCheck{}, path: "agent/check/register", around: "%s", base: httpCheck, bases: checkBases,
		refused: notRun + " OSService", harmless: "Shell H2PingUseTLS OutputMaxSize"},
	{of: api.CatalogRegistration{}, path: "catalog/register", around: "%s", base: `"Node":"n","Address":"10.0.0.2"`,
		refused: "Datacenter", harmless: "Locality"},
	{of: api.AgentService{}, path: "catalog/register", around: onNode + `"Service":%s}`, base: `"Service":"web"`,
		harmless: "AI CreateIndex ModifyIndex ContentHash Datacenter"},
	{of: api.HealthCheck{}, path: "catalog/register", around: onNode + `"Checks":[%s]}`, base: `"Name":"c"`,
		refused: "Node", harmless: "ServiceName ServiceTags ExposedPort CreateIndex ModifyIndex"},
	{
		of:      api.HealthCheckDefinition{},
		path:    "catalog/register",
		around:  onNode + `"Check":{"Name":"c","Definition":%s}}`,
		refused: "SessionName",
	},
	{
		of:       api.CatalogDeregistration{},
		path:     "catalog/deregister",
		around:   "%s",
		base:     `"Node":"n"`,
		refused:  "Datacenter",
		harmless: "Address",
	},
	{
		of:       api.Node{},
		path:     "txn",
		around:   `[{"Node":{"Verb":"set","Node":%s}}]`,
		base:     `"Node":"n","Address":"10.0.0.2"`,
		refused:  "Datacenter",
		harmless: "Locality CreateIndex ModifyIndex",
	},
	{
		of:       api.AgentService{},
		path:     "txn",
		around:   `[{"Service":{"Verb":"set","Node":"n","Service":%s}}]`,
		base:     `"Service":"web"`,
		harmless: "AI CreateIndex ModifyIndex ContentHash Datacenter",
	},
	// Other verbs use Index and Session, see TestAPI_KVClientTxn.
	{of: api.KVTxnOp{}, path: "txn", around: `[{"KV":%s}]`, base: `"Verb":"set","Key":"k"`, harmless: "Index Session"},
	{of: api.SessionEntry{}, path: "session/create", around: "%s", base: `"NodeChecks":[]`, harmless: "ID CreateIndex"},
}

// samples has values in JSON, by "Struct.Field", by field, or by type.
var samples = map[string]string{
	"string ServiceKind": `"x"`,
	"int uint64 uint8":   "3",
	"bool":               "true",
	"[]string":           `["x"]`,
	"[]uint8":            `"eA=="`,
	"map[string]string":  `{"x":"y"}`,
	"Header":             `{"X":["y"]}`,
	"TTL Interval Timeout LockDelay DeregisterCriticalServiceAfter": `"50s"`,
	"MaxAge StaleIfError WaitTime":                                  "1000000",
	"HTTP":                                                          `"http://$OTHER"`,
	"TCP GRPC":                                                      `"$OTHER"`,
	"Method":                                                        `"POST"`,
	"Status":                                                        `"warning"`,
	"Verb Behavior":                                                 `"delete"`,
	"Check":                                                         `{"Name":"c","TTL":"1h"}`,
	"Checks":                                                        `[{"Name":"c","TTL":"1h"}]`,
	"Definition":                                                    `{"TCP":"h:1"}`,
	"Weights":                                                       `{"Passing":2,"Warning":1}`,
	"Ports":                                                         `[{"Name":"x","Port":1,"Default":true}]`,
	"Locality":                                                      `{"Zone":"x"}`,
	"Proxy":                                                         `{"DestinationServiceName":"x"}`,
	"Connect":                                                       `{"Native":true}`,
	"SidecarService":                                                `{"Port":1}`,
	"AI":                                                            `{"Role":"x"}`,
	"map[string]api.ServiceAddress":                                 `{"wan":{"Address":"x"}}`,
	"CatalogRegistration.Service":                                   `{"Service":"web"}`,
	"CatalogRegistration.Check":                                     `{"Name":"c"}`,
	"CatalogRegistration.Checks":                                    `[{"Name":"c"}]`,
	"SessionEntry.Node":                                             `"n"`,
	"SessionEntry.Checks NodeChecks":                                `["serfHealth"]`,
	"ServiceChecks":                                                 `[{"ID":"service:x"}]`,
	"QueryOptions.Connect":                                          "true",
	"Filter":                                                        `"Service.Port == 1"`,
}

func has(list, name string) bool { return slices.Contains(strings.Fields(list), name) }

// lookUp returns the value for the first of the names that is in a key.
func lookUp(table map[string]string, names ...string) string {
	for _, name := range names {
		for list, value := range table {
			if has(list, name) {
				return value
			}
		}
	}
	return ""
}

// eachField runs a subtest for each field of a struct, with a JSON member that sets it.
func eachField(t *testing.T, of any, test func(t *testing.T, field, member string)) {
	t.Helper()
	structType := reflect.TypeOf(of)
	for _, f := range reflect.VisibleFields(structType) {
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || !f.IsExported() || key == "-" {
			continue
		}
		name := structType.Name() + "." + f.Name
		t.Run(name, func(t *testing.T) {
			value := lookUp(samples, name, f.Name, f.Type.String(), f.Type.Name())
			if value == "" {
				t.Fatal("samples has no value for this field")
			}
			test(t, f.Name, fmt.Sprintf("%q:%s", cmp.Or(key, f.Name), value))
		})
	}
}

// merged returns an object with lists of members. The last of each name counts.
func merged(t *testing.T, lists ...string) []byte {
	t.Helper()
	members := map[string]json.RawMessage{}
	for _, list := range lists {
		if err := json.Unmarshal([]byte("{"+list+"}"), &members); err != nil {
			t.Fatal(err)
		}
	}
	object, _ := json.Marshal(members) // raw JSON can be encoded
	return object
}

// server is a node with a leader.
type server struct {
	*api.Client
	addr string
	// targets replaces $TARGET and $OTHER with reserved addresses, because the node runs checks.
	targets *strings.Replacer
}

func startServer(t *testing.T) server {
	t.Helper()
	client, addr := startNode(t, "")
	testkit.Eventually(t, "the node's own record", func() error {
		_, _, err := client.Catalog().Nodes(nil)
		return err
	})
	return server{client, addr, strings.NewReplacer("$TARGET", testkit.Addr(t), "$OTHER", testkit.Addr(t))}
}

func (s server) send(t *testing.T, method, path, body string) (status int, text string) {
	t.Helper()
	body = s.targets.Replace(body)
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.addr+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func (s server) must(t *testing.T, method, path, body string) string {
	t.Helper()
	status, text := s.send(t, method, path, body)
	if status != http.StatusOK {
		t.Fatalf("%s %s %s: %d %s", method, path, body, status, text)
	}
	return text
}

var (
	sessionID = regexp.MustCompile(`[0-9a-f-]{36}`)
	volatile  = regexp.MustCompile(`(?i)index":\d+|\d{4}-\d\d-\d\dT[^"]+|` + sessionID.String())
)

// reset leaves the instance x on the member and on the node n, and nothing else.
func (s server) reset(t *testing.T) {
	t.Helper()
	for _, id := range sessionID.FindAllString(s.must(t, "GET", "/v1/session/list", ""), -1) {
		s.must(t, "PUT", "/v1/session/destroy/"+id, "")
	}
	for _, path := range []string{
		"service/deregister/web", "service/deregister/x", "check/deregister/c", "check/deregister/x",
	} {
		s.send(t, "PUT", "/v1/agent/"+path, "")
	}
	s.must(t, "PUT", "/v1/txn",
		`[{"KV":{"Verb":"delete-tree"}},{"Node":{"Verb":"delete","Node":{"Node":"x"}}},`+
			`{"Node":{"Verb":"delete","Node":{"Node":"n"}}}]`)
	s.must(t, "PUT", "/v1/agent/service/register", `{"Name":"x","Check":{"TTL":"1h","Status":"passing"}}`)
	s.must(t, "PUT", "/v1/catalog/register", onNode+`"Service":{"Service":"x"}}`)
}

// stateAfter returns all data after one request, without indexes, times and random ids.
func (s server) stateAfter(t *testing.T, path, body string) string {
	t.Helper()
	s.reset(t)
	s.must(t, "PUT", path, body)
	return volatile.ReplaceAllString(s.must(t, "GET", "/export", "")+s.must(t, "GET", "/v1/session/list", ""), "")
}

// TestEveryFieldIsHonouredOrRefused finds the fields that Konsul accepts and drops, also those that
// a newer client adds.
func TestEveryFieldIsHonouredOrRefused(t *testing.T) {
	s := startServer(t)
	for _, b := range bodies {
		eachField(t, b.of, func(t *testing.T, field, member string) {
			path := "/v1/" + b.path
			base := cmp.Or(lookUp(b.bases, field), b.base)
			without := fmt.Sprintf(b.around, "{"+base+"}")
			with := fmt.Sprintf(b.around, merged(t, base, member))
			before := s.stateAfter(t, path, without)
			if has(alwaysRefused+b.refused, field) {
				status, text := s.send(t, "PUT", path, with)
				if status != http.StatusBadRequest && text != "No path to datacenter" {
					t.Errorf("%s is not refused: %d %s", with, status, text)
				}
				return
			}
			after := s.stateAfter(t, path, with)
			switch harmless := has(b.harmless, field); {
			case harmless && after != before:
				t.Errorf("%s is listed as harmless, but changes the state from\n%s to\n%s", member, before, after)
			case !harmless && after == before:
				t.Errorf("%s has no effect: honour it, refuse it, or list it as harmless", member)
			}
		})
	}
}

func TestEveryQueryOptionIsHonouredOrRefused(t *testing.T) {
	const (
		refused   = "Namespace Partition SamenessGroup Datacenter Peer"
		selecting = "NodeMeta Filter"
		// These are about the time, the order or the caller of a read, or are for other endpoints.
		others = `AllowStale RequireConsistent UseCache MaxAge StaleIfError WaitIndex WaitHash WaitTime Token Near
			RelayFactor LocalOnly Connect MergeCentralConfig Global`
	)
	s := startServer(t)
	s.reset(t)
	eachField(t, api.QueryOptions{}, func(t *testing.T, field, member string) {
		var options api.QueryOptions
		if err := json.Unmarshal([]byte("{"+member+"}"), &options); err != nil {
			t.Fatal(err)
		}
		found, _, err := s.Health().Service("x", "", false, &options)
		class := others
		if err != nil {
			class = refused
		} else if len(found) == 0 {
			class = selecting
		}
		if !has(class, field) {
			t.Errorf("%d instances, error %v: the option is not listed for this result", len(found), err)
		}
	})
}

func TestEveryEndpointIsServedOrExplained(t *testing.T) {
	const fragments = "/v1/agent/check/ /v1/event/fire" // the source has these, but does not request them
	s := startServer(t)
	files, err := filepath.Glob(filepath.Join(command(t, "go", "list", "-f", "{{.Dir}}", module+"api"), "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("the source of the client was not found: %v", err)
	}
	endpoint := regexp.MustCompile(`"(/v1/[a-z/-]+)`)
	isTest := func(name string) bool { return strings.HasSuffix(name, "_test.go") }
	for _, file := range slices.DeleteFunc(files, isTest) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range endpoint.FindAllStringSubmatch(string(source), -1) {
			path := match[1]
			if strings.HasSuffix(path, "/") {
				path += "x"
			}
			_, text := s.send(t, "GET", path, "")
			if strings.Contains(text, "no such endpoint") && !has(fragments, match[1]) {
				t.Errorf("%s is missing in notOffered of consul/v1", path)
			}
		}
	}
}
