package raftstore_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/internal/replaced"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// replacedBy returns the state before a restore, as a node gets it.
func replacedBy(t *testing.T, n *raftstoretest.Node, restore uint64) raftstoretest.Saved {
	t.Helper()
	r, err := n.Store.OpenReplaced(testkit.Context(t), restore)
	require.NoError(t, err)
	file, err := io.ReadAll(r)
	require.NoError(t, err)
	saved := raftstoretest.Saved{File: file}
	saved.Header = raftstoretest.Chain(t, saved).Header
	return saved
}

// keptOn returns the restores whose replaced states a node lists.
func keptOn(t *testing.T, n *raftstoretest.Node) (restores []uint64) {
	t.Helper()
	list, err := n.Store.ReplacedStates()
	require.NoError(t, err)
	for _, s := range list {
		restores = append(restores, s.Restore)
	}
	return restores
}

func replacedDir(n *raftstoretest.Node) string {
	return filepath.Join(n.Config.DataDir, "engine", "replaced")
}

// replacedFiles includes unfinished files.
func replacedFiles(n *raftstoretest.Node) []string {
	files, _ := filepath.Glob(filepath.Join(replacedDir(n), "*")) // the pattern is valid
	return files
}

// randomText returns text that hardly compresses.
func randomText(size int) string {
	b := make([]byte, size)
	rand.Read(b)
	return string(b)
}

func encrypted(t *testing.T) func(int, *raftstore.Config) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(path, []byte(encryption.NewKeyLine()), 0o600))
	keys, err := encryption.ReadKeyFile(path)
	require.NoError(t, err)
	return func(_ int, cfg *raftstore.Config) { cfg.Encryption = keys }
}

func TestTheReplacedStateHasEveryAcknowledgedWrite(t *testing.T) {
	for _, format := range []uint32{logformat.First, logformat.Newest} {
		bubble.Run(t, fmt.Sprint("format ", format), func(t *testing.T) {
			c := raftstoretest.NewInFormat(t, format, 3)
			c.Leader().MustPut("wrong", randomText(100<<10))
			wrong := raftstoretest.Save(t, c.Leader(), 0)
			require.NoError(t, deleteAll(t, c.Leader()))
			c.Delay(5 * time.Millisecond)
			written := map[string]uint64{}
			var writer sync.WaitGroup
			done := make(chan struct{})
			leader := c.Leader()
			writer.Go(func() {
				for i := 0; ; i++ {
					if index, err := leader.Put(fmt.Sprint(i), "v"); err == nil {
						written[fmt.Sprint(i)] = index
					}
					select {
					case <-done:
						return
					case <-time.After(time.Millisecond):
					}
				}
			})
			time.Sleep(50 * time.Millisecond)
			index := restore(t, c.Followers()[0], wrong)
			close(done)
			writer.Wait()

			// The leader's snapshot may take a distant follower past the COMMIT.
			require.Equal(t, []uint64{index}, keptOn(t, leader))
			before := replacedBy(t, c.Followers()[1], index)
			require.Less(t, len(before.File), 50<<10, "it must not contain the pieces of the wrong backup")
			restore(t, c.Followers()[1], before)
			got := raftstoretest.Contents(t, leader)
			require.NotEmpty(t, got)
			require.EqualValues(t, len(got), before.Header.Keys)
			for key, at := range written {
				require.Equal(t, at < index, got[key] != "", "key %s of index %d", key, at)
			}
		})
	}
}

func TestAMemberThatMissedARestoreCopiesTheReplacedState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, encrypted(t))
		wrong := raftstoretest.Save(t, c.Leader(), 0)
		word := rand.Text()
		c.Leader().MustPut("word", word)
		for i := range 10 { // several pages
			c.Leader().MustPut(fmt.Sprint(i), randomText(250<<10))
		}
		want := raftstoretest.Contents(t, c.Leader())
		absent := c.Followers()[0]
		absent.Stop()
		index := restore(t, c.Leader(), wrong)
		absent.Start()
		c.CheckEqual()
		require.Empty(t, keptOn(t, absent))

		before := replacedBy(t, absent, index)
		files := replacedFiles(c.Leader())
		require.Len(t, files, 1)
		stored, err := os.ReadFile(files[0])
		require.NoError(t, err)
		require.True(t, encryption.Encrypted(stored))
		require.False(t, bytes.Contains(stored, []byte(word)))
		for path, mode := range map[string]fs.FileMode{files[0]: 0o600, filepath.Dir(files[0]): 0o700} {
			info, err := os.Stat(path)
			require.NoError(t, err)
			require.Equal(t, mode, info.Mode().Perm())
		}
		restore(t, absent, before)
		raftstoretest.WantContents(t, absent, want)

		restartAll(t, c)
		require.Equal(t, before.Header.Index, replacedBy(t, absent, index).Header.Index)
	})
}

