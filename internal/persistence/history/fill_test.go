package history

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/changelog"
)

func TestANodeIsFetchingOnlyWhileTheCopyAdvances(t *testing.T) {
	lacks := func([]byte) ([]byte, error) { return nil, nil }
	down := func([]byte) ([]byte, error) { return nil, io.EOF }
	synctest.Test(t, func(t *testing.T) {
		peer := openTest(t, Options{})
		put(t, peer, 3, "kv:a", string(make([]byte, 300<<10)), "kv:b", "on the second page")
		var first []byte
		breaksOff := func(request []byte) ([]byte, error) {
			if first != nil && !bytes.Equal(request, first) {
				return nil, io.EOF
			}
			first = request
			return peer.Serve(t.Context(), request)
		}
		e := openTest(t, Options{Root: t.TempDir()})
		e.Replaced(0, 3)
		for _, step := range []struct {
			name                 string
			member               changelog.Fetch
			times                int
			fetching, unfinished bool
		}{
			{"the time before the first attempt is no stall", down, 1, true, true},
			{"a member stays down", down, 1, false, true},
			{"a page arrives, but no whole segment", breaksOff, maxBrokenCopies, true, true},
			{"the same segment fails again and again", breaksOff, 1, false, true},
			{"no member has more", lacks, 1, false, false},
			{"a member stops after the copy", down, 1, false, false},
		} {
			for range step.times {
				time.Sleep(2 * stallAfter)
				e.Fill([]changelog.Fetch{step.member, lacks})
			}
			require.Equal(t, step.fetching, e.CachedReport().Fetching, step.name)
			require.Equal(t, step.unfinished, e.CopyUnfinished(), step.name)
		}
	})
}

func TestACopyThatKeepsBreakingOffIsRepeatedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := openTest(t, Options{})
		put(t, peer, 3, "kv:a", string(make([]byte, 300<<10)), "kv:b", "on the second page")
		var first []byte
		pages, broken := 0, true
		member := func(request []byte) ([]byte, error) {
			if first == nil {
				first = request
			}
			if broken && !bytes.Equal(request, first) {
				return nil, io.EOF
			}
			pages++
			return peer.Serve(t.Context(), request)
		}
		e := openTest(t, Options{Root: t.TempDir()})
		e.Replaced(0, 3)
		fillFor := func(d time.Duration) {
			for begin := time.Now(); time.Since(begin) < d; time.Sleep(time.Second) {
				e.Fill([]changelog.Fetch{member})
			}
		}
		fillFor(time.Hour)
		require.Less(t, pages, 35)
		broken = false
		fillFor(3 * time.Minute)
		require.False(t, e.CopyUnfinished())
	})
}
