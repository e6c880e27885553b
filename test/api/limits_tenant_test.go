package api_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

type tenantRecorder struct {
	*apitest.Local
	tenants chan fair.Tenant
}

func (r tenantRecorder) Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
	r.tenants <- p.Tenant
	return r.Local.Apply(ctx, p)
}

// A write without a tenant would use the share of the callers without a token.
func TestWritesHaveTheirTenant(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	secret, id := l.Token(t, `{"keys":{"":"write"},"data":"write"}`, 0)
	tenants := make(chan fair.Tenant, 10)
	node := tenantRecorder{l, tenants}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
	s.Put("/kv/a", "v", "X-Konsul-Token", secret).Want(200)
	s.Post("/import", `{"kv":{"b":"v"}}`, "X-Konsul-Token", secret).Want(200)
	for range 2 {
		require.Equal(t, fair.Tenant{Group: id, Member: "127.0.0.1"}, <-tenants)
	}
}

func TestCallersWithoutATokenHaveOneShareOfIdempotencyResults(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, servers := apitest.StartClusterWith(t, 1, apitest.Config{Service: service.Config{ACL: true}})
		s := servers[0]
		secret := s.Post("/acl/bootstrap", "").Want(201).String("secret")
		s.PutJSON("/acl/policies/anonymous", `{"rules":{"keys":{"":"write"}}}`, "X-Konsul-Token", secret).Want(200)
		index := s.Put("/kv/a", "v", "Idempotency-Key", "k").Want(200).Uint("modify_index")
		view, _, err := c.Nodes[0].Store.View(t.Context(), raftstore.ReadOptions{})
		require.NoError(t, err)
		defer view.Close()
		written, err := view.VersionOf(keys.IdempotencyShareKey("token:"))
		require.NoError(t, err)
		require.Equal(t, index, written)
	})
}
