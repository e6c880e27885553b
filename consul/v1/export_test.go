package v1_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
)

// registerEverything sets each field of the registry's records in at least one record.
func registerEverything(t *testing.T, s *apitest.Member, header ...string) {
	t.Helper()
	s.PutAll([]string{
		`/services/native {"id":"n1","address":"h","port":1,"tags":["t"],"meta":{"k":"v"},"ttl":"1h",
			"checks":[{"ttl":"1m"},{"tcp":"localhost:1"},
			{"grpc":"h:1/a.B","tls":true,"tls_server_name":"n"}]}`,
		`/checks/disk {"http":"http://h/?key=secret"}`,
		`/v1/agent/maintenance?enable=true&reason=repair`,
		`/v1/agent/service/register {"Name":"web","Port":80,"Weights":{"Passing":7,"Warning":2},
			"Proxy":{"Config":{"a":null,"b":"<"}},
			"Checks":[{"TTL":"1m","Notes":"a note"},
			{"HTTP":"https://h/","Method":"POST","Header":{"X-Key":["secret","2"]},"Body":"secret",
			"TLSSkipVerify":true,"Interval":"1s","Timeout":"9s","SuccessBeforePassing":2,"DisableRedirects":true,
			"FailuresBeforeWarning":1,"FailuresBeforeCritical":3,"DeregisterCriticalServiceAfter":"1h"}]}`,
		`/v1/agent/service/maintenance/web?enable=true`,
		`/v1/catalog/register {"Node":"far","ID":"6e6f6465-0000-4000-8000-000000000002","Address":"10.9.9.9",
			"TaggedAddresses":{"wan":"w"},
			"NodeMeta":{"rack":"r"},"Service":{"Service":"web"},
			"Checks":[{"CheckID":"ping","Status":"passing","Output":"pong"},
			{"CheckID":"up","ServiceID":"web","Status":"warning","Output":"slow",
			"Definition":{"HTTP":"http://h/","Body":"secret"}}]}`,
	}, header...)
	s.Node.Apply0(&record.Service{
		Name: "engine",
		Id:   "engine",
		Node: record.SharedNode,
		Data: []byte{0xff},
		Checks: []*record.Check{
			{Id: "up", Kind: record.Check_TCP, Target: "h:1", Interval: 1e9, Timeout: 1e9, Confined: true},
		},
	}, command.Type_TYPE_SERVICE_SET)
}

// registryRecords returns the nodes, their checks and the instances, without indexes.
func registryRecords(t *testing.T, s *apitest.Member) (all []proto.Message) {
	t.Helper()
	v, err := s.Node.DB.View()
	require.NoError(t, err)
	defer v.Close()
	state, err := registry.Load(v, "") // a copy, because the test changes its records
	require.NoError(t, err)
	for n := range state.Nodes() {
		n.CreateIndex, n.ModifyIndex = 0, 0
		all = append(all, n)
	}
	for node, c := range state.NodeChecks("") {
		c.CreateIndex, c.ModifyIndex, c.Time = 0, 0, 0
		all = append(all, &command.CheckSet{Node: node, Check: c})
	}
	for service := range state.Services("") {
		for in := range state.Instances(service.Name) {
			in.CreateIndex, in.ModifyIndex = 0, 0
			for _, c := range in.Checks {
				c.CreateIndex, c.ModifyIndex, c.Time = 0, 0, 0
			}
			all = append(all, in.Service)
		}
	}
	return all
}

// markFields sets used for each field of m and of its parts: true if some record has a value.
func markFields(used map[string]bool, m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		used[string(f.FullName())] = used[string(f.FullName())] || m.Has(f)
		switch {
		case f.Message() == nil || !m.Has(f):
		case f.IsList():
			for j := range m.Get(f).List().Len() {
				markFields(used, m.Get(f).List().Get(j).Message())
			}
		default:
			markFields(used, m.Get(f).Message())
		}
	}
}

func TestExportAndImportKeepEveryFieldOfTheRegistry(t *testing.T) {
	t.Parallel()
	from, to := startMember(t, service.Config{}), startMember(t, service.Config{})
	registerEverything(t, from)
	want, used := registryRecords(t, from), map[string]bool{}
	for _, m := range want {
		markFields(used, m.ProtoReflect())
	}
	for field, set := range used {
		if strings.HasSuffix(field, "Check.registrant") { // an export has no tokens
			continue
		}
		setByApply := strings.HasSuffix(field, "_index") || strings.HasSuffix(field, "Check.time") ||
			strings.HasSuffix(field, "Node.lost_time")
		if !set && !setByApply && !strings.HasSuffix(field, "Node.lost") && !strings.HasSuffix(field, "Check.args") {
			t.Errorf("%s has no value: set it in registerEverything, and add it to the format in api/native/document",
				field)
		}
	}

	file := string(from.Get("/export").Want(200).Body)
	before := to.Node.Published()
	require.EqualValues(t, 2, to.Post("/import?dry_run=true", file).Want(200).Uint("nodes"))
	require.Equal(t, before, to.Node.Published())
	require.EqualValues(t, 2, to.Post("/import?on_conflict=fail", file).Want(200).Uint("nodes"))
	require.Equal(t, fmt.Sprint(want), fmt.Sprint(registryRecords(t, to)))
	require.Equal(t, file, string(to.Get("/export").Body))

	require.EqualValues(t, 5, to.Post("/import?on_conflict=skip", file).Want(200).Uint("skipped"))
	require.Equal(t, "nodes.far", to.Post("/import?on_conflict=fail", file).Want(409, "exists").String("field"))
}

