package backup

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

func fileKeys(t testing.TB) *encryption.FileKeys {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(encryption.NewKeyLine()), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := encryption.ReadKeyFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return keys.Files()
}

// TestEncryptedBackups: encrypted backups contain no plaintext, can be listed and read only
// with the key, and any changed, missing or added byte is detected. A directory with a key also
// reads older, unencrypted backups.
func TestEncryptedBackups(t *testing.T) {
	d, keys := open(t), fileKeys(t)
	save(t, d, "before.snap", at(3, 0))
	d.Encrypt(keys)
	saved := save(t, d, "a.snap", at(5, 1))
	file, err := os.ReadFile(filepath.Join(d.abs, saved.Name))
	if err != nil {
		t.Fatal(err)
	}
	if !encryption.Encrypted(file) || bytes.Contains(file, []byte("KONSNAP")) {
		t.Fatal("it is not encrypted")
	}
	if list, _, err := d.List(t.Context()); err != nil || len(list) != 2 || list[1].Header.Index != 5 {
		t.Fatalf("%+v, %v", list, err)
	}
	read := func(keys *encryption.FileKeys, file []byte) error {
		c, err := NewChain(t.Context(), keys, []File{bytes.NewReader(file)}, []string{"a"}, nil)
		if err != nil {
			return err
		}
		src, err := c.Source(t.Context(), nil)
		if err != nil {
			return err
		}
		f, err := snapshot.Copy(io.Discard, src)
		if err == nil && f.Records != 10 {
			t.Errorf("%d records", f.Records)
		}
		return err
	}
	if err := read(keys, file); err != nil {
		t.Fatal(err)
	}
	if err := read(nil, file); !errors.Is(err, encryption.ErrNoKey) {
		t.Errorf("without a key: %v", err)
	}
	if err := read(fileKeys(t), file); !errors.Is(err, encryption.ErrWrongKey) {
		t.Errorf("with another key: %v", err)
	}
	list, unreadable, err := (&Dir{abs: d.abs}).List(t.Context())
	if err != nil || len(list) != 1 || len(unreadable) != 1 {
		t.Errorf("without a key: %+v, %+v, %v", list, unreadable, err)
	}
	rnd := rand.New(rand.NewPCG(3, 4))
	for range 1000 {
		broken, i := bytes.Clone(file), rnd.IntN(len(file))
		broken[i] ^= 1 << rnd.IntN(8)
		if read(keys, broken) == nil {
			t.Fatalf("byte %d was changed without an error", i)
		}
	}
	for range 500 {
		if n := rnd.IntN(len(file)); read(keys, file[:n]) == nil {
			t.Fatalf("cut to %d bytes without an error", n)
		}
	}
	if read(keys, append(bytes.Clone(file), 0)) == nil {
		t.Error("a byte more without an error")
	}
}
