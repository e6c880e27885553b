package backup

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

func entry(cluster string, since, index uint64, at time.Time) Info {
	i := Info{Header: snapshot.Header{ClusterID: cluster, Since: since, Index: index, CreatedAt: at.UnixNano()}}
	i.Name = i.scheduledName()
	return i
}

// second returns the time n seconds after a fixed midnight; the zero time for 0.
func second(n uint64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Date(2026, 1, 1, 0, 0, int(n), 0, time.UTC)
}

// brief writes a full backup as INDEX and an increment as SINCE-INDEX.
func brief(c Catalog) string {
	var words []string
	for _, i := range c {
		words = append(words, strings.TrimPrefix(fmt.Sprintf("%d-%d", i.Header.Since, i.Header.Index), "0-"))
	}
	return strings.Join(words, " ")
}

// parse is the inverse of brief. Each backup is made at the second of its index.
func parse(text string) (c Catalog) {
	for word := range strings.FieldsSeq(text) {
		var since, index uint64
		if n, _ := fmt.Sscanf(word, "%d-%d", &since, &index); n == 1 {
			since, index = 0, since
		}
		c = append(c, entry("c", since, index, second(index)))
	}
	return newCatalog(c)
}

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		all       string
		until     uint64
		want, err string
	}{
		{all: "10 10-20 20-30", want: "10 10-20 20-30"},
		{all: "10 10-20 20-30", until: 29, want: "10 10-20"},
		{all: "10 10-20 20 20-30 30-40", want: "20 20-30 30-40"},
		{all: "10 10-20 25 20-30", want: "10 10-20 20-30"},
		{all: "10 10-20 10-25 20-30 10-40", want: "10 10-40"},
		{all: "10 10-20 30-40 50", want: "50"},
		{all: "10 10-20 30-40", until: 20, want: "10 10-20"},
		{all: "10 10-20 30-40", until: 35, err: "--until 2026-01-01T00:00:20.000Z restores index 20"},
		{all: "10 10-20 30-40 40-50", err: "--until 2026-01-01T00:00:20.000Z restores index 20"},
		{all: "10-20", err: "no earlier state"},
		{all: "10", until: 9, err: "the oldest backup is from 2026-01-01T00:00:10"},
		{err: "has none"},
	} {
		chain, err := parse(c.all).Plan("", second(c.until))
		require.Equal(t, c.want, brief(chain), "%+v: %v", c, err)
		if c.err != "" {
			require.ErrorContains(t, err, c.err)
		}
	}
}

func TestALaterBackupKeepsItsChain(t *testing.T) {
	for text, want := range map[string]string{"5 10 10-20 20 20-30": "5 10 10-20", "5 10 10-15 20 15-30": "5"} {
		all := parse(text)
		require.Equal(t, want, brief(all.unneededBefore(all[3])), text)
	}
}

func TestRanges(t *testing.T) {
	var got []string
	for _, r := range parse("10 10-20 30-40 40-45 50 50-55").Ranges() {
		got = append(got, fmt.Sprint(r.FromIndex, r.ToIndex, r.Increments, r.Broken))
	}
	require.Equal(t, []string{"10 20 1 false", "40 45 2 true", "50 55 1 false"}, got)
}

func TestPlanDoesNotGuessTheCluster(t *testing.T) {
	lost := entry("lost", 0, 20, second(10))
	next, err := snapshot.NextIndex(lost.Header, second(30), nil)
	require.NoError(t, err)
	trial := entry("trial", 0, next, second(40))
	copied := trial
	copied.Header.Timeline = 0xab
	all := newCatalog([]Info{lost, trial, copied})
	for cluster, want := range map[string]Info{
		"":         {},
		"lost":     lost,
		"trial":    {},
		"trial/0":  trial,
		"trial/ab": copied,
	} {
		chain, err := all.Plan(cluster, time.Time{})
		require.Equal(t, want, chain.Last(), cluster)
		if want.Name == "" {
			require.ErrorIs(t, err, ErrSeveralClusters, cluster)
		}
	}
	for _, until := range []uint64{0, 15} {
		_, err = all[:2].Plan("", second(until))
		require.ErrorIs(t, err, ErrSeveralClusters)
	}
	ranges := all.Ranges()
	require.Equal(t, []string{"", "0", "ab"}, []string{ranges[0].Timeline, ranges[1].Timeline, ranges[2].Timeline})
}

