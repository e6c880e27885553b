package acl

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// SignInLifetime is how long a sign-in to the console is valid.
	SignInLifetime = 12 * time.Hour
	// MaxSignOuts is the number of ended sign-ins that a token stores.
	MaxSignOuts = 32
)

// SignIn identifies a sign-in to the console among those of its token. It is the time of the
// sign-in, in nanoseconds since 1970; 0 = none.
type SignIn int64

// ErrSignInEnded means that a sign-in is malformed, too old or signed out. Unlike with ErrUnknown,
// a newer state would not accept it either.
var ErrSignInEnded = errors.New("the sign-in has ended")

// AddSignOut returns the SignedOut of a token after a sign-out. It does not change the argument.
func AddSignOut(signedOut []int64, s SignIn) []int64 {
	i, found := slices.BinarySearch(signedOut, int64(s))
	if found {
		return signedOut
	}
	all := slices.Insert(slices.Clone(signedOut), i, int64(s))
	return all[max(len(all)-MaxSignOuts, 0):]
}

// oldestSignIn returns the first sign-in that can be valid. A full list may have dropped sign-outs,
// so all sign-ins before its first one count as signed out.
func (t *Token) oldestSignIn() SignIn {
	if len(t.SignedOut) < MaxSignOuts {
		return 1
	}
	return SignIn(t.SignedOut[0])
}

// Accepts reports whether a sign-in of the token is valid at a time. The sign-in may be in the
// future, because the clocks of nodes differ.
func (t *Token) Accepts(s SignIn, now time.Time) bool {
	age := now.Sub(time.Unix(0, int64(s)))
	return age.Abs() < SignInLifetime && s >= t.oldestSignIn() && !slices.Contains(t.SignedOut, int64(s))
}

// SealSignIn returns the text that a browser keeps for a new sign-in with the token's secret. It
// has the id of the token, and the sign-in and the secret in encrypted form.
func (t *Token) SealSignIn(secret string, now time.Time) string {
	s := max(now.UnixNano(), int64(t.oldestSignIn())) //nolint:forbidigo // a date, which other nodes compare
	for slices.Contains(t.SignedOut, s) {
		s++
	}
	plain := append(binary.BigEndian.AppendUint64(nil, uint64(s)), secret...)
	sealed := t.signInCipher().Seal(nil, nil, plain, nil)
	return base64.RawURLEncoding.EncodeToString([]byte(t.ID)) + "." + base64.RawURLEncoding.EncodeToString(sealed)
}

// OpenSignIn returns the identity and the sign-in in a result of SealSignIn. clusterTime is as in
// Authenticate. The error is ErrSignInEnded, or ErrUnknown if the state has no such token.
func (s *State) OpenSignIn(text string, clusterTime int64, now time.Time) (*Identity, SignIn, error) {
	first, second, found := strings.Cut(text, ".")
	id, idErr := base64.RawURLEncoding.DecodeString(first)
	sealed, err := base64.RawURLEncoding.DecodeString(second)
	if !found || idErr != nil || err != nil {
		return nil, 0, ErrSignInEnded
	}
	t := s.Tokens[string(id)]
	if t == nil {
		return nil, 0, ErrUnknown
	}
	const timeLen = 8
	plain, err := t.signInCipher().Open(nil, nil, sealed, nil)
	// Whoever has a backup can derive the key, so only the secret proves the sign-in.
	if err != nil || len(plain) < timeLen || sha256.Sum256(plain[timeLen:]) != t.Hash {
		return nil, 0, ErrUnknown
	}
	signIn := SignIn(binary.BigEndian.Uint64(plain))
	if !t.Accepts(signIn, now) {
		return nil, 0, ErrSignInEnded
	}
	who, err := s.find(t.Hash, clusterTime)
	if err != nil {
		return nil, 0, err
	}
	return who, signIn, nil
}

// signInCipher has a key that every node can derive. The key depends on the create index, because a
// token that is created again with the same secret has lost its sign-outs.
func (t *Token) signInCipher() cipher.AEAD {
	key := hmac.New(sha256.New, t.Hash[:])
	fmt.Fprintf(key, "konsul sign-in %d %s", t.CreateIndex, t.ID)
	block, _ := aes.NewCipher(key.Sum(nil))        // fails only for another size of the key
	aead, _ := cipher.NewGCMWithRandomNonce(block) // fails only for another cipher
	return aead
}
