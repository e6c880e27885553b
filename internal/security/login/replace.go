package login

import (
	"cmp"
	"slices"

	"github.com/neogan74/konsul/internal/security/acl"
)

// A program in a restart loop logs in again and again, and never uses its earlier tokens. Refusing
// a login at a limit would lock out the other programs. So a login replaces older tokens instead,
// and takes them from the caller that has the most.
const (
	// maxPerJWT bounds the tokens of one JWT. The processes of a pod share it.
	maxPerJWT = 32
	// maxPerClaims bounds the tokens of a caller that gets a new JWT for each login. It is larger,
	// because some issuers give the same claims to all replicas of a program.
	maxPerClaims = 256
)

// Replaced returns the ids of the tokens that must go to make room for a new one from Verify.
// Usually there is none, and at a limit there is one. Concurrent logins can exceed a limit, and the
// next login then replaces several, up to acl.MaxReplaced.
//
// All logins together get half of the room that hand-made tokens leave, so that an operator can
// always create a token.
func Replaced(state *acl.State, next *acl.Token) (ids []string) {
	handMade := state.TokenCount() - state.LoginCount()
	room := (acl.MaxTokens - handMade) / 2
	for range acl.MaxReplaced {
		group := fullGroup(state, next, room, ids)
		if len(group) == 0 {
			break
		}
		ids = append(ids, leastNeeded(group).ID)
	}
	return ids
}

// fullGroup returns the tokens of the narrowest limit that next would exceed, even without the
// tokens that it replaces already; nil if there is none.
func fullGroup(state *acl.State, next *acl.Token, room int, replaced []string) []*acl.Token {
	stays := func(t *acl.Token) bool { return acl.LoginRuleOf(t.Name) != "" && !slices.Contains(replaced, t.ID) }
	sameClaims := filter(slices.Collect(state.TokensLike(next)), stays)
	sameJWT := filter(sameClaims, func(t *acl.Token) bool { return t.JWTHash == next.JWTHash })
	switch {
	case len(sameJWT) >= maxPerJWT:
		return sameJWT
	case len(sameClaims) >= maxPerClaims:
		return sameClaims
	case state.LoginCount()-len(replaced) >= room:
		return filter(slices.Collect(state.Tokens()), stays)
	}
	return nil
}

// leastNeeded returns the oldest token of the caller that has the most.
func leastNeeded(tokens []*acl.Token) *acl.Token {
	tokens = mostFrequent(tokens, func(t *acl.Token) string { return acl.LoginRuleOf(t.Name) })
	tokens = mostFrequent(tokens, func(t *acl.Token) string { return t.Name })
	tokens = mostFrequent(tokens, func(t *acl.Token) uint64 { return t.ClaimsHash })
	tokens = mostFrequent(tokens, func(t *acl.Token) uint64 { return t.JWTHash })
	return slices.MinFunc(tokens, func(a, b *acl.Token) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
}

// mostFrequent returns the tokens with the most frequent key. A tie includes all its keys.
func mostFrequent[K comparable](tokens []*acl.Token, key func(*acl.Token) K) []*acl.Token {
	counts := map[K]int{}
	most := 0
	for _, t := range tokens {
		counts[key(t)]++
		most = max(most, counts[key(t)])
	}
	return filter(tokens, func(t *acl.Token) bool { return counts[key(t)] == most })
}

func filter(tokens []*acl.Token, keep func(*acl.Token) bool) (kept []*acl.Token) {
	for _, t := range tokens {
		if keep(t) {
			kept = append(kept, t)
		}
	}
	return kept
}
