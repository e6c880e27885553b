package encryption

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"
)

// Sealer encrypts small, separately stored pieces of data. It is safe for concurrent use.
type Sealer struct{ aead cipher.AEAD }

// SealOverhead is the number of bytes that Seal adds.
const SealOverhead = chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead

// newSealer uses XChaCha20-Poly1305: its nonces are long enough to be random without a limit,
// even if data is restored, copied or written again under the same key.
func newSealer(key []byte) *Sealer {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil {
		panic(err) // wrong key length
	}
	return &Sealer{aead}
}

// DeriveSealer returns a Sealer with a key that is derived from secret for one purpose; nil if
// secret is nil.
func DeriveSealer(secret []byte, purpose string) *Sealer {
	if secret == nil {
		return nil
	}
	return newSealer(derive(secret, purpose))
}

// Seal encrypts plain and appends the result to dst. The argument where is associated data that
// says where the result is stored: Open fails unless it gets the same bytes.
func (s *Sealer) Seal(dst, plain, where []byte) []byte {
	at := len(dst)
	dst = append(dst, make([]byte, chacha20poly1305.NonceSizeX)...)
	nonce := dst[at:]
	_, _ = rand.Read(nonce)
	return s.aead.Seal(dst, nonce, plain, where)
}

// Open appends the decrypted data to dst. It returns ErrDamaged if sealed or where was changed.
func (s *Sealer) Open(dst, sealed, where []byte) ([]byte, error) {
	if len(sealed) < SealOverhead {
		return nil, fmt.Errorf("%w: %d bytes", ErrDamaged, len(sealed))
	}
	nonce, box := sealed[:chacha20poly1305.NonceSizeX], sealed[chacha20poly1305.NonceSizeX:]
	plain, err := s.aead.Open(dst, nonce, box, where)
	if err != nil {
		return nil, ErrDamaged
	}
	return plain, nil
}

// derive derives a key for one purpose from secret.
func derive(secret []byte, purpose string) []byte {
	key, err := hkdf.Key(sha256.New, secret, nil, "konsul "+purpose, KeySize)
	if err != nil {
		panic(err) // only for a length beyond the limit of HKDF-SHA256
	}
	return key
}
