package api_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/consul"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// memberAPI is a member with the native API and /v1.
type memberAPI struct {
	*apitest.Server
	t    *testing.T
	node *apitest.Local
}

func startMember(t *testing.T, cfg service.Config) *memberAPI {
	t.Helper()
	s := &memberAPI{t: t, node: apitest.NewLocal(t)}
	s.Server = apitest.Start(t, apitest.Config{Service: cfg, Surfaces: []apitest.Surface{
		func(svc *service.Service) api.Surface { return consul.Surface(svc, consul.Config{}) },
	}}, s.node, nil)
	s.setLost(false)
	return s
}

// setLost stores the record of this member, as the leader does.
func (s *memberAPI) setLost(lost bool) {
	s.node.Apply0(&record.Node{Id: apitest.LocalID, Name: "one", Address: "10.0.0.1", Member: true, Lost: lost}, command.Type_TYPE_NODE_SET)
}

// put sends requests, each a target and a body with a space between them.
func (s *memberAPI) put(requests []string, header ...string) {
	for _, r := range requests {
		target, body, _ := strings.Cut(r, " ")
		s.Do(http.MethodPut, target, body, header...).Want(200)
	}
}

// statusInV1 derives the status of the only instance of web from its checks, as Consul's clients
// do.
func (s *memberAPI) statusInV1() string {
	resp := s.Get("/v1/health/service/web").Want(200)
	var entries []struct{ Checks []struct{ Status string } }
	parse(s.t, resp.Body, &entries)
	require.Len(s.t, entries, 1)
	worst := record.Status_PASSING
	for _, c := range entries[0].Checks {
		status, _ := record.ParseStatus(c.Status)
		worst = max(worst, status)
	}
	return worst.Name()
}

func (s *memberAPI) has(target, text string) bool {
	resp := s.Get(target)
	return resp.Status == http.StatusOK && strings.Contains(string(resp.Body), text)
}

// The checks of a node count for an instance of /v1, also if the token may not read them, and never
// for a native instance.
func TestNodeChecksCountOnlyForDependentInstances(t *testing.T) {
	const (
		native = `/services/web {"address":"10.0.0.9","port":80}`
		agent  = `/v1/agent/service/register {"Name":"web","Address":"10.0.0.9"}`
	)
	for _, c := range []struct{ change, native, agent string }{
		{`/checks/disk {"passive":true,"status":"warning"}`, "passing", "warning"},
		{`/checks/disk {"passive":true}`, "passing", "critical"},
		{`/v1/agent/maintenance?enable=true`, "passing", "critical"},
	} {
		for register, want := range map[string]string{native: c.native, agent: c.agent} {
			s := startMember(t, service.Config{ACL: true})
			admin, _ := s.node.Token(t, `{"services":{"":"write"},"checks":"write"}`, 0)
			s.put([]string{register, c.change}, "Authorization", "Bearer "+admin)
			for _, policy := range []string{`{"services":{"":"read"},"checks":"read"}`, `{"services":{"":"read"}}`} {
				s.node.SetPolicy(t, acl.Anonymous, policy)
				name := fmt.Sprintln(register, c.change, policy)
				require.Equal(t, want, s.statusInV1(), name)
				require.Equal(t, want == "passing", s.has("/v1/health/service/web?passing", "10.0.0.9"), name)
				require.Equal(t, want == "passing" && register == agent, s.has("/v1/agent/health/service/id/web", "10.0.0.9"), name)
				require.Equal(t, want != "critical", s.has("/services/web?healthy", "10.0.0.9"), name)
			}
		}
	}
}

func TestBlockingReadsWakeWhenTheMemberIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, target := range []string{"/services/web?healthy", "/services?healthy", "/v1/health/service/web?passing"} {
			s := startMember(t, service.Config{})
			s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
			blocking := fmt.Sprintf("%s&index=%d&wait=1m", target, s.node.Published())
			begin := time.Now()
			time.AfterFunc(time.Second, func() { s.setLost(true) })
			require.NotContains(t, string(s.Get(blocking).Want(200).Body), "10.0.0.1", target)
			require.Less(t, time.Since(begin), 30*time.Second, target)
		}
	})
}

func TestTheReasonOfAMaintenanceMayBeInvalidUTF8(t *testing.T) {
	s := startMember(t, service.Config{})
	s.put([]string{"/v1/agent/maintenance?enable=true&reason=caf%e9"})
	require.True(t, s.has("/v1/agent/checks", "caf\uFFFD"))
}
