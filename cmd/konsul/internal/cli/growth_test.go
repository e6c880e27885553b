package cli_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
)

func TestADeletionReportsAnIncompleteCount(t *testing.T) {
	local := apitest.NewLocal(t)
	node := &apitest.Node{Node: local}
	node.ApplyFunc = func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
		res, err := local.Apply(ctx, p)
		for _, result := range res.GetResults() {
			result.Uncounted = result.Deleted > 0
		}
		return res, err
	}
	s := apitest.Start(t, apitest.Config{}, node, nil)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	output := func(stdin string, args ...string) string {
		s.Put("/kv/a/1", "v").Want(200)
		result := run(t, stdin, args...)
		require.Zero(t, result.code, result.stderr)
		return result.stdout
	}
	require.Contains(t, output("", "kv", "delete", "--prefix", "a/"), "are deleted: at least 1,")
	require.Regexp(t, `"at_least": ?true`, output("", "kv", "delete", "--prefix", "a/", "--json"))
	require.Contains(t, output(`{"then":[{"op":"delete_prefix","key":"a/"}]}`, "txn", "-"), "at least 1 deleted")
	require.NotContains(t, output("", "kv", "delete", "--prefix", "b/", "--json"), "at_least")
}

// A single request of the Go client would end after its default timeout.
func TestALongSnapshotShowsItsWait(t *testing.T) {
	testkit.Long(t)
	cluster := apitest.SomeCluster()
	cluster.SnapshotFunc = func() (uint64, error) {
		time.Sleep(client.DefaultTimeout + time.Second)
		return 7, nil
	}
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), cluster)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	require.NotZero(t, run(t, "", "cluster", "snapshot", "--timeout", "10ms").code)
	result := run(t, "", "cluster", "snapshot")
	require.Zero(t, result.code, result.stderr)
	require.Contains(t, result.stderr, "taking the snapshot: ")
	require.Contains(t, result.stdout, "index 7")
}
