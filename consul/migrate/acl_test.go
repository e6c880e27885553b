package migrate_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptrace"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/consul/migrate"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

const (
	globalManagement = "00000000-0000-0000-0000-000000000001"
	anonymous        = "00000000-0000-0000-0000-000000000002"
)

// typicalPolicies are by name, which is also the id. They resemble those that the manuals of Vault,
// Patroni, Prometheus and Consul recommend.
var typicalPolicies = map[string]string{
	globalManagement: `acl = "write"`,
	"vault": `{"key_prefix":{"vault/":{"policy":"write"}},"service":{"vault":{"policy":"write"}},
		"agent_prefix":{"":{"policy":"read"}},"session_prefix":{"":{"policy":"write"}}}`,
	"patroni": `service_prefix "pg" { policy = "write" }
		key_prefix "service/pg" { policy = "write" }
		session_prefix "" { policy = "write" }`,
	"dns": `node_prefix "" { policy = "read" }
		service_prefix "" { policy = "read" }
		query_prefix "" { policy = "read" }`,
	"developer": `key_prefix "" { policy = "read" }
		key_prefix "app" { policy = "write" }
		key "app/fixed" { policy = "list" }
		event_prefix "deploy" { policy = "write" }`,
	"restricted": `key_prefix "vault" { policy = "deny" }
		key "app/secret" { policy = "deny" }
		node_prefix "db" { policy = "deny" }`,
	"operator":  `operator = "read" acl = "read" agent "elsewhere" { policy = "write" }`,
	"external":  `node_prefix "" { policy = "write" }`,
	"one-host":  `session "app1" { policy = "write" } agent "one" { policy = "read" }`,
	"anonymous": `key_prefix "" { policy = "write" }`, // only a name in Consul
	"dc2-only":  `key_prefix "" { policy = "write" }`,
}

// typicalTokens have the fields of tokens, by their accessor id. The secret is "secret-ID".
var typicalTokens = map[string]string{
	anonymous:    has("dns"),
	"root":       has(globalManagement),
	"vault":      has("vault"),
	"patroni":    has("patroni"),
	"alice":      `"Roles":[{"ID":"team"},{"ID":"deleted"}]`,
	"contractor": `"Roles":[{"ID":"team"}],` + has("restricted"),
	"operator":   has("operator"),
	"external":   has("external"),
	"one-host":   has("one-host"),
	"web":        `"ServiceIdentities":[{"ServiceName":"web"}]`,
	"app1":       `"NodeIdentities":[{"NodeName":"app1","Datacenter":"dc1"}]`,
	"nomad": `"TemplatedPolicies":[{"TemplateName":"builtin/nomad-client"},` +
		`{"TemplateName":"builtin/node","TemplateVariables":{"Name":"db1"}}]`,
	"west": `"ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc2"]}],` +
		`"NodeIdentities":[{"NodeName":"app1","Datacenter":"dc2"}],` +
		has("dc2-only"),
	"login":   `"ExpirationTime":"2000-01-01T01:00:00Z",` + has("developer"), // the clock of the test starts in 2000
	"expired": `"ExpirationTime":"1999-01-01T00:00:00Z",` + has("developer"),
}

func has(policies ...string) string {
	return `"Policies":[{"ID":"` + strings.Join(policies, `"},{"ID":"`) + `"}]`
}

// aclMove is a move to a Konsul that requires tokens. Its only member is the node "one".
type aclMove struct {
	*move
	konsul           *apitest.Member
	policies, tokens map[string]string
}

