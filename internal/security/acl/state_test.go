package acl

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// tokenOf returns a token whose secret and name are its id.
func tokenOf(id string, policies ...string) *Token {
	return &Token{ID: id, Name: id, Hash: sha256.Sum256([]byte(id)), Policies: policies}
}

// fleetOf returns tokens that each have a policy of their own, and a common one of 1,000 rules.
func fleetOf(tokens int) *State {
	common := &Policy{Name: "common", ModifyIndex: 1}
	for i := range 1000 {
		common.Rules.Add(Services, fmt.Sprint("service-", i), Read)
	}
	edit := NewEditor()
	edit.SetPolicy(common)
	for i := range tokens {
		edit.SetToken(tokenOf(fmt.Sprint(i), "common", fmt.Sprint(ServiceIdentity, i)))
	}
	return edit.State()
}

func TestTokensShareTheRulesOfAPolicy(t *testing.T) {
	const tokens = 500
	s := fleetOf(tokens)
	s.Of("0")
	bytes := testkit.Allocated(func() {
		for token := range s.Tokens() {
			s.Of(token.ID).Digest()
		}
	})
	require.Less(t, bytes/tokens, 6<<10, "a copy of the common rules has 48 KB")
}

func TestAChangeKeepsTheIdentitiesOfOthers(t *testing.T) {
	s := fleetOf(5000)
	before := s.Of("7")
	bytes := testkit.Allocated(func() {
		edit := s.Edit()
		edit.SetToken(tokenOf("new", "common"))
		edit.DeleteToken("8")
		edit.SetPolicy(&Policy{Name: "other", ModifyIndex: 2})
		s = edit.State()
	})
	require.Less(t, bytes, 48<<10, "one table of all tokens has more than 100 KB")
	require.Same(t, before, s.Of("7"))

	edit := s.Edit()
	edit.SetPolicy(&Policy{Name: "common", Rules: Rules{Keys: map[string]Level{"": Read}}, ModifyIndex: 3})
	require.True(t, edit.State().Of("7").AllowsName(Keys, nil, Read))
	require.False(t, s.Of("7").AllowsName(Keys, nil, Read), "the earlier state has changed")
}

func TestAnIdleTokenKeepsNoReplacedPolicy(t *testing.T) {
	s := fleetOf(2)
	old := weak.Make(s.Of("1").policies[0])
	edit := s.Edit()
	edit.SetPolicy(&Policy{Name: "common", ModifyIndex: 2})
	s = edit.State()
	runtime.GC()
	require.Nil(t, old.Value())
	runtime.KeepAlive(s)
}

func TestChangedSince(t *testing.T) {
	s := stateOf(nil, []*Token{tokenOf("a", "p"), tokenOf("b", "p", "q"), tokenOf("c", "pq"), tokenOf("d")})
	changes := func(change func(Editor)) ([]string, bool) {
		before, edit := s.Revision(), s.Edit()
		change(edit)
		s = edit.State()
		require.True(t, s.Revision().After(before))
		ids, known := s.ChangedSince(before)
		if !known {
			return nil, false
		}
		return slices.Collect(ids), true
	}
	for _, c := range []struct {
		change func(Editor)
		want   []string
	}{
		{func(e Editor) { e.SetToken(tokenOf("e")) }, []string{"e"}},
		{func(e Editor) { e.SetPolicy(&Policy{Name: "p"}) }, []string{"a", "b"}},
		{func(e Editor) { e.SetToken(tokenOf("b", "q")); e.DeleteToken("d") }, []string{"b", "d"}},
		{func(e Editor) { e.SetPolicy(&Policy{Name: "p"}) }, []string{"a"}},
		{func(e Editor) { e.DeletePolicy(Anonymous) }, []string{""}},
	} {
		got, _ := changes(c.change)
		require.Equal(t, c.want, got)
	}
	for _, n := range []int{maxChanges, maxChanges + 1} {
		got, known := changes(func(e Editor) {
			for i := range n {
				e.DeleteToken(fmt.Sprint(i))
			}
		})
		require.Equal(t, len(got) == n, known)
		require.Equal(t, n == maxChanges, known)
	}
	_, known := NewEditor().State().ChangedSince(NewEditor().State().Revision())
	require.False(t, known, "a state that was loaded again")
}

// The model limits every deadline at each epoch. Most epochs are later than the one before, which
// makes Epochs grow until it is trimmed.
func TestDeadlinesFollowTheEarliestLaterEpoch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var epochs Epochs
	edit, epoch, trims := NewEditor(), time.Now(), 0
	s, want := edit.State(), map[*Token]time.Time{}
	for i := range 3 * maxEpochs {
		token := tokenOf(fmt.Sprint(r.IntN(8)))
		token.Expires = 1 + r.Int64N(1000)
		var previous *Deadline
		if old := s.Token(token.ID); old != nil && r.IntN(2) == 0 {
			previous, want[token] = old.LocalDeadline, want[old]
		}
		delete(want, s.Token(token.ID))
		token.LocalDeadline = epochs.NewDeadline(token.Expires, previous)
		edit.SetToken(token)
		epoch = epoch.Add(time.Duration(r.IntN(100) - 20))
		epochs.Observe(epoch)
		epochs.Trim(s)
		if len(epochs.earliest) == 0 {
			trims++
		}
		for token := range s.Tokens() {
			if at := epoch.Add(time.Duration(token.Expires)); want[token].IsZero() || at.Before(want[token]) {
				want[token] = at
			}
			if got, _ := token.LocalDeadline.time(); !got.Equal(want[token]) {
				t.Fatalf("step %d: the deadline is off by %v", i, got.Sub(want[token]))
			}
		}
	}
	require.Positive(t, trims)
}