func TestANodeInMemoryKeepsEvenAnEmptyState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		other := raftstoretest.New(t, 1).Leader()
		other.MustPut("a", "1")
		c := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { cfg.InMemory = true })
		raftstoretest.Init(t, c, raftstoretest.ClusterID)
		n := c.Leader()
		first := restore(t, n, raftstoretest.Save(t, other, 0))
		second := restore(t, n, replacedBy(t, n, first))
		require.Empty(t, raftstoretest.Contents(t, n))
		restore(t, n, replacedBy(t, n, second))
		require.Equal(t, "1", n.MustGet("a"))
		require.NoDirExists(t, n.Config.DataDir)
	})
}

// pausedRestore restores a backup that lacks the key "only". It calls during when the node has
// switched and writes still pause.
func pausedRestore(t *testing.T, n *raftstoretest.Node, during func()) uint64 {
	t.Helper()
	wrong := raftstoretest.Save(t, n, 0)
	n.MustPut("only", "copy")
	once := sync.OnceFunc(during)
	n.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
		once()
		return install(state)
	})
	return restore(t, n, wrong)
}

func TestTheReplacedStateIsSavedAfterThePause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		index := pausedRestore(t, n, func() {
			time.Sleep(5 * time.Second)
			assert.Empty(t, replacedFiles(n))
			time.Sleep(10 * time.Second)
			assert.Len(t, replacedFiles(n), 1, "a long pause may be a wait for the space of the old engine")
		})
		oneEngine(t, n)
		require.EqualValues(t, 1, replacedBy(t, n, index).Header.Keys)
	})
}

func TestTheReplacedStateOutlastsACrashAndAReplay(t *testing.T) {
	// Each case changes the files that a kill after the switch has left.
	for name, change := range map[string]func(t *testing.T, engine string, saved []string){
		"before the save": func(*testing.T, string, []string) {},
		"before the switch": func(t *testing.T, engine string, _ []string) {
			require.NoError(t, os.WriteFile(filepath.Join(engine, "CURRENT"), []byte("1\n"), 0o600))
		},
		"replayed after the save": func(t *testing.T, engine string, saved []string) {
			require.NoError(t, os.RemoveAll(engine))
			require.NoError(t, os.CopyFS(filepath.Join(engine, "replaced"), os.DirFS(filepath.Dir(saved[0]))))
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 1, encrypted(t))
			n := c.Leader()
			killed := t.TempDir()
			index := pausedRestore(t, n, func() {
				synctest.Wait()
				assert.NoError(t, os.CopyFS(killed, os.DirFS(n.Config.DataDir)))
			})
			first := replacedBy(t, n, index)
			n.Stop()
			change(t, filepath.Join(killed, "engine"), replacedFiles(n))
			time.Sleep(time.Minute)
			n.Config.DataDir = killed
			n.Start()
			c.Leader().MustPut("later", "x")
			oneEngine(t, n)

			again := replacedBy(t, n, index)
			if strings.HasPrefix(name, "replayed") {
				require.Equal(t, first, again, "the file must stay as it is")
			}
			restore(t, n, again)
			require.Len(t, raftstoretest.Contents(t, n), 1)
			require.Equal(t, "copy", n.MustGet("only"))
		})
	}
}

func TestTheReplacedStateOutlastsAStop(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		bubble.Run(t, fmt.Sprint("damaged ", damaged), func(t *testing.T) {
			c := raftstoretest.New(t, 1)
			n := c.Leader()
			index := pausedRestore(t, n, func() {})
			n.Stop()
			require.Empty(t, replacedFiles(n), "the stop should come before the save")
			if damaged {
				require.NoError(t, os.Remove(filepath.Join(n.Config.DataDir, "engine", "1", "state.json")))
			}
			n.Start()
			oneEngine(t, c.Leader())
			if damaged {
				require.Empty(t, keptOn(t, n))
				return
			}
			restore(t, n, replacedBy(t, n, index))
			require.Equal(t, "copy", n.MustGet("only"))
		})
	}
}

func TestReplacedStatesAreBoundedInNumberAndTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Leader()
		wrong := raftstoretest.Save(t, n, 0)
		n.MustPut("only", "copy")
		var restores []uint64
		for range replaced.MaxStates {
			restores = append(restores, restore(t, n, wrong))
		}
		require.Equal(t, restores, keptOn(t, n))
		restores = append(restores[1:], restore(t, n, replacedBy(t, n, restores[0])))
		require.Equal(t, "copy", n.MustGet("only"))
		require.Equal(t, restores, keptOn(t, n))
		oneEngine(t, n)
		require.Len(t, replacedFiles(n), replaced.MaxStates)

		n.Stop()
		time.Sleep(replaced.Retention - time.Minute)
		n.Start()
		require.Equal(t, restores, keptOn(t, c.Leader()))
		time.Sleep(time.Minute)
		testkit.Until(t, "the files to go", func() bool { return len(replacedFiles(n)) == 0 })
		_, err := n.Store.OpenReplaced(t.Context(), restores[len(restores)-1])
		require.ErrorIs(t, err, backup.ErrNotFound)
	})
}

