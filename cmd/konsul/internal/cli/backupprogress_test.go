package cli_test

import (
	"context"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// Behind a load balancer, the responses come from nodes in different phases.
func TestARestoreShowsEachPhaseOnce(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	responses := make(chan string, 6)
	responses <- `{"phase":"replicating","done_bytes":1048576}`
	responses <- `{"phase":"preparing","done_bytes":3145728,"total_bytes":4194304}`
	responses <- `{"phase":"verifying","done_bytes":1048576,"total_bytes":4194304}`
	responses <- `{"phase":"replicating","done_bytes":4194304}`
	responses <- `{"phase":"building","done_bytes":2097152,"total_bytes":4194304}`
	responses <- `{"phase":"none"}`
	shown := make(chan struct{})
	finish := sync.OnceFunc(func() { close(shown) })
	at := handler(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/status" {
			io.WriteString(w, `{"format":7}`)
			return
		}
		if r.Method == http.MethodPost {
			_, _ = io.Copy(io.Discard, r.Body)
			select {
			case <-shown:
			case <-r.Context().Done():
			}
			io.WriteString(w, `{"index":10,"replaced":{"path":"before-restore-10"}}`)
			return
		}
		select {
		case response := <-responses:
			io.WriteString(w, response)
		default:
			finish()
		}
	})
	o := run(t, "", "backup", "restore", at, "--yes", "--on-node", "x")
	require.Zero(t, o.code, o.stderr)
	require.Regexp(t,
		`^Writes pause .*\nThe history ends.*\n(checking on the node: \d+ s\n)+(copying to all nodes: 1.0 MiB.*\n)+`+
			`(preparing .*75 %.*\n)+(verifying .*25 %.*\n)+(switching .*50 %.*\n)+(saving snapshots .*\n)+`+
			`undo: konsul backup restore --on-node before-restore-10 --http-addr .*\n$`, o.stderr)
}

func TestARestorePromisesAWayBackOnlyIfEveryMemberKeepsIt(t *testing.T) {
	t.Parallel()
	for status, kept := range map[string]bool{
		`{"format":7}`: true, `{"format":6,"newest_format":7}`: false, "": false,
	} {
		at := handler(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/cluster/status":
				io.WriteString(w, `{"index":10}`)
			case status == "":
				http.Error(w, `{"error":"no","code":"forbidden"}`, http.StatusForbidden)
			default:
				io.WriteString(w, status)
			}
		})
		o := run(t, "", "backup", "restore", at, "--yes", "--on-node", "x")
		require.Zero(t, o.code, o.stderr)
		want, wrong := "you can return", "Run `konsul backup save FILE` first"
		if !kept {
			want, wrong = wrong, want
		}
		require.Contains(t, o.stderr, want)
		require.NotContains(t, o.stderr, wrong)
	}
}

func TestARestoreWithoutAResponseNamesTheWrongPort(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	at := handler(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	o := run(t, "", "backup", "restore", at, "--yes", "--on-node", "x")
	o.check(t, 1, "")
	require.Contains(t, o.stderr, "the cluster may still complete the restore")
	require.Contains(t, o.stderr, "is this the port of Raft")
}

func TestAnInterruptedRestoreSaysThatItMayContinue(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	at := handler(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Method == http.MethodPost {
			interrupt()
		}
		<-r.Context().Done()
	})
	o := runContext(ctx, "", "backup", "restore", at, "--yes", "--on-node", "x")
	o.check(t, 1, "")
	require.Contains(t, o.stderr, "the cluster may still complete the restore")
}