func withACLs(t *testing.T, test func(t *testing.T, m *aclMove)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		frontend := func(svc *service.Service) api.Frontend { return v1.Frontend(svc, v1.Config{}) }
		s := apitest.StartMember(t, service.Config{ACL: true, ConsulRules: aclrules.Language{}}, frontend)
		secret, _ := s.Node.Token(t, `{"acl":"write"}`, 0)
		to, err := client.New(client.Config{
			Addresses:  []string{s.HTTP.URL},
			HTTPClient: s.HTTP.Client(),
			Token:      secret,
		})
		require.NoError(t, err)
		m := &move{t: t, from: newConsul(t), to: to, o: migrate.Options{WithACL: true}}
		m.from.token = "secret-root"
		maps.Copy(m.from.documents, map[string]string{
			"acl/token/self": `{"AccessorID":"root"}`,
			"agent/self":     `{"Config":{"Datacenter":"dc1"}}`,
			"acl/roles": `[{"ID":"team","ServiceIdentities":[{"ServiceName":"sandbox"}],` +
				has("developer") + `}]`,
			"acl/auth-methods": `[{"Name":"kubernetes"}]`,

			"acl/templated-policy/preview/builtin/nomad-client": `{"Rules":"service_prefix \"\" { policy = ` +
				`\"write\" }"}`,
		})
		test(t, &aclMove{m, s, maps.Clone(typicalPolicies), maps.Clone(typicalTokens)})
	})
}

// tryACL gives the stand-in the current policies and tokens, and runs one pass.
func (m *aclMove) tryACL() (migrate.Report, error) {
	var policies, tokens []string
	for _, id := range slices.Sorted(maps.Keys(m.policies)) {
		fields := fmt.Sprintf(`"ID":%q,"Name":%[1]q`, id)
		if id == "dc2-only" {
			fields += `,"Datacenters":["dc2"]`
		}
		policies = append(policies, "{"+fields+"}")
		m.from.documents["acl/policy/"+id] = fmt.Sprintf(`{%s,"Rules":%q}`, fields, m.policies[id])
	}
	for _, id := range slices.Sorted(maps.Keys(m.tokens)) {
		tokens = append(tokens, fmt.Sprintf(`{"AccessorID":%q,"SecretID":"secret-%[1]s","CreateIndex":5,%s}`,
			id, m.tokens[id]))
	}
	m.from.documents["acl/policies"] = "[" + strings.Join(policies, ",") + "]"
	m.from.documents["acl/tokens"] = "[" + strings.Join(tokens, ",") + "]"
	return m.try(m.t.Context())
}

// copyACL runs one pass, and checks the names in the report's list of refusals.
func (m *aclMove) copyACL(refused ...string) migrate.Report {
	m.t.Helper()
	r, err := m.tryACL()
	require.NoError(m.t, err)
	require.ElementsMatch(m.t, refused, namesIn(r.Refused), "%v", r.Refused)
	text, _ := json.Marshal(r)
	require.NotContains(m.t, string(text)+m.state.String(), "secret-")
	return r
}

func namesIn(list migrate.Named) (names []string) {
	for _, key := range list.Keys {
		names = append(names, key.Key)
	}
	return names
}

// decides sends the requests of a table. A line has the token ("-" = none), the method, the target,
// perhaps a body, "=>" and the status. The response must contain each +text, and no -text.
func (m *aclMove) decides(table string) {
	m.t.Helper()
	// A body continues on the next line after a comma.
	table = regexp.MustCompile(`,\n\t+`).ReplaceAllString(table, ",")
	for line := range strings.Lines(table) {
		left, right, ok := strings.Cut(line, "=>")
		if !ok {
			continue
		}
		request := append(strings.Fields(left), "")
		want := strings.Fields(right)
		header := []string{"Content-Type", "application/json"}
		if request[0] != "-" {
			header = append(header, "Authorization", "Bearer secret-"+request[0])
		}
		response := m.konsul.Do(request[1], request[2], request[3], header...)
		assert.Equal(m.t, want[0], fmt.Sprint(response.Status), "%s%s", line, response.Body)
		for _, text := range want[1:] {
			assert.Equal(m.t, text[0] == '+', strings.Contains(string(response.Body), text[1:]), "%s%s",
				line, response.Body)
		}
	}
}

