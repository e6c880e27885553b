package kvdir

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// follower is a Dir that gets the changes of the prefix app/.
type follower struct {
	*testing.T
	*Dir
	index uint64
}

// follow returns a follower that has written a number of keys "old/N/M", and one invalid key.
func follow(t *testing.T, keys int, o Options) *follower {
	t.Helper()
	o.Prefix, o.Mode = "app/", 0o600
	d, err := New(t.TempDir(), nil, o)
	require.NoError(t, err)
	t.Cleanup(d.Close)
	entries := map[string]client.Entry{"app/folder/": {Value: []byte("invalid")}}
	for i := range keys {
		entries[fmt.Sprintf("app/old/%d/%d", i/500, i)] = client.Entry{Value: []byte("old")}
	}
	r, err := d.Sync(t.Context(), client.PrefixState{Entries: entries})
	require.NoError(t, err)
	require.Equal(t, keys, r.Written)
	if !d.root.isLocal() {
		t.Skip("the temporary directory is not on a local file system")
	}
	return &follower{T: t, Dir: d}
}

// change syncs a transaction. An empty value deletes its key, and the value "ttl" expires.
func (f *follower) change(values map[string]string) Result {
	f.index++
	state := client.PrefixState{Index: f.index, Entries: map[string]client.Entry{}, Changed: map[string]bool{}}
	for name, value := range values {
		entry := client.Entry{Value: []byte(value), CreateIndex: f.index}
		if value == "ttl" {
			entry.ExpiresIn = time.Hour
		}
		state.Changed["app/"+name] = true
		if value != "" {
			state.Entries["app/"+name] = entry
		}
	}
	r, err := f.Sync(f.Context(), state)
	require.NoError(f, err)
	return r
}

// tree returns the mode and the content of each entry, including the metadata.
func (f *follower) tree(skip string) map[string]string {
	found := map[string]string{}
	require.NoError(f, fs.WalkDir(os.DirFS(f.path), ".", func(name string, entry fs.DirEntry, err error) error {
		if name == skip {
			return fs.SkipDir
		}
		require.NoError(f, err)
		info, err := entry.Info()
		require.NoError(f, err)
		content, _ := os.ReadFile(filepath.Join(f.path, name))
		found[name] = fmt.Sprintf("%v %s", info.Mode(), content)
		return nil
	}))
	// The lines of baseFile depend on the way to a state.
	base, err := f.readBase()
	require.NoError(f, err)
	require.Equal(f, f.base, base)
	found[metaDir+"/"+baseFile] = string(baseLines(agreed, base))
	return found
}

// A scan of all files allocates several times for each.
func TestAChangeCostsTheSameInAnyLargeDirectory(t *testing.T) {
	for _, keys := range []int{alwaysScanned + 1, 2 * alwaysScanned} {
		f := follow(t, keys, Options{Follow: true, Prune: true})
		changes := []map[string]string{
			{"old/0/0": "replaced"}, {"new/deep/key": "created"}, {"new/deep/key": "ttl"}, {".invalid": "skipped"},
			{"new/deep/key": "", ".invalid": ""}, {}, {"old/0/0": "old"},
		}
		allocations := testing.AllocsPerRun(2, func() {
			for _, values := range changes {
				f.change(values)
			}
		})
		require.Less(t, allocations/float64(len(changes)), 250.0, "%d keys", keys)
	}
}

func TestAChangeOfManyFilesCausesNoScanAfterIt(t *testing.T) {
	testkit.Long(t)
	f := follow(t, 2000, Options{Follow: true})
	values := map[string]string{}
	for i := range 3 * drainEvery {
		values[fmt.Sprint(i)] = "new"
	}
	require.Equal(t, len(values), f.change(values).Written)
	require.True(t, f.wire.intact())
}

