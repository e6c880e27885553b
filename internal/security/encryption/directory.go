package encryption

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/statefile"
)

// File is the name of the file in the data directory that holds the directory's data key,
// encrypted with a master key.
const File = "encryption.json"

// dirFile is the content of File.
type dirFile struct {
	Format int `json:"format"`
	// MasterKey is the id of the key that DataKey is encrypted with.
	MasterKey string `json:"master_key"`
	DataKey   []byte `json:"data_key"`
}

const dirFormat = 1

// Directory holds the keys of one data directory. They never change: replacing the master key
// only encrypts the data key again.
type Directory struct{ secret []byte }

// OpenDirectory opens or creates the data key of the data directory dir. keys is nil if no key
// file is configured; then the result for an unencrypted directory is nil. fresh means that
// nothing has been stored in dir yet.
//
// If the data key is encrypted with a key other than the first of keys, OpenDirectory durably
// encrypts it with the first. The old key may then be removed from the key file. replaced is
// its id.
//
// Errors: ErrNoKey, ErrWrongKey, ErrNotEncrypted, ErrDamaged, and those of the file system. The
// caller must hold the directory's lock.
func OpenDirectory(dir string, keys *Keys, fresh bool) (d *Directory, replaced string, err error) {
	d, sealedWith, err := loadDirectory(dir, keys, fresh)
	if err != nil || keys == nil {
		return nil, "", err
	}
	if sealedWith == keys.ID() {
		return d, "", nil
	}
	if d == nil {
		d = &Directory{secret: make([]byte, KeySize)}
		_, _ = rand.Read(d.secret)
	}
	return d, sealedWith, d.write(filepath.Join(dir, File), keys)
}

// CheckDirectory returns the error with which OpenDirectory would refuse keys. It only reads, so it
// needs no lock.
func CheckDirectory(dir string, keys *Keys, fresh bool) error {
	_, _, err := loadDirectory(dir, keys, fresh)
	return err
}

// loadDirectory returns the data key of dir, and the id of the master key that encrypts it. d is
// nil if dir has no data key.
func loadDirectory(dir string, keys *Keys, fresh bool) (d *Directory, sealedWith string, err error) {
	path := filepath.Join(dir, File)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && (keys == nil || fresh):
		return nil, "", nil
	case errors.Is(err, fs.ErrNotExist):
		return nil, "", fmt.Errorf("%s %w: start it without persistence.encryption.key_file; "+
			"to encrypt it, move the data directory away and let the node join again, "+
			"or restore a backup into an empty one", dir, ErrNotEncrypted)
	case err != nil:
		return nil, "", fmt.Errorf("reading the data key: %w", err)
	case keys == nil:
		return nil, "", fmt.Errorf("%s is %w", dir, ErrNoKey)
	}
	d, sealedWith, err = readDirectory(text, keys)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", path, err)
	}
	return d, sealedWith, nil
}

func readDirectory(text []byte, keys *Keys) (*Directory, string, error) {
	var f dirFile
	if err := json.Unmarshal(text, &f); err != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if f.Format != dirFormat {
		return nil, "", fmt.Errorf("format %d is not known to this version, which knows %d: "+
			"use the version that wrote it, or a newer one", f.Format, dirFormat)
	}
	key := keys.find(f.MasterKey)
	if key == nil {
		return nil, "", fmt.Errorf("%w: it needs the key with the id %q, the key file has %q",
			ErrWrongKey, printable(f.MasterKey), keys.ID())
	}
	secret, err := newSealer(derive(key.secret, "data key")).Open(nil, f.DataKey, []byte(f.MasterKey))
	if err != nil || len(secret) != KeySize {
		return nil, "", fmt.Errorf("%w: the data key cannot be opened", ErrDamaged)
	}
	return &Directory{secret: secret}, f.MasterKey, nil
}

// write replaces the file atomically; it is durable on return.
func (d *Directory) write(path string, keys *Keys) error {
	key := keys.list[0]
	text, err := json.MarshalIndent(dirFile{
		Format: dirFormat, MasterKey: key.id,
		DataKey: newSealer(derive(key.secret, "data key")).Seal(nil, d.secret, []byte(key.id)),
	}, "", "  ")
	if err != nil {
		return err
	}
	if err := statefile.Replace(path, append(text, '\n')); err != nil {
		return fmt.Errorf("writing the data key: %w", err)
	}
	return nil
}

// EngineKey returns the key of the storage engine; nil for a nil directory.
func (d *Directory) EngineKey() []byte {
	if d == nil {
		return nil
	}
	return derive(d.secret, "engine")
}

// Log returns the Sealer for the entries of the Raft log.
func (d *Directory) Log() *Sealer { return newSealer(derive(d.secret, "log")) }

// Files returns the keys of the Raft snapshots in the directory.
func (d *Directory) Files() *FileKeys {
	return &FileKeys{list: []masterKey{{id: keyID(d.secret), secret: derive(d.secret, "snapshots")}}}
}