// The results are those of Consul's reference of ACL rules, and of the "ACL Required" column in the
// reference of its HTTP API.
func TestTheOldSecretsGetConsulsDecisions(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		r := m.copyACL()
		require.Equal(t, []string{"policy consul.dns"}, namesIn(r.Ignored))
		require.Empty(t, r.Differences)
		require.Equal(t, []string{"kubernetes"}, namesIn(r.LeftBehind["auth methods"]))
		require.Equal(t, []string{"dc2-only"}, namesIn(r.LeftBehind["policies for other datacenters"]))
		m.decides(`
			root PUT /v1/catalog/register {"Node":"app1","Address":"10.1.1.1","Service":{"Service":"web"}} => 200
			root PUT /v1/catalog/register {"Node":"db1","Address":"10.2.2.2",
				"Service":{"Service":"web"},"Check":{"Name":"disk"}} => 200
			root PUT /v1/catalog/register {"Node":"db1","Address":"10.2.2.2","Service":{"Service":"vault"}} => 200
			root PUT /v1/kv/app/secret x => 200
			root PUT /v1/kv/app/fixed x => 200
			root GET /v1/snapshot => 200
			root GET /v1/acl/token/self => 200 +"AccessorID":"root"

			- GET /v1/health/service/web => 200 +app1 +db1
			- GET /v1/agent/members => 200 +"one"
			- GET /v1/kv/app/fixed => 403
			- PUT /v1/kv/x x => 403
			- GET /v1/agent/self => 403
			unknown GET /v1/health/service/web => 403
			expired GET /v1/kv/app/fixed => 403
			login GET /v1/kv/app/fixed => 200

			vault PUT /v1/kv/vault/core x => 200
			vault PUT /v1/kv/vault x => 403
			vault PUT /v1/txn [{"KV":{"Verb":"set","Key":"vault/a"}}] => 200
			vault PUT /v1/session/create => 200
			vault GET /v1/agent/self => 200
			vault PUT /v1/agent/service/register {"Name":"vault","Check":{"TTL":"5s"}} => 200
			vault PUT /v1/agent/check/pass/service:vault => 200
			vault GET /v1/agent/services => 200 +vault
			vault GET /v1/agent/checks => 200 +vault
			vault GET /v1/agent/service/vault => 200
			vault GET /v1/agent/health/service/name/vault => 200
			vault GET /v1/catalog/services => 200 +vault -web
			vault GET /v1/health/service/vault => 200 -vault
			vault PUT /v1/agent/service/register {"Name":"vault2"} => 403
			vault PUT /v1/event/fire/vault => 403
			vault GET /v1/operator/raft/configuration => 403

			patroni PUT /v1/kv/service/pg-main/leader x => 200
			patroni PUT /v1/kv/service/ph x => 403
			patroni DELETE /v1/kv/service/pg?recurse => 200
			patroni DELETE /v1/kv/service/p?recurse => 403
			patroni PUT /v1/agent/service/register {"Name":"pg-main"} => 200
			patroni PUT /v1/agent/service/register {"Name":"p"} => 403

			alice PUT /v1/kv/application x => 200
			alice PUT /v1/kv/app/fixed x => 403
			alice PUT /v1/kv/app/fixed2 x => 200
			alice GET /v1/kv/?recurse => 200 +vault/core +app/secret +"app/fixed"
			alice DELETE /v1/kv/app?recurse => 403
			alice PUT /v1/event/fire/deploy-web => 200
			alice GET /v1/event/list => 200 +deploy-web
			alice PUT /v1/agent/service/register {"Name":"deploy-web"} => 403
			alice PUT /v1/agent/service/register {"Name":"sandbox"} => 200
			alice PUT /v1/session/create => 403

			contractor GET /v1/kv/app/secret => 403
			contractor GET /v1/kv/?keys => 200 -vault -secret +application
			contractor GET /v1/catalog/nodes => 200 +app1 -db1
			contractor GET /v1/catalog/node/db1 => 200 +null -db1
			contractor GET /v1/health/service/web => 200 +app1 -db1
			contractor GET /v1/health/state/any => 200 +serfHealth -disk

			web PUT /v1/agent/service/register {"Name":"web"} => 200
			web PUT /v1/agent/service/register {"Name":"web-sidecar-proxy"} => 200
			web PUT /v1/agent/service/register {"Name":"web2"} => 403
			web GET /v1/health/service/vault => 200 +db1 +disk
			web PUT /v1/txn [{"Service":{"Verb":"get","Node":"app1","Service":{"ID":"web"}}}] => 200
			web PUT /v1/catalog/register {"Node":"new","Address":"10.3.3.3","Service":{"Service":"web"}} => 403
			web GET /v1/event/list => 200 -deploy
			web PUT /v1/agent/maintenance?enable=true => 403

			app1 GET /v1/catalog/service/web => 200 +app1 -db1
			app1 GET /v1/catalog/node/app1 => 200 +web
			app1 PUT /v1/catalog/deregister {"Node":"db1"} => 403
			app1 PUT /v1/agent/service/register {"Name":"web"} => 403
			nomad PUT /v1/agent/service/register {"Name":"job"} => 200
			nomad GET /v1/health/node/db1 => 200 +disk
			external PUT /v1/catalog/register {"Node":"new","Address":"10.3.3.3"} => 200
			external PUT /v1/catalog/deregister {"Node":"new"} => 200

			operator GET /v1/operator/raft/configuration => 200
			operator DELETE /v1/operator/raft/peer?id=x => 403
			operator GET /v1/snapshot => 403
			operator GET /v1/agent/metrics => 403
			one-host GET /v1/agent/metrics => 200
			one-host PUT /v1/session/create => 403

			west PUT /v1/kv/x x => 403
			west GET /v1/catalog/services => 200 -web`)

		// Konsul's own API is no way around the rules.
		m.decides(`
			contractor GET /services/web => 200 +10.1.1.1 -10.2.2.2
			contractor GET /services?detail=true => 200 +10.1.1.1 -10.2.2.2
			contractor GET /export => 200 +10.1.1.1 -10.2.2.2
			contractor GET /watch?service=web => 403
			app1 POST /acl/check {"resource":"hosts","name":"app1","level":"write"} => 200 +true
			app1 POST /acl/check {"resource":"hosts","name":"db1","level":"write"} => 200 +false`)
		m.konsul.Node.Advance(time.Hour)
		m.decides(`login GET /v1/kv/app/fixed => 403`)
	})
}

