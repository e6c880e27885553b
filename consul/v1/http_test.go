package v1_test

import (
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// Clients of Consul retry only the status 500.
func TestAnEmptyNodeServesNoReadsInV1(t *testing.T) {
	frontendtest.EmptyNodeServesNoReads(t, 500,
		[]string{"/v1/kv/?recurse&stale", "/v1/health/service/web?stale"}, frontendV1)
}

func TestNoResponseRunsAsAPageInV1(t *testing.T) {
	t.Parallel()
	frontendtest.NoResponseRunsAsAPage(t,
		map[string]string{"/v1/kv/x?raw": "sandbox", "/v1/nowhere": "sandbox"}, frontendV1)
}

func TestNoResponseMayBeCachedInV1(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, frontendtest.Everything, 0)
	cfg := apitest.Config{
		Service: service.Config{ACL: true}, Routes: hostRoutes, Frontends: []apitest.Frontend{frontendV1},
	}
	s := apitest.Start(t, cfg, l, apitest.SomeCluster())
	s.Put("/kv/app/x", "secret", "X-Konsul-Token", secret).Want(200)
	v1 := frontendV1(service.New(service.Config{}, l, &apitest.Cluster{}))
	frontendtest.NoResponseMayBeCached(t, s, secret, v1, api.Frontend{Routes: listHostRoutes(t)})
}
