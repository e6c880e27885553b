package acl

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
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

// ErrNoSignInKey means that a sign-in cannot be verified here. It may be valid on another node.
var ErrNoSignInKey = fmt.Errorf("%w, or its sign-in key is not stored", ErrUnknown)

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

// SignInKey returns the public key that verifies the sign-ins with a secret. Neither the key nor a
// sign-in reveals the secret, and only the secret makes a sign-in.
func SignInKey(secret string) ed25519.PublicKey {
	return signingKey(secret).Public().(ed25519.PublicKey)
}

func signingKey(secret string) ed25519.PrivateKey {
	// The secret is the message, because HMAC would replace a long key by its SHA-256.
	seed := hmac.New(sha256.New, []byte("konsul sign-in"))
	seed.Write([]byte(secret))
	return ed25519.NewKeyFromSeed(seed.Sum(nil))
}

// signInMessage has the create index, because a token that is created again with the same secret
// has lost its sign-outs.
func (t *Token) signInMessage(s SignIn) []byte {
	return fmt.Appendf(nil, "%d %d %s", s, t.CreateIndex, t.ID)
}

// SealSignIn returns the text that a browser keeps for a new sign-in with the token's secret. It
// has the id of the token, the sign-in, and a signature of both.
func (t *Token) SealSignIn(secret string, now time.Time) string {
	s := max(now.UnixNano(), int64(t.oldestSignIn())) //nolint:forbidigo // a date, which other nodes compare
	for slices.Contains(t.SignedOut, s) {
		s++
	}
	signature := ed25519.Sign(signingKey(secret), t.signInMessage(SignIn(s)))
	sealed := append(binary.BigEndian.AppendUint64(nil, uint64(s)), signature...)
	return base64.RawURLEncoding.EncodeToString([]byte(t.ID)) + "." + base64.RawURLEncoding.EncodeToString(sealed)
}

// OpenSignIn returns the identity and the sign-in in a result of SealSignIn. clusterTime is as in
// Authenticate. The error is ErrSignInEnded, ErrNoSignInKey, or ErrUnknown if the state has no such
// token.
func (s *State) OpenSignIn(text string, local *LocalKeys, clusterTime int64, now time.Time) (*Identity, SignIn, error) {
	const timeLen = 8
	first, second, found := strings.Cut(text, ".")
	id, idErr := base64.RawURLEncoding.DecodeString(first)
	sealed, err := base64.RawURLEncoding.DecodeString(second)
	if !found || idErr != nil || err != nil || len(sealed) != timeLen+ed25519.SignatureSize {
		return nil, 0, ErrSignInEnded
	}
	t := s.Token(string(id))
	if t == nil {
		return nil, 0, ErrUnknown
	}
	key := local.keyOf(t)
	if len(key) != ed25519.PublicKeySize {
		return nil, 0, ErrNoSignInKey
	}
	signIn := SignIn(binary.BigEndian.Uint64(sealed))
	if !ed25519.Verify(key, t.signInMessage(signIn), sealed[timeLen:]) {
		return nil, 0, ErrUnknown
	}
	if !t.Accepts(signIn, now) {
		return nil, 0, ErrSignInEnded
	}
	who, err := s.find(t.Hash, clusterTime)
	if err != nil {
		return nil, 0, err
	}
	return who, signIn, nil
}

// LocalKeys has the sign-in keys that one node could not store in their tokens. The zero value has
// none. It is safe for concurrent use.
type LocalKeys struct {
	byHash sync.Map // of Token.Hash to ed25519.PublicKey
}

// Add adds the key of a secret, and drops those of the secrets that the state lacks.
func (l *LocalKeys) Add(s *State, secret string) {
	for hash := range l.byHash.Range {
		if !s.HasSecret(hash.([sha256.Size]byte)) {
			l.byHash.Delete(hash)
		}
	}
	l.byHash.Store(sha256.Sum256([]byte(secret)), SignInKey(secret))
}

// keyOf returns the key that verifies the sign-ins of a token; nil if there is none.
func (l *LocalKeys) keyOf(t *Token) ed25519.PublicKey {
	if key, found := l.byHash.Load(t.Hash); found {
		return key.(ed25519.PublicKey)
	}
	return t.SignInKey
}
