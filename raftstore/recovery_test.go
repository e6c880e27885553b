package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func tiny(_ int, c *raftstore.Config) {
	c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs, c.QueueDepth = 50, 20*time.Millisecond, 10, 8
}

func TestFollowerCatchesUpBySnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, tiny)
		away := c.Followers()[0]
		away.MustPut("before", "1")
		away.Stop()
		leader := c.Leader()
		for i := range 300 {
			leader.MustPut(fmt.Sprintf("k%d", i%50), fmt.Sprint(i))
		}
		testkit.Eventually(t, "the log to be truncated", func() error {
			if first := leader.Store.FirstLogIndex(); first < 100 {
				return fmt.Errorf("the log still starts at %d", first)
			}
			return nil
		})
		away.Start()
		if got := away.MustGet("k49"); got != "299" {
			t.Fatalf("got %q", got)
		}
		c.CheckEqual()
		away.Stop() // and from what it installed
		away.Start()
		c.CheckEqual()
	})
}

// restart with something done to the data directory in between.
func restart(t *testing.T, n *raftstoretest.Node, between func(dir string)) error {
	t.Helper()
	n.Stop()
	between(n.Config.DataDir)
	return n.TryStart()
}

func remove(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

func TestEngineIsRebuilt(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, snapshot := range []bool{false, true} {
		for name, damage := range map[string]func(t *testing.T, dir string){
			"lost": func(t *testing.T, dir string) { remove(t, filepath.Join(dir, "engine")) },
			"CURRENT is bad": func(t *testing.T, dir string) {
				write(t, filepath.Join(dir, "engine", "CURRENT"), "nonsense\n")
			},
			"state is bad": func(t *testing.T, dir string) { write(t, glob(t, dir, "engine/*/state.json")[0], "{") },
		} {
			bubble.Run(t, fmt.Sprintf("%s, snapshot %v", name, snapshot), func(t *testing.T) {
				n := raftstoretest.Filled(t, snapshot)
				if err := restart(t, n, func(dir string) { damage(t, dir) }); err != nil {
					t.Fatal(err)
				}
				raftstoretest.CheckFilled(t, n)
			})
		}
	}
}

func TestUncleanEndWithoutSync(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		n.Config.SyncWrites = false
		if err := restart(t, n, func(dir string) {
			if err := datadir.SetUnsynced(dir, true); err != nil {
				t.Fatal(err)
			}
		}); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
		if err := restart(t, n, func(string) {}); err != nil { // a clean one
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
	})
}

func TestLostLogIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, false)
		err := restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "raft")) })
		if !errors.Is(err, raftstore.ErrDamaged) {
			t.Fatalf("starting without the log: %v", err)
		}
		if !strings.Contains(err.Error(), n.Config.DataDir) {
			t.Errorf("the error does not say where: %v", err)
		}
	})
}

// A start that would lose data is refused, and changes nothing: when the missing files are put
// back, all data is there.
func TestLostPartsAreRefused(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, lose := range map[string]func(t *testing.T, dir string){
		"the log": func(t *testing.T, dir string) { remove(t, filepath.Join(dir, "raft")) },
		"the log and the engine": func(t *testing.T, dir string) {
			remove(t, filepath.Join(dir, "raft"))
			remove(t, filepath.Join(dir, "engine"))
		},
		"what is in the log": func(t *testing.T, dir string) {
			for _, path := range glob(t, dir, "raft/*.wal") {
				write(t, path, "")
			}
		},
		"the node id":          func(t *testing.T, dir string) { remove(t, filepath.Join(dir, "node-id")) },
		"half of it":           func(t *testing.T, dir string) { write(t, filepath.Join(dir, "node-id"), "\n") },
		"a node id in letters": func(t *testing.T, dir string) { write(t, filepath.Join(dir, "node-id"), "\x00\x01n") },
		"its cluster": func(t *testing.T, dir string) {
			write(t, filepath.Join(dir, "cluster.json"), `{"format":1,"cluster_id":"another"}`)
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			n := raftstoretest.Filled(t, true)
			n.Config.NodeID = ""
			whole := filepath.Join(t.TempDir(), "whole")
			dir := n.Config.DataDir
			err := restart(t, n, func(dir string) {
				if err := os.CopyFS(whole, os.DirFS(dir)); err != nil {
					t.Fatal(err)
				}
				lose(t, dir)
			})
			if !errors.Is(err, raftstore.ErrDamaged) || !strings.Contains(err.Error(), dir) {
				t.Fatalf("starting without it: %v", err)
			}
			for _, part := range []string{"raft", "node-id", "cluster.json"} {
				remove(t, filepath.Join(dir, part))
				copyPart(t, filepath.Join(whole, part), filepath.Join(dir, part))
			}
			if err := n.TryStart(); err != nil {
				t.Fatalf("with all put back: %v", err)
			}
			raftstoretest.CheckFilled(t, n)
		})
	}
}

func copyPart(t *testing.T, from, to string) {
	t.Helper()
	b, err := os.ReadFile(from)
	if err == nil {
		write(t, to, string(b))
	} else if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

func TestLostClusterIDComesFromTheSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		was := n.Store.ClusterID()
		err := restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "cluster.json")) })
		if err != nil {
			t.Fatal(err)
		}
		if got := n.Store.ClusterID(); got != was || got == "" {
			t.Errorf("cluster %q, was %q", got, was)
		}
		raftstoretest.CheckFilled(t, n)
	})
}

