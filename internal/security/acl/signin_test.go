package acl

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func open(t *Token, sealed string, now time.Time) (SignIn, error) {
	_, s, err := stateOf(nil, []*Token{t}).OpenSignIn(sealed, new(LocalKeys), 0, now)
	return s, err
}

func TestOnlyTheSecretMakesASignIn(t *testing.T) {
	secret, hash := NewSecret()
	token, now := &Token{ID: "a.b", Hash: hash, SignInKey: SignInKey(secret), CreateIndex: 5}, time.Now()
	sealed := token.SealSignIn(secret, now)
	_, err := open(token, sealed, now)
	require.NoError(t, err)

	id, rest, _ := strings.Cut(sealed, ".")
	raw, err := base64.RawURLEncoding.DecodeString(rest)
	require.NoError(t, err)
	require.NotContains(t, string(raw), secret)
	refused := []string{
		"", ".", secret, id + ".", token.SealSignIn(string(hash[:]), now), token.SealSignIn("", now),
	}
	for i := range raw {
		raw[i] ^= 1
		refused = append(refused, id+"."+base64.RawURLEncoding.EncodeToString(raw), sealed[:i])
		raw[i] ^= 1
	}
	for _, text := range refused {
		_, err := open(token, text, now)
		require.Error(t, err, text)
	}
	for name, other := range map[string]*Token{
		"rotated":       {ID: "a.b", SignInKey: SignInKey("new"), CreateIndex: 5},
		"created again": {ID: "a.b", Hash: hash, SignInKey: SignInKey(secret), CreateIndex: 6},
		"another id":    {ID: "c", Hash: hash, SignInKey: SignInKey(secret), CreateIndex: 5},
	} {
		_, err := open(other, sealed, now)
		require.ErrorIs(t, err, ErrUnknown, name)
	}
}

func TestASignInIsValidWithinItsLifetimeOfTheClock(t *testing.T) {
	secret, hash := NewSecret()
	token, now := &Token{ID: "t", Hash: hash, SignInKey: SignInKey(secret)}, time.Now()
	sealed := token.SealSignIn(secret, now)
	for age, want := range map[time.Duration]error{
		-SignInLifetime: ErrSignInEnded, -time.Hour: nil, SignInLifetime - 1: nil, SignInLifetime: ErrSignInEnded,
	} {
		_, err := open(token, sealed, now.Add(age))
		require.ErrorIs(t, err, want, age)
	}
}

func TestNoSignOutIsLostWhenTheListIsFull(t *testing.T) {
	secret, hash := NewSecret()
	token, now := &Token{ID: "t", Hash: hash, SignInKey: SignInKey(secret)}, time.Now()
	older, newer := token.SealSignIn(secret, now.Add(-time.Second)), token.SealSignIn(secret, now.Add(time.Second))
	var ended []string
	for i := range 3 * MaxSignOuts {
		_, err := open(token, older, now)
		require.Equal(t, i < MaxSignOuts, err == nil, i)

		sealed := token.SealSignIn(secret, now) // the clock does not advance
		s, err := open(token, sealed, now)
		require.NoError(t, err)
		token.SignedOut = AddSignOut(AddSignOut(token.SignedOut, s), s)
		require.Len(t, token.SignedOut, min(i+1, MaxSignOuts))
		ended = append(ended, sealed)
	}
	for _, sealed := range ended {
		_, err := open(token, sealed, now)
		require.ErrorIs(t, err, ErrSignInEnded)
	}
	_, err := open(token, newer, now)
	require.NoError(t, err)
}

// A text of one size cannot contain secrets of all sizes, under whatever key.
func TestASignInDoesNotContainTheSecret(t *testing.T) {
	token, now := &Token{ID: "t"}, time.Now()
	long := strings.Repeat("s", 1000)
	require.Len(t, token.SealSignIn(long, now), len(token.SealSignIn("s", now)))
	hash := sha256.Sum256([]byte(long))
	require.NotEqual(t, SignInKey(long), SignInKey(string(hash[:])))
}

func TestALocalKeyLastsAsLongAsItsToken(t *testing.T) {
	secret, hash := NewSecret()
	token, now := &Token{ID: "t", Hash: hash}, time.Now()
	state, sealed := stateOf(nil, []*Token{token}), token.SealSignIn(secret, now)
	var local LocalKeys
	local.Add(state, secret)
	local.Add(state, "other")
	_, _, err := state.OpenSignIn(sealed, &local, 0, now)
	require.NoError(t, err)

	local.Add(stateOf(nil, nil), "other")
	_, _, err = state.OpenSignIn(sealed, &local, 0, now)
	require.ErrorIs(t, err, ErrNoSignInKey)
}
