//go:build e2e

package examples

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestQueueFinishesEachJobOnceThroughTheKillOfAWorkerAndOfTheLeader(t *testing.T) {
	t.Parallel()
	e := newExample(t, "queue")
	// The test destroys sessions instead of waiting for their expiry. The guide waits for it.
	const ttl = "-ttl=1h"

	want := addJobs(e, "first")
	stuck := e.start(ttl, "-work=1h")
	stuck.await("running")
	workers := []*process{stuck}
	for range 3 {
		workers = append(workers, e.start(ttl, "-work=20ms"))
	}
	held := awaitJobs(e, 1)[0]
	var runs []string
	for _, worker := range workers {
		runs = append(runs, worker.lines("")...)
	}
	require.ElementsMatch(t, want, runs, "without faults, each job runs once and nothing fails")

	addJobs(e, "second")
	awaitJobs(e, 50)
	require.NoError(t, stuck.Kill())
	e.leader.Kill9()
	require.NoError(t, e.client.DestroySession(t.Context(), held.Session))
	awaitJobs(e, 0)
	requireOnlyCounter(e, "120")
	for _, worker := range workers {
		require.NoError(t, worker.Kill())
	}

	// A worker that continues after another one has finished its job must not count it again.
	addJobs(e, "third")
	paused := e.start(ttl, "-work=1s")
	paused.await("running")
	paused.signal(syscall.SIGSTOP)
	sessions, err := e.client.Sessions(t.Context())
	require.NoError(t, err)
	for _, session := range sessions {
		require.NoError(t, e.client.DestroySession(t.Context(), session.ID))
	}
	successor := e.start(ttl, "-work=0")
	awaitJobs(e, 0)
	require.NoError(t, successor.Kill())
	// If the pause fell between two jobs, the worker needs a new one to notice its loss.
	_, err = e.client.Put(t.Context(), "queue/jobs/last", nil)
	require.NoError(t, err)
	paused.signal(syscall.SIGCONT)
	paused.await("restarting")
	awaitJobs(e, 0)
	requireOnlyCounter(e, "181")
}

// addJobs adds 60 jobs, and returns the lines that the workers print for them.
func addJobs(e *example, name string) (lines []string) {
	e.t.Helper()
	txn := e.client.Txn()
	for i := range 60 {
		key := fmt.Sprintf("queue/jobs/%s-%d", name, i)
		txn.Then(client.OpSet(key, []byte("payload")))
		lines = append(lines, "running "+key)
	}
	_, err := txn.Commit(e.t.Context())
	require.NoError(e.t, err)
	return lines
}

// awaitJobs waits until at most n jobs are left, and returns them.
func awaitJobs(e *example, n int) (jobs []client.Entry) {
	e.t.Helper()
	testkit.Until(e.t, fmt.Sprintf("at most %d jobs", n), func() bool {
		page, err := e.client.ListEntries(e.t.Context(), client.ListOptions{Prefix: "queue/jobs/"})
		jobs = page.Entries
		return err == nil && len(jobs) <= n
	})
	return jobs
}

// requireOnlyCounter requires that the number of finished jobs is the only key.
func requireOnlyCounter(e *example, want string) {
	e.t.Helper()
	page, err := e.client.ListEntries(e.t.Context(), client.ListOptions{})
	require.NoError(e.t, err)
	require.Len(e.t, page.Entries, 1)
	require.Equal(e.t, want, string(page.Entries[0].Value))
}
