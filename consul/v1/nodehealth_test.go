package v1_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// statusInV1 derives the status of the only instance of web from its checks, as Consul's clients
// do.
func statusInV1(t *testing.T, s *apitest.Member) string {
	t.Helper()
	resp := s.Get("/v1/health/service/web").Want(200)
	var entries []struct{ Checks []struct{ Status string } }
	apitest.Parse(t, resp.Body, &entries)
	require.Len(t, entries, 1)
	worst := record.Status_PASSING
	for _, c := range entries[0].Checks {
		status, _ := record.ParseStatus(c.Status)
		worst = max(worst, status)
	}
	return worst.Name()
}

func responseHas(t *testing.T, s *apitest.Member, target, text string) bool {
	t.Helper()
	resp := s.Get(target)
	return resp.Status == http.StatusOK && strings.Contains(string(resp.Body), text)
}

// The checks of a node count for an instance of /v1, also if the token may not read them, and never
// for a native instance.
func TestNodeChecksCountOnlyForDependentInstances(t *testing.T) {
	t.Parallel()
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
			admin, _ := s.Node.Token(t, `{"services":{"":"write"},"checks":"write"}`, 0)
			s.PutAll([]string{register, c.change}, "Authorization", "Bearer "+admin)
			for _, policy := range []string{`{"services":{"":"read"},"checks":"read"}`, `{"services":{"":"read"}}`} {
				s.Node.SetPolicy(t, acl.Anonymous, policy)
				name := fmt.Sprintln(register, c.change, policy)
				require.Equal(t, want, statusInV1(t, s), name)
				require.Equal(t, want == "passing",
					responseHas(t, s, "/v1/health/service/web?passing", "10.0.0.9"), name)
				require.Equal(t, want == "passing" && register == agent,
					responseHas(t, s, "/v1/agent/health/service/id/web", "10.0.0.9"), name)
				require.Equal(t, want != "critical", responseHas(t, s, "/services/web?healthy", "10.0.0.9"), name)
			}
		}
	}
}

func TestBlockingReadsWakeWhenTheMemberIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, target := range []string{
			"/services/web?healthy", "/services?healthy", "/v1/health/service/web?passing",
		} {
			s := startMember(t, service.Config{})
			s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
			blocking := fmt.Sprintf("%s&index=%d&wait=1m", target, s.Node.Published())
			begin := time.Now()
			time.AfterFunc(time.Second, func() { s.SetLost(true) })
			require.NotContains(t, string(s.Get(blocking).Want(200).Body), "10.0.0.1", target)
			require.Less(t, time.Since(begin), 30*time.Second, target)
		}
	})
}

func TestTheReasonOfAMaintenanceMayBeInvalidUTF8(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	s.PutAll([]string{"/v1/agent/maintenance?enable=true&reason=caf%e9"})
	require.True(t, responseHas(t, s, "/v1/agent/checks", "caf\uFFFD"))
}