func TestTheNextChangeRepairsALargeDirectory(t *testing.T) {
	testkit.Long(t)
	f := follow(t, alwaysScanned+1, Options{Follow: true, Prune: true})
	in := func(name string) string { return filepath.Join(f.path, name) }
	f.change(map[string]string{"new/deep/key": "new"})
	want := f.tree("")
	for name, damage := range map[string]func() error{
		"edit":    func() error { return os.WriteFile(in("new/deep/key"), []byte("edited"), 0o600) },
		"chmod":   func() error { return os.Chmod(in("old/0/0"), 0o644) },
		"remove":  func() error { return os.Remove(in("old/1/500")) },
		"add":     func() error { return os.WriteFile(in("old/foreign"), nil, 0o600) },
		"link":    func() error { return os.Symlink("old", in("link")) },
		"move":    func() error { return os.Rename(in("new"), filepath.Join(t.TempDir(), "away")) },
		"replace": func() error { return os.RemoveAll(f.path) },
	} {
		require.True(t, f.wire.intact(), name)
		require.NoError(t, damage(), name)
		f.change(nil)
		got := f.tree("")
		got["."] = want["."] // the test has created it with another mode
		require.Equal(t, want, got, name)
	}
}

func TestARenameOverTheNewestFileIsRepaired(t *testing.T) {
	testkit.Long(t)
	f := follow(t, alwaysScanned+1, Options{Follow: true})
	edited := filepath.Join(t.TempDir(), "edited")
	require.NoError(t, os.WriteFile(edited, []byte("edited"), 0o600))
	f.change(map[string]string{"old/0/0": "new"})
	require.NoError(t, os.Rename(edited, filepath.Join(f.path, "old/0/0")))
	require.Equal(t, 1, f.change(nil).Written)
}

// The names are few, so that keys often become folders, and the other way round.
func TestChangesHaveTheEffectOfWholeStates(t *testing.T) {
	testkit.Long(t)
	names := []string{"a", "a/b", "a/b/c", "a/d", "e/f/g", "e/f/h", "e/i", "j", "k/", "e/.l"}
	random := rand.New(rand.NewPCG(1, 2))
	for _, prune := range []bool{false, true} {
		f := follow(t, alwaysScanned+1, Options{Follow: true, Prune: prune, TrackPending: true})
		whole := follow(t, alwaysScanned+1, Options{Prune: prune, TrackPending: true})
		shortcuts := 0
		for range 150 {
			values := map[string]string{}
			for range 1 + random.IntN(3) {
				values[names[random.IntN(len(names))]] = []string{"", "", "", "", "1", "ttl"}[random.IntN(6)]
			}
			if f.wire.intact() {
				shortcuts++
			}
			got := f.change(values)
			want, err := whole.Sync(t.Context(), client.PrefixState{Entries: maps.Clone(f.state.Entries)})
			require.NoError(t, err)
			require.Equal(t, want, got, values)
			require.Equal(t, whole.tree("old"), f.tree("old"), values)
			require.NoError(t, f.ClearPending())
			require.NoError(t, whole.ClearPending())
		}
		require.Positive(t, shortcuts)
	}
}

func TestNewDirectoriesInheritTheGroup(t *testing.T) {
	f := follow(t, 1, Options{})
	require.NoError(t, os.RemoveAll(filepath.Join(f.path, metaDir)))
	require.NoError(t, os.Chmod(f.path, fs.ModeSetgid|0o700))
	f.options.Mode = 0o666 // more than the umask allows
	f.change(map[string]string{"new/deep/key": "1"})
	tree := f.tree("")
	require.Equal(t, "dgrwxr-xr-x ", tree["new/deep"])
	require.Equal(t, "-rw-rw-rw- 1", tree["new/deep/key"])
}

func TestTheFilesOfADeepDirectoryShareOnePathWalk(t *testing.T) {
	f := follow(t, 1, Options{Prune: true})
	values := map[string]string{}
	for i := range manySyncs {
		values[fmt.Sprint("old/", strings.Repeat("d/", 20), i)] = "1"
	}
	f.change(values)
	events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(events)
	_, err = unix.InotifyAddWatch(events, filepath.Join(f.path, "old/d"), unix.IN_OPEN|unix.IN_CLOSE)
	require.NoError(t, err)
	for _, value := range []string{"2", ""} {
		for name := range values {
			values[name] = value
		}
		r := f.change(values)
		require.Equal(t, manySyncs, r.Written+r.Deleted)
		size, err := unix.Read(events, make([]byte, 1<<20))
		require.NoError(t, err)
		require.LessOrEqual(t, size/unix.SizeofInotifyEvent, 16, "at most 16 events")
	}
}