func TestCorruptSnapshot(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	corrupt := func(t *testing.T, dir string) {
		t.Helper()
		path := glob(t, dir, "snapshots/*/state.bin")[0]
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		write(t, path, string(b))
	}
	bubble.Run(t, "the log does not reach back, the engine is lost", func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		err := restart(t, n, func(dir string) { corrupt(t, dir); remove(t, filepath.Join(dir, "engine")) })
		if !errors.Is(err, raftstore.ErrDamaged) {
			t.Fatalf("starting with a corrupt snapshot: %v", err)
		}
	})
	bubble.Run(t, "the engine is sound", func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		if err := restart(t, n, func(dir string) { corrupt(t, dir) }); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
		testkit.Eventually(t, "the repair", func() error {
			if aside := glob(t, n.Config.DataDir, "damaged-snapshot-*"); len(aside) != 1 {
				return fmt.Errorf("set aside: %v", aside)
			}
			return n.Store.Degraded()
		})
		// The new one is intact.
		if err := restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "engine")) }); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
	})
	bubble.Run(t, "the log reaches back", func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		for _, key := range []string{"k0", "k19"} {
			n.MustPut(key, "v")
		}
		if err := n.Store.TakeSnapshot(context.Background()); err != nil {
			t.Fatal(err)
		}
		n.MustPut("last", "v")
		if err := restart(t, n, func(dir string) { corrupt(t, dir) }); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
	})
}

// Raft's metadata of a snapshot have no checksum of their own: if they contradict the record
// beside them the snapshot is corrupt, though its data are complete.
func TestSnapshotWithOtherMetadata(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	edit := func(t *testing.T, pattern, old, made string) func(dir string) {
		t.Helper()
		return func(dir string) {
			remove(t, filepath.Join(dir, "checkpoint.json"))
			remove(t, filepath.Join(dir, "engine"))
			path := glob(t, dir, pattern)[0]
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(b), old) {
				t.Fatalf("no %s in %s", old, b)
			}
			write(t, path, strings.Replace(string(b), old, made, 1))
		}
	}
	bubble.Run(t, "raft's", func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		for what, damage := range map[string]func(dir string){
			"the configuration": edit(t, "snapshots/*/meta.json", `"Address":"`, `"Address":"9`),
			"the index":         edit(t, "snapshots/*/meta.json", `"Index":2`, `"Index":1`),
			"the id":            edit(t, "snapshots/*/meta.json", `"ID":"`, `"ID":"7`),
			"the size":          edit(t, "snapshots/*/meta.json", `"Size":`, `"Size":1`),
			"the checksum": func(dir string) {
				path := glob(t, dir, "snapshots/*/meta.json")[0]
				b, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				at := bytes.Index(b, []byte(`"CRC":"`)) + len(`"CRC":"`)
				b[at]++
				if b[at] > 'z' || b[at] == '+'+1 || b[at] == '9'+1 || b[at] == 'Z'+1 {
					b[at] = 'k' // still base64
				}
				edit(t, "snapshots/*/meta.json", `"CRC"`, `"CRC"`)(dir)
				write(t, path, string(b))
			},
			"the version": edit(t, "snapshots/*/meta.json", `"Version":1`, `"Version":9`),
			"all of it":   edit(t, "snapshots/*/meta.json", `{`, ``),
		} {
			var path, whole string
			err := restart(t, n, func(dir string) {
				path = glob(t, dir, "snapshots/*/meta.json")[0]
				b, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				whole = string(b)
				damage(dir)
			})
			if !errors.Is(err, raftstore.ErrDamaged) || !strings.Contains(fmt.Sprint(err), "cluster reset") {
				t.Fatalf("%s: %v", what, err)
			}
			write(t, path, whole)
			n.Start()
			raftstoretest.CheckFilled(t, n)
		}
	})
	bubble.Run(t, "the log reaches back", func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		for _, key := range []string{"k0", "k19", "last"} {
			n.MustPut(key, "v")
		}
		if err := n.Store.TakeSnapshot(context.Background()); err != nil {
			t.Fatal(err)
		}
		if err := restart(t, n, edit(t, "snapshots/*/meta.json", `"ID":"`, `"ID":"7`)); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
	})
	bubble.Run(t, "the record", func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		if err := restart(t, n, edit(t, "snapshots/*/konsul.json", `"index"`, `"jndex"`)); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
		if aside := glob(t, n.Config.DataDir, "damaged-snapshot-*"); len(aside) != 0 {
			t.Errorf("the snapshot that it started from was set aside: %v", aside)
		}
	})
}

func TestLeftoversAreSwept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		err := restart(t, n, func(dir string) {
			if err := os.MkdirAll(filepath.Join(dir, "snapshots", "9-9-9.tmp"), 0o700); err != nil {
				t.Fatal(err)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if left := glob(t, n.Config.DataDir, "snapshots/*.tmp"); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
		raftstoretest.CheckFilled(t, n)
	})
}

func TestIdentity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, false)
		n.Config.NodeID = "another"
		if err := restart(t, n, func(string) {}); !errors.Is(err, raftstore.ErrBadConfig) {
			t.Fatalf("another node id: %v", err)
		}
		n.Config.NodeID = ""
		n.Start()
		if got := n.Store.NodeID(); got != n.ID {
			t.Fatalf("node id %q", got)
		}
		if err := n.Store.SetClusterID("other"); !errors.Is(err, raftstore.ErrWrongCluster) {
			t.Fatalf("another cluster id: %v", err)
		}
		second := n.Config
		second.BindAddr = "127.0.0.1:0"
		if _, err := raftstore.Open(second); !errors.Is(err, raftstore.ErrLocked) {
			t.Fatalf("a second node on the directory: %v", err)
		}
	})
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return found
}
