package kvdir

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

func stateOf(value string) client.PrefixState {
	entry := client.Entry{Value: []byte(value)}
	return client.PrefixState{Entries: map[string]client.Entry{"app/a": entry, "app/b": entry}}
}

// The pull dies when it has replaced one of two files, and in the middle of a line of baseFile.
func TestTheFilesOfAKilledPullAreNoEdits(t *testing.T) {
	path := t.TempDir()
	d, err := New(path, nil, Options{Prefix: "app/", Mode: 0o600})
	require.NoError(t, err)
	defer d.Close()
	_, err = d.Sync(t.Context(), stateOf("1"))
	require.NoError(t, err)
	d.state = stateOf("2")
	u := &update{Dir: d}
	require.NoError(t, u.plan(t.Context()))
	require.NoError(t, u.recordPlan())
	require.NoError(t, os.WriteFile(filepath.Join(path, "a"), []byte("2"), 0o600))
	_, err = d.baseWriter.file.WriteString("=12")
	require.NoError(t, err)
	d.Close()

	m, err := ReadMetadata(path)
	require.NoError(t, err)
	require.Equal(t, Base{"a": HashOf([]byte("2")), "b": HashOf([]byte("1"))}, m.Base)
	r, err := d.Sync(t.Context(), stateOf("3"))
	require.NoError(t, err)
	require.Equal(t, Result{Written: 2}, r)
}

func TestAWatchDropsOutdatedLinesOfTheBase(t *testing.T) {
	d, err := New(t.TempDir(), nil, Options{Prefix: "app/", Mode: 0o600, Follow: true})
	require.NoError(t, err)
	defer d.Close()
	const keys, changes = 100, 20
	for change := range changes {
		state := client.PrefixState{Entries: map[string]client.Entry{}}
		for key := range keys {
			state.Entries["app/"+strconv.Itoa(key)] = client.Entry{Value: []byte{byte(change)}}
		}
		_, err = d.Sync(t.Context(), state)
		require.NoError(t, err)
	}
	lines, err := d.readMeta(baseFile)
	require.NoError(t, err)
	require.LessOrEqual(t, strings.Count(lines, "\n"), 3*keys+spareLines)
	base, err := d.readBase()
	require.NoError(t, err)
	require.Len(t, base, keys)
	require.Equal(t, HashOf([]byte{changes - 1}), base["0"])
}

func TestADamagedBaseIsAnError(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(path, metaDir), 0o700))
	for _, line := range []string{"\n", "=12 \"a\"\n", "!" + strings.Repeat("0", 32) + " \"a\"\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(path, metaDir, baseFile), []byte(line), 0o600))
		_, err := ReadMetadata(path)
		require.ErrorIs(t, err, errBadLine)
	}
}