func TestLaterPassesCopyTheChangesOfTheACLs(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.o.DryRun = true
		before := m.konsul.Node.Published()
		planned := m.copyACL()
		require.Equal(t, before, m.konsul.Node.Published())
		m.o.DryRun = false
		require.Equal(t, planned, m.copyACL())
		before = m.konsul.Node.Published()
		require.Equal(t, counts{Unchanged: planned.Tokens.Copied}, m.copyACL().Tokens)
		require.Equal(t, before, m.konsul.Node.Published())

		m.from.documents["acl/roles"] = `[{"ID":"team",` + has("patroni") + `}]`
		m.policies["patroni"] = `key "new" { policy = "write" }`
		m.tokens[anonymous] = `"Policies":null`
		m.tokens["web"] += `,"CreateIndex":6,"SecretID":"secret-web2"`
		delete(m.tokens, "vault")
		delete(m.policies, "vault")
		require.Equal(t, uint64(1), m.copyACL().Tokens.Gone)
		m.decides(`
			alice PUT /v1/kv/new x => 200
			alice PUT /v1/kv/app x => 403
			- GET /v1/catalog/nodes => 200 -one
			web GET /v1/acl/token/self => 403
			web2 GET /v1/acl/token/self => 200
			vault PUT /v1/kv/vault/a x => 200`)
		m.o.Delete = true
		require.Equal(t, uint64(1), m.copyACL().Policies.Deleted)
		m.decides(`vault PUT /v1/kv/vault/a x => 403`)
	})
}

func TestLaterPassesUndoNoChangeOfTheACLsInKonsul(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.copyACL()
		m.decides(`
			root DELETE /acl/tokens/vault => 200
			root POST /acl/tokens/web/rotate => 200
			root PUT /acl/tokens/alice {"policies":[]} => 200`)
		set, err := m.to.ACL().SetConsulPolicy(t.Context(), "one-host", "",
			`session_prefix "" { policy = "write" } mesh = "read"`)
		require.NoError(t, err)
		require.Len(t, set.Warnings, 1)
		require.Zero(t, m.copyACL().Kept)

		m.tokens["vault"] = has("developer")
		m.tokens["web"] = has("developer")
		m.policies["one-host"] = ""
		require.Equal(t, []string{"policy one-host", "token vault"}, namesIn(m.copyACL().Kept))
		m.decides(`
			vault PUT /v1/kv/app x => 403
			web PUT /v1/kv/app x => 403
			alice PUT /v1/kv/app x => 403
			one-host PUT /v1/session/create => 200`)
	})
}

