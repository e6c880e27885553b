package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

const composed, decomposed = "caf\u00e9", "cafe\u0301"

func TestPruneKeepsTheKeysThatAreLeftOut(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	c := p.node.Client()
	p.put(files{".env": "stored", "a~": "stored", "b.md": "stored", "gone": "stored"})
	lease, err := c.Put(t.Context(), "app/run/lease", []byte("stored"), client.TTL(time.Hour), client.Flags(7))
	require.NoError(t, err)
	p.edit(files{"a": "1", ".env": "1", "a~": "1", "b.md": "1", "c.md": "1", ".git/HEAD": "1", ".DS_Store": "1"})
	exclude := []string{"--exclude=*.md", "--exclude=run/"}

	require.Contains(t, p.kv("apply", 4, append(exclude, "--dry-run")...), "stay without --prune: app/gone\n")
	out := p.kv("apply", 0, append(exclude, "--prune")...)
	require.Contains(t, out, "leftovers: app/.env, app/a~\nnames that --exclude leaves out: app/b.md, app/c.md\n")
	require.NotContains(t, out, "stored\n")
	want := files{"a": "1", ".env": "stored", "a~": "stored", "b.md": "stored", "run/lease": "stored"}
	require.Equal(t, want, p.stored("app/"))
	entry, err := c.Get(t.Context(), "app/run/lease")
	require.NoError(t, err)
	require.Equal(t, lease.ModifyIndex, entry.ModifyIndex)

	p.kv("apply", 0, "--prune")
	require.Equal(t, files{"a": "1", ".env": "stored", "a~": "stored", "b.md": "1", "c.md": "1"}, p.stored("app/"))
	p.kv("apply", 2, "--exclude=[")
	p.kv("apply", 2, "--exclude=a", "--backup")
}

func TestExcludedEditsOfAPullWaitForALaterApply(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a~": "1", "gone": "1", "x/edited": "1", "x/removed": "1"})
	p.kv("pull", 0)
	p.edit(files{"a~": "2", "new~": "2", "x/edited": "2"})
	p.remove("gone", "x/removed")
	p.kv("apply", 0, "--prune", "--exclude=x")
	require.Equal(t, files{"a~": "2", "x/edited": "1", "x/removed": "1"}, p.stored("app/"))
	p.kv("apply", 0, "--prune")
	require.Equal(t, files{"a~": "2", "x/edited": "2"}, p.stored("app/"))
}

func TestAnApplyFromMacOSAndOneFromLinuxWriteOneKey(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.edit(files{decomposed: decomposed})
	require.Contains(t, p.kv("apply", 0), "another Unicode form: app/"+composed)
	require.Equal(t, files{composed: decomposed}, p.stored("app/"))
	p.remove(decomposed)
	p.edit(files{composed: "2"})
	p.kv("apply", 0)
	require.Equal(t, files{composed: "2"}, p.stored("app/"))
}

// awkwardKeys returns random keys that can all be files, with random values.
func awkwardKeys(random *rand.Rand) files {
	parts := []string{
		"a", "A", " ", "\n", "\r", "\"", "\\", "%41", "*", "[", "-", "~", "#", ":", "=", "\xff", "\ufeff",
		"😀", "\u212b", composed, decomposed, "Thumbs.db", "__MACOSX", "a.swp", "a:Zone.Identifier", "a.env",
	}
	contents := []string{"a: 1", "\r\n", "\n", " ", "\x00", "\xff\xfe", "\ufeff", "null", decomposed}
	some := func(all []string, count int) string {
		var text strings.Builder
		for range count {
			text.WriteString(all[random.IntN(len(all))])
		}
		return text.String()
	}
	keys, isFolder := files{}, map[string]bool{}
	for range 60 {
		name := some(parts, 1+random.IntN(2))
		for {
			if _, isKnown := isFolder[name]; !isKnown {
				isFolder[name] = random.IntN(3) == 0
			}
			if !isFolder[name] {
				break
			}
			name += "/" + some(parts, 1+random.IntN(2))
		}
		keys[name] = some(contents, random.IntN(4))
	}
	return keys
}

func TestPullAndApplyAreInverse(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("other file systems refuse or merge some of the names")
	}
	p := newPullTest(t)
	for seed := range uint64(5) {
		keys := awkwardKeys(rand.New(rand.NewPCG(seed, 0)))
		from, to := fmt.Sprintf("app/%d/", seed), fmt.Sprintf("copy/%d/", seed)
		nested := files{}
		for name, value := range keys {
			nested[strings.TrimPrefix(from, "app/")+name] = value
		}
		p.put(nested)
		p.dir = t.TempDir()
		p.kv("pull", 0, "--prefix="+from)
		require.Equal(t, keys, p.files(), "seed %d", seed)
		p.kv("apply", 0, "--prefix="+from, "--prune", "--dry-run")
		p.kv("apply", 0, "--prefix="+from, "--prune", "--dry-run", "--overwrite")
		p.kv("apply", 0, "--prefix="+to, "--prune")
		require.Equal(t, keys, p.stored(to), "seed %d", seed)

		edited := maps.Clone(keys)
		for name := range edited {
			edited[name] += "\r\n"
		}
		p.edit(edited)
		p.kv("apply", 0, "--prefix="+from, "--prune")
		p.remove(".konsul-pull") // as in a clone
		p.kv("apply", 0, "--prefix="+from, "--prune", "--dry-run")
		p.dir = filepath.Join(t.TempDir(), "again")
		p.kv("pull", 0, "--prefix="+from)
		require.Equal(t, edited, p.files(), "seed %d", seed)
	}
}
