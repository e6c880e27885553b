package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// randomPolicies returns policies with rules for all resources.
func randomPolicies(r *rand.Rand) []Rules {
	policies := make([]Rules, r.IntN(11))
	for i := range policies {
		for range r.IntN(12) {
			res, name := Resource(r.IntN(int(resources))), ""
			if res.Named() && r.IntN(3) > 0 {
				name = []string{"", "key:", "prefix:", "prefix:"}[r.IntN(4)] + word(r, "aAb")
			}
			policies[i].Add(res, name, Level(min(r.IntN(6), int(Write))))
		}
	}
	return policies
}

// Rules count the same in one policy as in several, also those that count for other resources.
func TestPoliciesDecideLikeTheirUnion(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	r := rand.New(rand.NewPCG(seed, 1))
	for range 1000 {
		policies := randomPolicies(r)
		var union Rules
		for _, rules := range policies {
			union.AddAll(rules)
		}
		p, want := Combine(policies...), Combine(union)
		require.True(t, p.Equal(want), "seed %d", seed)
		for res := range Hosts + 1 {
			name, level := []byte(word(r, "aAb")), Level(r.IntN(4))
			lowest, highest := want.Below(res, name)
			require.Equal(t, want.AllowsName(res, name, level), p.AllowsName(res, name, level), "seed %d", seed)
			require.Equal(t, lowest >= level, p.AllowsBelow(res, name, level), "seed %d", seed)
			require.Equal(t, highest >= level, p.AllowsAny(res, name, level), "seed %d", seed)
		}
	}
}

// The expected value comes from the release that merged all policies of a token. A digest covers
// the level of every name, so that release also decides the same.
func TestDigestsAreThoseOfEarlierReleases(t *testing.T) {
	r, all := rand.New(rand.NewPCG(1, 1)), sha256.New()
	for range 2000 {
		all.Write([]byte(Combine(randomPolicies(r)...).Digest()))
	}
	require.Equal(t, "b1dac573b77cb494", hex.EncodeToString(all.Sum(nil)[:8]))
}

func TestDecisionsAllocateNothing(t *testing.T) {
	p := Combine(Rules{Keys: map[string]Level{"a/": Read, "c/": Read}}, Rules{Keys: map[string]Level{"a/b/": Deny}})
	name := []byte("a/b/")
	require.Zero(t, testing.AllocsPerRun(10, func() {
		p.AllowsName(Keys, name, Read)
		p.AllowsBelow(Keys, name, Read)
		p.AllowsAny(Keys, name, Read)
		p.NextAllowed(Keys, name, Read)
	}))
}
