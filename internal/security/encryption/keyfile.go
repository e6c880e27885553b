// Package encryption encrypts Konsul's data on disk: it manages master keys from a key file and
// the data key of a data directory, and encrypts log entries and files.
// internal/security/DESIGN.md says what is protected and what is not.
package encryption

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/neogan74/konsul/internal/textfile"
)

// KeySize is the length of every key, in bytes.
const KeySize = 32

// maxKeys bounds a key file: the current key and earlier ones.
const maxKeys = 16

var (
	// ErrBadKeyFile is wrapped by every error about the key file itself.
	ErrBadKeyFile = errors.New("bad key file")
	// ErrNoKey means that the data is encrypted and no key was given.
	ErrNoKey = errors.New("encrypted, but no key is configured (persistence.encryption.key_file)")
	// ErrWrongKey means that the data was encrypted with none of the given keys.
	ErrWrongKey = errors.New("encrypted with another key")
	// ErrNotEncrypted means that a key was given for a directory with unencrypted data.
	ErrNotEncrypted = errors.New("holds data that is not encrypted")
	// ErrDamaged means that encrypted data was changed or truncated.
	ErrDamaged = errors.New("encrypted data is damaged")
)

// masterKey is one line of a key file.
type masterKey struct {
	id     string
	secret []byte
}

// Keys are the master keys of a key file. The first one encrypts; all of them decrypt, so that
// data encrypted with an earlier key stays readable. They are safe for concurrent use.
type Keys struct {
	list []masterKey
}

// NewKeyLine makes a random key as a line of a key file.
func NewKeyLine() string {
	secret := make([]byte, KeySize)
	_, _ = rand.Read(secret) // never fails: crypto/rand ends the process instead
	return base64.StdEncoding.EncodeToString(secret) + "\n"
}

// ReadKeyFile reads the key file at path: one key a line, 32 bytes in base64, the current one
// first; empty lines and lines starting with # are ignored. Errors wrap ErrBadKeyFile and never
// quote the file.
func ReadKeyFile(path string) (*Keys, error) {
	keys, err := readKeyFile(path)
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		err = failed.Err // without a second path
	}
	if err != nil {
		return nil, fmt.Errorf("%w %s: %w", ErrBadKeyFile, path, err)
	}
	return keys, nil
}

func readKeyFile(path string) (*Keys, error) {
	info, err := os.Stat(path) // opening a named pipe would wait for a writer
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case info.Mode().Perm()&0o022 != 0:
		return nil, errors.New("other users can write to it: chmod 600, or 640 for a container")
	}
	text, err := textfile.Read(path, textfile.Secret)
	if err != nil {
		return nil, err
	}
	return parseKeys(text)
}

func parseKeys(text []byte) (*Keys, error) {
	keys := new(Keys)
	for i, line := range bytes.Split(text, []byte("\n")) {
		s := strings.TrimSpace(string(line))
		if s == "" || strings.HasPrefix(s, "#") {
			continue
		}
		secret, err := base64.StdEncoding.Strict().DecodeString(s)
		if err != nil || len(secret) != KeySize {
			return nil, fmt.Errorf("line %d is not %d bytes in base64; make a key with `konsul keygen`", i+1, KeySize)
		}
		key := masterKey{id: keyID(secret), secret: secret}
		if keys.find(key.id) != nil {
			return nil, fmt.Errorf("line %d repeats a key", i+1)
		}
		keys.list = append(keys.list, key)
		if len(keys.list) > maxKeys {
			return nil, fmt.Errorf("more than %d keys", maxKeys)
		}
	}
	if len(keys.list) == 0 {
		return nil, errors.New("no key in it; make one with `konsul keygen`")
	}
	return keys, nil
}

// keyID returns a key's id, which does not reveal the key.
func keyID(secret []byte) string {
	sum := sha256.Sum256(append([]byte("konsul master key "), secret...))
	return hex.EncodeToString(sum[:8])
}

// ID returns the id of the key that encrypts. It is not secret.
func (k *Keys) ID() string { return k.list[0].id }

// Derive derives a key for one purpose from each of the keys, in their order.
func (k *Keys) Derive(purpose string) [][]byte {
	derived := make([][]byte, len(k.list))
	for i, key := range k.list {
		derived[i] = derive(key.secret, purpose)
	}
	return derived
}

func (k *Keys) find(id string) *masterKey {
	for i := range k.list {
		if k.list[i].id == id {
			return &k.list[i]
		}
	}
	return nil
}