func TestASourceIsOneDirectory(t *testing.T) {
	_, s3 := bucket(t)
	for _, store := range []Store{dirStore{open(t)}, s3} {
		for index, dir := range []string{"", "", "staging/", "scheduled/", "scheduled/konsul-c/"} {
			i := entry("c", 0, uint64(index+1), second(1))
			if index == 0 {
				i.Name = "mine.snap"
			}
			var file bytes.Buffer
			require.NoError(t, errors.Join(writeModel(&file, i.Header), store.Put(t.Context(), dir+i.Name, &file)))
		}
		all, _, err := Scan(t.Context(), store, nil)
		require.NoError(t, err)
		require.Equal(t, "1 2", brief(all), store.String())
	}
}

func TestFetchMergesALongChain(t *testing.T) {
	t.Parallel()
	s, last := newSite(t), 100+testkit.Size[uint64](mergeWidth+3, mergeWidth*mergeWidth+1)
	s.add(entry("c", 0, 100, second(100)))
	for i := uint64(100); i < last; i++ {
		s.add(entry("c", i, i+1, second(i+1)))
	}
	begin := time.Now()
	index, err := s.restore(time.Time{})
	t.Logf("%d increments in %v", last-100, time.Since(begin))
	require.NoError(t, err)
	require.Equal(t, last, index)
}

func TestFetchOfDamagedFiles(t *testing.T) {
	t.Parallel()
	s, all := newSite(t), parse("10 10-20 20 20-30 30-40 40-50")
	all[0].Name = "saved by hand"
	for _, i := range all {
		s.add(i)
	}
	reaches := func(until, want uint64) {
		t.Helper()
		index, err := s.restore(second(until))
		require.NoError(t, err)
		require.Equal(t, want, index)
	}
	reaches(0, 50)
	require.NoError(t, os.Truncate(s.path(all[2]), 60))
	reaches(0, 50) // from the older full backup
	require.Len(t, s.skipped, 1)

	all[4].Header.Since++ // the content no longer matches the name
	s.add(all[4])
	require.NoError(t, os.Truncate(s.path(all[5]), 0))
	_, err := s.restore(time.Time{})
	require.ErrorContains(t, err, all[4].Name)
	require.ErrorContains(t, err, "--until 2026-01-01T00:00:30.000Z")
	reaches(30, 30)

	found, unreadable, err := s.Store.(dirStore).dir.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, "10 20", brief(found), "a node does not list scheduled increments")
	require.Empty(t, unreadable)
}

// A recovered copy of a cluster has the same id and higher indexes.
func TestPlanDoesNotPreferAnOutdatedCopy(t *testing.T) {
	all := append(parse("10 20 30"), entry("c", 0, 1<<50, second(25)))
	for at, count := range []snapshot.Marker{1, 2, 3, 2} {
		all[at].Header.Marker = count<<32 + snapshot.Marker(at)
	}
	_, err := all.Plan("", time.Time{})
	require.ErrorContains(t, err,
		"--until 2026-01-01T00:00:25.000Z (index 1125899906842624) or --until 2026-01-01T00:00:30.000Z (index 30)")
	for until, want := range map[uint64]Info{15: all[0], 25: all[3], 30: all[2]} {
		chain, err := all.Plan("", second(until))
		require.NoError(t, err)
		require.Equal(t, Catalog{want}, chain)
	}
}

func TestFetchOfForgedFiles(t *testing.T) {
	_, s3 := bucket(t)
	for _, store := range []Store{dirStore{open(t)}, s3} {
		s, all := newSite(t), parse("10 10-20 20-30")
		s.Store, s.keys = store, fileKeys(t)
		put := func(name string, i Info, keys *encryption.FileKeys) {
			var file bytes.Buffer
			w := Seal(&file, keys)
			require.NoError(t, errors.Join(writeModel(w, i.Header), w.Close(), store.Put(t.Context(), name, &file)))
		}
		put(all[0].Name, all[0], s.keys)
		put(all[1].Name, all[1], s.keys)
		put(all[2].Name, all[2], nil)
		_, err := s.restore(time.Time{})
		require.ErrorIs(t, err, ErrUnencrypted)
		require.ErrorContains(t, err, "--until 2026-01-01T00:00:20.000Z")

		put(entry("c", 20, 30, second(21)).Name, all[2], s.keys)
		_, err = s.restore(second(25))
		require.ErrorContains(t, err, "the name does not match")
	}
}