func TestAnInterruptedFirstPassRecordsItsTokens(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.o.DryRun = true
		m.copyACL() // fills the stand-in
		m.o.DryRun = false
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: func(string) {
			if state, _ := m.konsul.Node.ACL(); state.Token("alice") != nil {
				interrupt()
			}
		}})
		_, err := m.try(ctx)
		require.ErrorContains(t, err, "copying token")
		require.Contains(t, m.state.String(), `"before_keys":true`)

		delete(m.tokens, "alice")
		m.o.Delete = true
		m.copyACL()
		m.decides(`alice PUT /v1/kv/app x => 403`)
	})
}

// The missing policy may be the one that denies.
func TestATokenGetsAllItsPoliciesOrNone(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.konsul.Node.SetPolicy(t, "vault", `{"keys":{"":"write"}}`) // another policy with that name
		m.copyACL("policy vault", "token vault")
		m.decides(`vault PUT /v1/kv/vault/a x => 403`)

		m.o.OnConflict = client.Overwrite
		m.policies["restricted"] = `namespace "default" { key "app" { policy = "deny" } }`
		m.policies["patroni"] = fmt.Sprintf(`key %q { policy = "deny" }`, strings.Repeat("k", 70_000))
		m.tokens[anonymous] = has("developer", "restricted")
		m.copyACL("policy restricted", "token contractor", "the anonymous token", "policy patroni", "token patroni")
		m.decides(`
			vault PUT /v1/kv/vault/a x => 200
			patroni PUT /v1/session/create => 403
			contractor PUT /v1/kv/app x => 403
			- PUT /v1/kv/app x => 403`)
	})
}

func TestSecretsOfTokens(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		before := m.konsul.Node.Published()
		m.tokens["web"] += `,"SecretID":"<hidden>"`
		_, err := m.tryACL()
		require.ErrorContains(t, err, `acl = "write"`)
		require.Equal(t, before, m.konsul.Node.Published())

		m.tokens["web"] += `,"SecretID":""` // an older Consul
		m.from.documents["acl/token/web"] = `{"SecretID":"secret-web"}`
		for _, taken := range []client.TokenSpec{{ID: "mine", Secret: "secret-alice"}, {ID: "west"}} {
			_, err = m.to.ACL().CreateToken(t.Context(), taken)
			require.NoError(t, err)
		}
		m.copyACL("token alice", "token west")
		m.state.Reset() // as after a kill
		require.Zero(t, m.copyACL("token alice", "token west").Tokens.Copied)
		m.decides(`
			web GET /v1/acl/token/self => 200
			root POST /acl/tokens {"secret_sha256":"abc"} => 400
			root PUT /acl/tokens/web {} => 400
			root PUT /acl/tokens/web {"policies":["none"]} => 404 +policy_not_found
			root PUT /acl/policies/p {"consul_rules":"operater=\"deny\""} => 400 +operater`)
	})
}

func TestSettingsOfTheACLsAreReported(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.from.documents["agent/self"] = `{"DebugConfig":{"ACLEnableKeyListPolicy":true,` +
			`"ACLResolverSettings":{"ACLDefaultPolicy":"allow"}}}`
		m.tokens[anonymous] = has("developer")
		require.Subset(t, namesIn(m.copyACL().Differences), []string{
			`default_policy = "allow"`, "enable_key_list_policy", "DNS",
		})
		m.konsul.Put("/v1/kv/x", "x").Want(http.StatusForbidden)
	})
}

func TestDNSWithoutNodesIsReported(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.tokens[anonymous] = has("patroni")
		require.Contains(t, namesIn(m.copyACL().Differences), "DNS")
	})
}

func TestATokenForOneNodeCanUseThatNode(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.tokens["app1"] += "," + has("patroni")
		m.copyACL()
		m.decides(`
			root PUT /v1/catalog/register {"Node":"app1","Address":"10.1.1.1",
				"Check":{"Name":"disk","Status":"passing"}} => 200
			root PUT /v1/catalog/register {"Node":"db1","Address":"10.2.2.2",
				"Check":{"Name":"disk","Status":"passing"}} => 200
			app1 PUT /v1/session/create {"Node":"app1","NodeChecks":["disk"]} => 200
			app1 PUT /v1/txn [{"Node":{"Verb":"get","Node":{"Node":"app1"}}}] => 200 +10.1.1.1
			app1 PUT /v1/txn [{"Node":{"Verb":"get","Node":{"Node":"db1"}}}] => 409`)
	})
}

