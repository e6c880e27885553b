package kvsource

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFileFindsItsKeyInEitherUnicodeForm(t *testing.T) {
	// C stands for a composed letter, and D for the same one decomposed.
	names := func(text string) []string {
		return strings.Fields(strings.NewReplacer("C", "\u00e9", "D", "e\u0301").Replace(text))
	}
	for _, c := range []struct{ files, stored, want string }{
		{"D", "", "C"},
		{"D", "C", "C"},
		{"D", "D", "D"},
		{"C", "D", "D"},
		{"D", "C D", "D"},
		{"C D", "C D", "C D"},
		{"C/a C/D", "D/a", "D/a D/C"},
		{"D/D", "C/D", "C/D"},
		{"C D", "", ""},
		{"C D", "D", ""},
		{"C/a D/a", "C/a", ""},
	} {
		keys, err := Read(directoryWith(t, names(c.files)...), nil, below)
		require.NoError(t, err)
		if len(keys.Items) < len(names(c.files)) {
			continue // the file system has one name for both forms
		}
		require.True(t, keys.NeedsStored(false), c)
		err = keys.Respell(storedKeys(names(c.stored)...))
		if c.want == "" {
			require.ErrorContains(t, err, "two Unicode forms", c)
			continue
		}
		require.NoError(t, err, c)
		require.ElementsMatch(t, names(c.want), slices.Collect(maps.Keys(texts(keys.Items))), c)
		require.Equal(t, c.files != c.want, len(keys.Respelled) > 0, c)
	}
}
