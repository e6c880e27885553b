package raftstore_test

import (
	"testing"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestMembersWithDifferentQuotasAgree(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) { cfg.RegistryQuota = uint64(i+1) * 500 })
		c.Leader()
		for i, want := range []command.Result_Code{command.Result_REGISTRY_FULL, command.Result_OK} {
			res, err := c.Nodes[i].Store.Apply(t.Context(),
				raftstore.Own("test", &record.Service{Name: "web", Id: "1"}))
			if err != nil || res.Code != want {
				t.Errorf("through node %d: %v (%v), want %v", i, res, err, want)
			}
		}
		c.CheckEqual()
	})
}
