package registry

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

func TestManyWantedTagsDoNotMultiplyTheComparisons(t *testing.T) {
	var have []string
	for i := range 1000 {
		have = append(have, fmt.Sprint("Tag", i))
	}
	wanted := have[880:]
	comparisons := 0
	require.True(t, hasTags(have, wanted, func(a, b string) bool { comparisons++; return a == b }))
	require.Less(t, comparisons, (fewTags+1)*len(have))

	in := registry.Instance{Service: &record.Service{Tags: have}}
	s := Selection{Tags: append(slices.Clone(wanted), "tag1")}
	require.False(t, s.Matches(in))
	s.FoldTags = true
	require.True(t, s.Matches(in))
	s.Tags = append(s.Tags, "")
	require.False(t, s.Matches(in))
}

func TestASelectionCopiesNoMetadata(t *testing.T) {
	long := strings.Repeat("v", 1000)
	in := registry.Instance{Service: &record.Service{Meta: record.PairsOf(map[string]string{"a": long, "b:c": "d"})}}
	for want, matches := range map[string]bool{"a:" + long: true, "b:c:d": true, "b:c:": false, "b:cd": false} {
		s := Selection{Meta: []string{want}}
		require.Equal(t, matches, s.Matches(in), want)
		require.Zero(t, testing.AllocsPerRun(10, func() { s.Matches(in) }))
	}
}
