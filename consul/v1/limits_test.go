package v1_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestInputIsBoundedBeforeItIsDecodedInV1(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	deep, wide := strings.Repeat("[", 17), "["+strings.Repeat("0,", 64<<10)+"0]"
	wantInBody(t, s.Do("PUT", "/v1/txn", deep).Want(400), "levels deep")
	wantInBody(t, s.Do("PUT", "/v1/session/create", deep).Want(400), "levels deep")
	wantInBody(t, s.Do("PUT", "/v1/txn", wide).Want(413), "names and values")
	wantInBody(t, s.Do("PUT", "/v1/catalog/register", wide).Want(413), "names and values")
	wantInBody(t, s.Do("GET", "/v1/status/leader?"+strings.Repeat("a&", 128), "").Want(400), "parameters")
}

// The alert for 5xx is about the node, so a client's mistake must not count for it.
func TestAMistakeWithStatus500CountsAs400(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	require.Equal(t, 500, s.Get("/v1/status/leader?dc=other").Status)
	testkit.Until(t, "the count", func() bool {
		return strings.Contains(string(s.Get("/metrics").Body), `route="/v1/status/leader",status="400"`)
	})
}

func TestUnreadResponsesStayInTheBudgetInV1(t *testing.T) {
	testkit.Long(t)
	frontendtest.UnreadResponsesStayInTheBudget(t, "/v1/kv/?keys", []frontendtest.Request{
		{"GET", "/v1/kv/k/?recurse"},
		{"GET", "/v1/kv/k/0"},
		{"PUT", "/v1/txn", `[{"KV":{"Verb":"get-tree","Key":"k/"}}]`},
		{"GET", "/v1/agent/health/service/name/s"},
		{"GET", "/v1/catalog/services?pretty"},
	}, frontendV1)
}

func TestWaitsKeepNoOldTokensInV1(t *testing.T) {
	frontendtest.WaitsKeepNoOldTokens(t,
		[]string{"GET /v1/kv/held?index=INDEX", "GET /v1/health/service/s?index=INDEX"}, frontendV1)
}

func TestResponsesEndWithTheirTokenInV1(t *testing.T) {
	frontendtest.ResponsesEndWithTheirToken(t,
		[]string{"/v1/kv/k/?recurse", "/v1/health/service/s?index=1"}, frontendV1)
}