// A kill or a restore leaves Konsul with other ACLs than the state file says.
func TestACLsThatTheStateFileMissesAreReported(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		const revoked = "6a1253d2-1785-24fd-91c2-f8e78c745511"
		want := append(namesIn(m.copyACL().Differences), "policy vault", "token "+revoked)
		beforeKill := m.state
		m.tokens[revoked] = has("vault")
		m.policies["vault"] = `key_prefix "" { policy = "write" }`
		m.copyACL()

		m.state = beforeKill
		delete(m.tokens, revoked)
		m.policies["vault"] = typicalPolicies["vault"]
		require.Equal(t, want, namesIn(m.copyACL().Differences))
	})
}

func TestADryRunReportsTooManyTokens(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.o.DryRun = true
		for i := range acl.MaxTokens {
			m.tokens[fmt.Sprint(i)] = has("vault")
		}
		m.copyACL("tokens")
	})
}

func TestConsulsOwnPolicyIsNoDifference(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		before := m.copyACL().Ignored
		m.policies["builtin/global-read-only"] = `operator = "read" mesh = "read"`
		r := m.copyACL()
		require.EqualValues(t, 1, r.Policies.Copied)
		require.Equal(t, before, r.Ignored)
	})
}

func TestUnusualNamesOfPolicies(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		names := []string{"-", "_a", "a/", "a/b", "Management", strings.Repeat("p", 128)}
		for _, name := range names {
			m.policies[name] = `key "a" { policy = "write" }`
		}
		m.tokens["web"] = has(names...)
		m.copyACL()
		m.decides(`web PUT /v1/kv/a x => 200`)
	})
}

func TestEnterpriseRulesAreIgnoredOnlyIfConsulIgnoresThem(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.policies["builtin/global-read-only"] = `partition_prefix "" { mesh = "read" }`
		m.policies["vault"] = `key_prefix "vault/" { policy = "write" sentinel { code = "main" } }
			namespace "default" { key "vault/a" { policy = "deny" } }
			partition_prefix "" { key_prefix "" { policy = "write" } }`
		for _, config := range []string{
			`{"Config":{"Version":"1.21.4+ent"}}`,
			`{"Config":{"Version":"1.21.4","VersionMetadata":"ent"}}`,
			`{"Config":{"Version":"1.21.4"},"DebugConfig":{"VersionMetadata":"ent"}}`,
			`{"Config":{"Version":"1.21.4","Server":false}}`,
			`{"Config":{}}`,
		} {
			m.from.documents["agent/self"] = `{"Config":{"Version":"1.21.4","Server":true}}`
			m.copyACL()
			m.decides(`
				vault PUT /v1/kv/vault/a x => 200
				vault PUT /v1/kv/other x => 403`)

			m.from.documents["agent/self"] = config
			m.copyACL("policy vault", "token vault")
			m.decides(`
				vault PUT /v1/kv/vault/a x => 403
				vault PUT /v1/kv/other x => 403`)
		}
	})
}

func TestASessionNeedsNoPermissionForItsChecks(t *testing.T) {
	withACLs(t, func(t *testing.T, m *aclMove) {
		m.copyACL()
		m.decides(`
			root PUT /v1/catalog/register {"Node":"app1","Address":"h",
				"Checks":[{"Name":"disk","Status":"passing"},{"Name":"bad"}]} => 200
			root PUT /v1/catalog/register {"Node":"app1","Address":"h","Service":{"Service":"db"},
				"Check":{"Name":"up","ServiceID":"db","Status":"passing"}} => 200
			one-host PUT /v1/session/create {"Node":"app1","Checks":["disk","up"]} => 200
			one-host PUT /v1/session/create {"Node":"app1","NodeChecks":["disk"],"ServiceChecks":[{"ID":"up"}]} => 200
			one-host PUT /v1/session/create {"Node":"app1","Checks":["bad"]} => 500
			one-host PUT /v1/session/create {"Node":"one","Checks":["missing"]} => 403`)
	})
}
