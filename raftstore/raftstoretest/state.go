package raftstoretest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
)

// Saved is a backup in memory.
type Saved struct {
	File   []byte
	Header snapshot.Header
}

// Save makes a backup of a node, or an increment since an index.
func Save(t testing.TB, n *Node, since uint64) Saved {
	t.Helper()
	var b bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	h, _, err := n.Store.Backups().Backup(ctx, &b, raftstore.BackupOptions{Since: since})
	if err != nil {
		t.Fatalf("backup since %d on %s: %v", since, n.ID, err)
	}
	return Saved{b.Bytes(), h}
}

// Chain is the chain of a backup and its increments.
func Chain(t testing.TB, files ...Saved) *backup.Chain {
	t.Helper()
	var in []backup.File
	var names []string
	for i, f := range files {
		in = append(in, bytes.NewReader(f.File))
		names = append(names, fmt.Sprint("file ", i))
	}
	c, err := backup.NewChain(t.Context(), nil, in, names, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Contents are the users' keys on a node, with their indexes.
func Contents(t testing.TB, n *Node) map[string]string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	v, _, err := n.Store.View(ctx, raftstore.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	out := map[string]string{}
	var names [][]byte
	if err := v.ScanKeys([]byte(keys.KVPrefix), nil, func(stored []byte) error {
		key, _ := keys.UserKey(bytes.Clone(stored))
		names = append(names, key)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for _, key := range names {
		kv, err := v.KV(key)
		if err != nil {
			t.Fatal(err)
		}
		out[string(key)] = fmt.Sprintf("%s %d %d", kv.Value, kv.CreateIndex, kv.ModifyIndex)
	}
	return out
}

// WantContents checks that a node has these Contents.
func WantContents(t testing.TB, n *Node, want map[string]string) {
	t.Helper()
	got := Contents(t, n)
	if len(got) != len(want) {
		t.Errorf("%s: %d keys, want %d", n.ID, len(got), len(want))
	}
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s: %s is %q, want %q", n.ID, k, got[k], v)
		}
	}
}

// Init gives the cluster its id, which is the work of package cluster otherwise.
func Init(t testing.TB, c *Cluster, id string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	if _, err := c.Leader().Store.Apply(ctx, raftstore.Own("test", &command.ClusterInit{ClusterId: id})); err != nil {
		t.Fatal(err)
	}
}

// Churn writes and deletes at random.
func Churn(t testing.TB, c *Cluster, seed uint64, n int) {
	t.Helper()
	rnd := rand.New(rand.NewPCG(seed, 1))
	for range n {
		node := c.Nodes[rnd.IntN(len(c.Nodes))]
		key := fmt.Sprintf("key-%02d", rnd.IntN(50))
		if rnd.IntN(3) > 0 {
			node.MustPut(key, fmt.Sprint("value ", rnd.Uint64()))
			continue
		}
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		_, err := node.Store.Apply(ctx,
			raftstore.Own("test", &command.Txn{Then: []*command.Op{{Kind: command.Op_DELETE, Key: []byte(key)}}}))
		cancel()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Source reads a backup.
func Source(t testing.TB, f Saved) snapshot.Source {
	t.Helper()
	src, err := Chain(t, f).Source(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return src
}

// Filled is a node with some keys, before or after a snapshot; see CheckFilled.
func Filled(t testing.TB, snapshot bool) *Node {
	t.Helper()
	c := New(t, 1, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 1 })
	n := c.Nodes[0]
	Init(t, c, n.Store.ClusterID())
	for i := range 20 {
		n.MustPut(fmt.Sprintf("k%d", i), "v")
	}
	if snapshot {
		if err := n.Store.TakeSnapshot(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	n.MustPut("last", "v")
	return n
}

// CheckFilled checks that a node has the keys of Filled.
func CheckFilled(t testing.TB, n *Node) {
	t.Helper()
	for _, key := range []string{"k0", "k19", "last"} {
		if got := n.MustGet(key); got != "v" {
			t.Errorf("%s = %q", key, got)
		}
	}
}