func TestImportMovesTheInstancesOfUnknownMembersToThisNode(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	imported := s.Post("/import", `{"nodes":{"old1":{"member":true}},
		"services":{"web":{"instances":[
		{"address":"10.0.0.7","port":1,"node":"old1","inherits_address":true},
		{"id":"web@2","local_id":"web","address":"10.0.0.8","port":1,
		"node":"old2","inherits_address":true}]}}}`).Want(200)
	require.Equal(t, "10.0.0.7", s.Get("/v1/agent/service/web").Want(200).String("Address"))
	require.Equal(t, "10.0.0.8", s.Get("/v1/agent/service/web@2").Want(200).String("Address"))
	require.EqualValues(t, 1, imported.Uint("skipped"))
	require.NotContains(t, string(s.Get("/v1/catalog/nodes").Body), "old1")
	s.Post("/import", `{"services":{},"nodes":{}}`).Want(400, "bad_request")
}

func TestImportRefusesTheChecksOfAnUnknownMember(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	const file = `{"nodes":{"old1":{"member":true,"checks":[{"id":"disk","passive":true,"status":"critical"}]}},
		"services":{"web":{"instances":[{"address":"10.0.0.7","port":1,"node":"old1"}]}}}`
	for _, query := range []string{"", "?dry_run=true", "?on_conflict=skip"} {
		require.Contains(t, string(s.Post("/import"+query, file).Want(400, "bad_request").Body), "old1")
	}
	require.NotContains(t, s.Get("/v1/agent/checks").Object(), "disk", "the check of another machine")
	require.NotContains(t, s.Get("/v1/catalog/services").Object(), "web", "it would look healthy")

	s.Post("/import?prefix=app/", strings.Replace(file, "{", `{"kv":{"app/k":"v"},`, 1)).Want(200)
	s.Post("/import", strings.ReplaceAll(file, "old1", "one")).Want(200)
	require.Contains(t, s.Get("/v1/agent/checks").Object(), "disk")
}

func TestExportAndImportOfChecksNeedPermissions(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	bearer := func(rules string) []string {
		secret, _ := s.Node.Token(t, rules, 0)
		return []string{"Authorization", "Bearer " + secret}
	}
	owner := bearer(`{"services":{"":"write"},"checks":"write"}`)
	registerEverything(t, s, owner...)
	// the first instance is there twice
	require.Equal(t, 6, strings.Count(string(s.Get("/export", owner...).Want(200).Body), "secret"))
	for rules, nodes := range map[string]bool{
		`{"services":{"":"write"},"checks":"read"}`: true,
		`{"services":{"":"read"}}`:                  false,
	} {
		file := string(s.Get("/export", bearer(rules)...).Want(200).Body)
		require.NotContains(t, file, "secret")
		require.Equal(t, nodes, strings.Contains(file, `"nodes"`), rules)
	}
	s.Post("/import", `{"nodes":{"n":{"checks":[{"tcp":"localhost:22"}]}}}`, bearer(`{"data":"write"}`)...).Want(403,
		"forbidden")
}

// A client that runs a check itself reads its definition from the registry.
func TestOnlyOwnersReadTheSecretsOfChecksInV1(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	owner, _ := s.Node.Token(t, `{"services":{"":"write"},"checks":"write"}`, 0)
	reader, _ := s.Node.Token(t, `{"services":{"":"read"},"checks":"read"}`, 0)
	registerEverything(t, s, "Authorization", "Bearer "+owner)
	for target, ownerReads := range map[string]bool{
		"/v1/health/service/web": true,
		"/v1/health/node/far":    true,
		"/v1/health/state/any":   true,
		"/v1/health/node/one":    false,
		"/v1/agent/checks":       false,
		"/v1/agent/service/web":  false,
		"/services/web":          false,
		"/checks":                false,
	} {
		require.NotContains(t, string(s.Get(target, "Authorization", "Bearer "+reader).Want(200).Body),
			"secret", target)
		require.Equal(t, ownerReads,
			bytes.Contains(s.Get(target, "Authorization", "Bearer "+owner).Want(200).Body, []byte("secret")), target)
	}
}
