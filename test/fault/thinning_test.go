//go:build e2e

package fault

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// eagerWatermark lets a node thin its history after each checkpoint.
const eagerWatermark = "watermark.no-delay=on"

// The power fails after each step of a rewrite. The node is alone, so no copy can hide a loss.
func TestPowerCutDuringARewrite(t *testing.T) {
	harness.Parallel(t)
	// On XFS the test also passes if a rewrite does not sync its file.
	for _, kind := range testkit.Size([]string{"ext4"}, []string{"xfs", "ext4"}) {
		t.Run(kind, func(t *testing.T) {
			harness.Parallel(t)
			env := map[string]string{"KONSUL_HISTORY_SHARE": "0", "KONSUL_FAILPOINTS": eagerWatermark}
			p := newPowered(t, 1, kind, harness.Options{Variant: harness.Failpoints, Env: env})
			n := p.Nodes[0]
			past := newPast(t, n)
			past.writeMixed(64)
			// A file system may store the changes of a directory before the data of its files.
			for _, namesSurvive := range testkit.Size([]bool{true}, []bool{true, false}) {
				for _, point := range []string{
					"history.rewrite-written", "history.rewrite-renamed", "history.after-remove",
				} {
					t.Logf("power cut at %s; the names survive: %t", point, namesSurvive)
					writeUntil(t, n, point)
					if namesSurvive {
						must(t, filesys.Sync(segmentDir(n)))
					}
					must(t, p.disks[0].cutPower())
					must(t, p.disks[0].replug())
					n.Start()
					n.WaitReady(testkit.Timeout)
					past.api.CloseIdleConnections()
					past.checkReads()
					past.writeMixed(8)
				}
			}
			past.leaveOnlyFiles()
			require.Positive(t, past.checkReads(), "the history is not thinned")
			require.Empty(t, past.undoQuiet(), "quiet changes have lost their undo")
			requireOnlySegments(t, n)
		})
	}
}

// writeUntil restarts the node, and writes the busy key until a failpoint kills it.
func writeUntil(t *testing.T, n *harness.Node, point string) {
	t.Helper()
	n.Stop()
	n.SetEnv("KONSUL_FAILPOINTS", eagerWatermark+";"+point+"=kill")
	n.Start()
	testkit.Until(t, "the node to reach "+point, func() bool {
		_, _ = n.Put(testkit.Context(t), busyKey, randomValue(), "") // it may be starting or dead
		return !n.Running()
	})
	n.MarkEnded()
	n.SetEnv("KONSUL_FAILPOINTS", eagerWatermark)
}

// Another program takes so much space that the node refuses all writes. The history shrinks to its
// minimum, and only the busy key loses its past.
func TestRewritesOnANearlyFullDisk(t *testing.T) {
	harness.Parallel(t)
	lost := shrinkHistory(t, "xfs", func(d *disk) (string, error) { return d.leave(20 << 20) })
	require.Empty(t, lost, "quiet changes have lost their undo")
}

// Another program takes the last byte, so the first rewrite fails. A segment with only noise
// goes as a whole, which makes room for the rewrites of the others.
func TestRewritesOnAFullDisk(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range testkit.Size([]string{"xfs"}, []string{"xfs", "ext4"}) {
		t.Run(kind, func(t *testing.T) {
			lost := shrinkHistory(t, kind, (*disk).fill)
			require.Empty(t, lost, "quiet changes have lost their undo")
		})
	}
}

// shrinkHistory writes a history, fills the disk for a while, and checks the reads of the past. It
// returns the former segments in which a quiet change has lost its undo.
func shrinkHistory(t *testing.T, kind string, fill func(*disk) (ballast string, err error)) (lost []string) {
	t.Helper()
	p := newPowered(t, 1, kind, harness.Options{})
	d, n := p.disks[0], p.Nodes[0]
	past := newPast(t, n)
	past.writeMixed(32)
	for range 64 { // fills a segment with noise, which stores each value once
		past.write(busyKey, randomValue())
	}
	past.leaveOnlyFiles()

	n.Pause() // or it would rewrite its files while there is still space
	segments, err := os.ReadDir(segmentDir(n))
	must(t, err)
	must(t, d.settle())
	ballast, err := fill(d)
	must(t, err)
	n.Resume()
	testkit.Until(t, "a shorter history", func() bool { return historySize(t, n) < 5<<20 })
	require.Positive(t, past.checkReads(), "the history is not thinned")

	must(t, os.Remove(ballast))
	past.leaveOnlyFiles()
	past.checkReads()
	refused := past.undoQuiet()
	requireOnlySegments(t, n)
	for _, segment := range segments {
		var from, to, seq uint64
		_, err := fmt.Sscanf(segment.Name(), "%d.%d-%d", &from, &seq, &to)
		must(t, err)
		if slices.ContainsFunc(refused, func(index uint64) bool { return from <= index && index < to }) {
			lost = append(lost, segment.Name())
		}
	}
	return lost
}

func segmentDir(n *harness.Node) string { return filepath.Join(n.DataDir, "engine", "history", "keys") }

// requireOnlySegments stops the node, and checks that no rewrite has left a temporary file.
func requireOnlySegments(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Stop()
	files, err := os.ReadDir(segmentDir(n))
	must(t, err)
	for _, file := range files {
		require.Equal(t, ".seg", filepath.Ext(file.Name()), file.Name())
	}
}
