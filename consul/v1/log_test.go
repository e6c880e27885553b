package v1_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// Consul responds with 500 to some mistakes of a client. Only the node's own failures are logged.
func TestMistakesOfClientsAreNotLogged(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
		return nil, errors.New("a bug")
	}
	s := apitest.New(apitest.Config{
		Service: service.Config{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})},
		Frontends: []apitest.Frontend{func(svc *service.Service) api.Frontend {
			return v1.Frontend(svc, v1.Config{Datacenter: "dc1"})
		}},
	}, node, nil)
	fails := func(method, target string) {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(method, target, nil))
		require.Equal(t, http.StatusInternalServerError, w.Code)
	}
	fails(http.MethodGet, "/v1/catalog/datacenters?dc=x")
	require.Empty(t, log.String())
	fails(http.MethodPut, "/v1/kv/"+strings.Repeat("k", 4000))
	require.Contains(t, log.String(), "a bug")
	require.Less(t, log.Len(), 1000, "the path is cut")
}
