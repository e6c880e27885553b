package api_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

func TestRemovingSeveralInstancesTakesAll(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, id := range []string{"web", "web-1"} {
		s.PutJSON("/services/web", `{"id":"`+id+`","address":"h","port":1}`).Want(200)
	}
	require.Contains(t, s.Delete("/services/web").Want(400, "bad_request").String("error"), "all=true")
	for _, query := range []string{"all=false", "id=", "id=web&all=true", "all=yes"} {
		s.Delete("/services/web?"+query).Want(400, "bad_request")
	}
	require.Equal(t, []string{"web", "web-1"}, instanceIDs(t, s.Get("/services/web")))
	require.EqualValues(t, 2, s.Delete("/services/web?all=true").Want(200).Uint("deleted"))
}

func TestDeregisteringTheOnlyInstanceLeavesOneThatRegistersMeanwhile(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	node := &apitest.Node{Node: l}
	node.ApplyFunc = func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
		if _, deletes := p.Command.(*command.ServiceDelete); deletes {
			l.Apply0(&record.Service{Name: "web", Id: "late", Address: "h"}, command.Type_TYPE_SERVICE_SET)
		}
		return l.Apply(ctx, p)
	}
	s := apitest.Start(t, apitest.Config{}, node, nil)
	s.PutJSON("/services/web", `{"id":"web-1","address":"h","port":1}`).Want(200)

	first := s.Delete("/services/web", "Idempotency-Key", "k").Want(200)
	require.EqualValues(t, 1, first.Uint("deleted"))
	require.Equal(t, first.Body, s.Delete("/services/web", "Idempotency-Key", "k").Want(200).Body)
	require.Equal(t, []string{"late"}, instanceIDs(t, s.Get("/services/web")))
}
