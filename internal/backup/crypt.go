package backup

import (
	"bufio"
	"errors"
	"io"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Encrypt sets the keys for backups saved from now on and for reading encrypted ones. Call it
// before the directory is in use; nil keys change nothing.
func (d *Dir) Encrypt(keys *encryption.FileKeys) { d.keys = keys }

// Keys returns the keys given to Encrypt, nil for none.
func (d *Dir) Keys() *encryption.FileKeys {
	if d == nil {
		return nil
	}
	return d.keys
}

// Seal returns a writer that encrypts to w and must be closed; without keys it writes to w
// unchanged. Nothing is written to w before the first byte is.
func Seal(w io.Writer, keys *encryption.FileKeys) io.WriteCloser {
	if keys == nil {
		return plain{w}
	}
	return &sealing{to: w, keys: keys}
}

type plain struct{ io.Writer }

func (plain) Close() error { return nil }

type sealing struct {
	to   io.Writer
	keys *encryption.FileKeys
	w    io.WriteCloser
}

func (s *sealing) Write(b []byte) (int, error) {
	if err := s.begin(); err != nil {
		return 0, err
	}
	return s.w.Write(b)
}

func (s *sealing) begin() (err error) {
	if s.w == nil {
		s.w, err = s.keys.Writer(s.to)
	}
	return err
}

// Close writes the end of the file. Without it the file is damaged.
func (s *sealing) Close() error {
	if err := s.begin(); err != nil {
		return err
	}
	return s.w.Close()
}

// ErrUnencrypted means that a file in a store is not encrypted although there is a key. Anyone who
// can write to the store can forge such a file.
var ErrUnencrypted = errors.New("it is not encrypted, so the key cannot authenticate it")

// requireSealed returns the content of r, or ErrUnencrypted. It passes on a file that is too short
// to be a backup; the next reader rejects it.
func requireSealed(r io.Reader) (io.Reader, error) {
	b := bufio.NewReader(r)
	switch head, err := b.Peek(encryption.HeadSize); {
	case err == nil && !encryption.Encrypted(head):
		return nil, ErrUnencrypted
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	}
	return b, nil
}

// Unseal returns the backup in r, decrypted if it is encrypted. Errors, here or while
// reading: encryption.ErrNoKey, ErrWrongKey, ErrDamaged.
func Unseal(r io.Reader, keys *encryption.FileKeys) (io.Reader, error) {
	b := bufio.NewReaderSize(r, snapshot.BufferSize)
	head, err := b.Peek(encryption.HeadSize)
	switch {
	case !encryption.Encrypted(head):
		_ = err // the next read returns the error
		return b, nil
	case keys == nil:
		return nil, encryption.ErrNoKey
	}
	return keys.Reader(b)
}
