//go:build e2e

package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

const (
	blobFiles = "engine/*/*.blob"
	// blobSize is the size of a value that the engine stores as a blob.
	blobSize = 8000
)

// leakBlob leaves an overwritten secret beside the needed blob of the key "secret".
func leakBlob(t *testing.T, n *harness.Node) (leaked, kept string) {
	t.Helper()
	leaked, kept = harness.Text(blobSize), harness.Text(blobSize)
	for range 3 { // more garbage than a busy node tolerates
		mustPut(t, n, "secret", leaked)
	}
	mustPut(t, n, "secret", kept)
	require.True(t, hasBlob(n, leaked))
	return leaked, kept
}

func hasBlob(n *harness.Node, value string) bool {
	paths, _ := filepath.Glob(filepath.Join(n.DataDir, blobFiles)) // the pattern is valid
	return slices.ContainsFunc(paths, func(path string) bool {
		content, _ := os.ReadFile(path) // a collection may have removed it
		return bytes.Contains(content, []byte(value))
	})
}

// A node is killed while a drop of the history collects the blobs. It keeps the needed ones, and
// removes the secret without another request.
func TestACrashAtAnyPointOfACollection(t *testing.T) {
	harness.Parallel(t)
	points := []string{
		"collect.after-sync", "collect.after-list", "collect.after-copy", "collect.after-scan", "durable.after-blobs",
	}
	for _, point := range points[:testkit.Size(2, len(points))] {
		t.Run(point, func(t *testing.T) {
			r := newCrashRig(t)
			require.True(t, r.launch(t, point+"=kill"))
			leaked, kept := leakBlob(t, r.n)
			r.n.MarkDown()
			_, _ = r.n.Post(testkit.Context(t), "/admin/compact", wire.CompactRequest{DropHistory: true})
			r.dies(t, point)

			r.start(t, "")
			require.NoError(t, wantValue(r.n, "secret", kept, 0)) // so the replay has ended
			testkit.Until(t, "the removal of the secret", func() bool { return !hasBlob(r.n, leaked) })
			r.start(t, "")
			require.NoError(t, wantValue(r.n, "secret", kept, 0))
			require.False(t, hasBlob(r.n, leaked), "a replay has written the secret again")
			require.NotContains(t, r.n.Log(64<<20), "the engine is rebuilt", "a crash was taken for damage")
		})
	}
}

// A secret is overwritten and dropped while a collection copies it.
func TestADropDuringACollection(t *testing.T) {
	testkit.Long(t)
	r := newCrashRig(t)
	require.True(t, r.launch(t, "collect.after-copy=sleep(2s)"))
	_, copied := leakBlob(t, r.n)
	source := globbed(t, r.n, blobFiles)
	asked("/admin/gc")(t, r.n)
	testkit.Until(t, "the copy", func() bool { return !slices.Equal(source, globbed(t, r.n, blobFiles)) })
	mustPut(t, r.n, "secret", "replaced")
	testkit.Eventually(t, "the drop", func() error {
		response, err := r.n.Post(testkit.Context(t), "/admin/compact", wire.CompactRequest{DropHistory: true})
		require.NoError(t, err)
		return response.Want(200) // or already_running
	})
	require.False(t, hasBlob(r.n, copied))
}

// A collection finds a damaged blob in a running node. The node ends, and rebuilds its engine.
func TestACollectionFindsDamage(t *testing.T) {
	harness.Parallel(t)
	n := harness.Start(t, harness.Options{}).Nodes[0]
	_, kept := leakBlob(t, n)
	snapshotNow(t, n)
	path := globbed(t, n, blobFiles)[0]
	content := read(t, path)
	content[bytes.Index(content, []byte(kept))] ^= 1
	require.NoError(t, os.WriteFile(path, content, 0o600))
	n.MarkDown()
	response, err := n.Post(testkit.Context(t), "/admin/gc", struct{}{})
	if err == nil { // or the node has ended first
		require.Error(t, response.Want(200), "the collection has not found the damage")
	}
	stopsWith(t, n, "start the node again")
	n.Start()
	n.WaitReady(testkit.Timeout)
	require.NoError(t, wantValue(n, "secret", kept, 0))
	require.Contains(t, n.Log(64<<20), "the engine is rebuilt")
}