func TestADropRemovesReplacedStates(t *testing.T) {
	for _, prefix := range []string{"", "pass"} {
		for _, wait := range []time.Duration{0, time.Minute} {
			bubble.Run(t, fmt.Sprintf("prefix %q after %v", prefix, wait), func(t *testing.T) {
				c := raftstoretest.New(t, 3, noWatermarkDelay)
				n := c.Leader()
				wrong := raftstoretest.Save(t, n, 0)
				word := rand.Text()
				n.MustPut("password", word)
				index := restore(t, n, wrong)
				time.Sleep(wait) // for the save
				absent := c.Followers()[0]
				absent.Stop()

				_, err := n.Store.DropHistory(t.Context(), dropOf(prefix))
				require.NoError(t, err)
				require.Empty(t, replacedFiles(n))
				require.Empty(t, filesWith(t, n, word))
				later := restore(t, n, wrong) // so only the log events tell of the drop
				absent.Start()
				c.CheckEqual()
				for _, m := range c.Nodes {
					_, err := m.Store.OpenReplaced(t.Context(), index)
					require.ErrorIs(t, err, backup.ErrNotFound)
					oneEngine(t, m)
					testkit.Until(t, "the file to go", func() bool {
						_, err := os.Stat(filepath.Join(replacedDir(m), fmt.Sprint(index, ".snap")))
						return os.IsNotExist(err)
					})
				}
				require.Equal(t, []uint64{later}, keptOn(t, n))
			})
		}
	}
}

func TestADropDuringTheSaveLeavesNoFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		saving, proceed := make(chan struct{}), make(chan struct{})
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			hooks := map[string]func(){"saved the data that a restore has replaced": func() {
				close(saving) // the file has its name, and the old engine is still held
				<-proceed
			}}
			cfg.Logger = hookedLogger{cfg.Logger, hooks}
		}).Leader()
		pausedRestore(t, n, func() {})
		<-saving
		time.AfterFunc(time.Second, func() { close(proceed) })
		_, err := n.Store.DropHistory(t.Context(), dropOf("only"))
		require.NoError(t, err)
		require.Empty(t, replacedFiles(n))
		require.NoDirExists(t, filepath.Join(n.Config.DataDir, "engine", "1"))
	})
}

func TestADamagedFileGivesWayToAnotherMembersCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		index := pausedRestore(t, c.Leader(), func() {})
		n := c.Followers()[0]
		oneEngine(t, n)
		n.Stop()
		require.NoError(t, os.Truncate(replacedFiles(n)[0], 10))
		n.Start()
		c.CheckEqual()
		require.EqualValues(t, 1, replacedBy(t, n, index).Header.Keys)
	})
}

func TestAnUnreadableReplacedStateStaysUntilADrop(t *testing.T) {
	for _, name := range []string{"file", "directory", "mark"} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 1, noWatermarkDelay)
			n := c.Leader()
			index := pausedRestore(t, n, func() {})
			data := filepath.Join(n.Config.DataDir, "engine", "1")
			broken := filepath.Join(data, "held.json")
			if name != "mark" {
				oneEngine(t, n)
				data = replacedFiles(n)[0]
				broken = data
			}
			n.Stop()
			// Permissions do not stop root, so the entry gets the wrong type.
			aside := filepath.Join(t.TempDir(), "aside")
			if name == "directory" {
				require.NoError(t, os.Rename(replacedDir(n), aside))
				require.NoError(t, os.WriteFile(replacedDir(n), nil, 0o600))
			} else {
				require.NoError(t, os.Remove(broken))
				require.NoError(t, os.Mkdir(broken, 0o700))
			}
			n.Start()
			c.Leader().MustPut("later", "x")
			if name == "directory" {
				require.NoError(t, os.Remove(replacedDir(n)))
				require.NoError(t, os.Rename(aside, replacedDir(n)))
			}
			time.Sleep(time.Minute)
			_, err := n.Store.OpenReplaced(t.Context(), index)
			require.ErrorIs(t, err, backup.ErrNotFound)
			_, err = os.Stat(data)
			require.NoError(t, err)

			_, err = n.Store.DropHistory(t.Context(), dropOf(""))
			require.NoError(t, err)
			_, err = os.Stat(data)
			require.ErrorIs(t, err, fs.ErrNotExist)
		})
	}
}

func TestALargeReplacedStateWaitsBrieflyOnATightDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		for i := range 16 {
			n.MustPut(fmt.Sprint(i), randomText(256<<10))
		}
		restore(t, n, raftstoretest.Save(t, n, 0))
		require.Greater(t, n.Store.SavePatience(false), 10*time.Second)
		require.Equal(t, 10*time.Second, n.Store.SavePatience(true))
	})
}

func TestTheSpaceForARestoreIncludesTheReplacedState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		small := snapshot.Footer{Size: 100, Bytes: 100, Records: 1}
		empty := n.Store.RestoreNeeds(small)
		const values, size = 16, 256 << 10
		for i := range values {
			n.MustPut(fmt.Sprint(i), randomText(size))
		}
		require.GreaterOrEqual(t, n.Store.RestoreNeeds(small)-empty, int64(values*size*9/10))
	})
}
