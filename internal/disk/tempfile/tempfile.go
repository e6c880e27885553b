// Package tempfile provides temporary files that leave nothing readable on the disk.
//
// Removing a file does not erase its blocks, and a command may handle the data of an encrypted
// cluster without having its key. So each file is encrypted with a random key that exists only in
// memory. The content is not authenticated: the file has no name by which others could open it.
package tempfile

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/neogan74/konsul/internal/disk/writeback"
)

// prefix begins the name that a file has for a moment, while it is empty.
const prefix = "konsul-temp-"

// File is a temporary file that can be read repeatedly. Its space is freed when it is closed or the
// process ends. It is not safe for concurrent use.
type File struct {
	file   *os.File
	block  cipher.Block
	reader io.Reader
}

// Create returns a file in dir with the content that fill writes, ready to be read. The writer is
// not buffered, and fill must return its errors. After an error no file remains.
func Create(dir string, fill func(io.Writer) error) (*File, error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(dir, prefix)
	if err != nil {
		return nil, err
	}
	f := &File{file: file, block: block}
	err = os.Remove(file.Name())
	if err == nil {
		err = fill(cipher.StreamWriter{S: f.keyStream(), W: writeback.NewWriter(file)})
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = f.Close() // the content is discarded
		return nil, err
	}
	return f, nil
}

// keyStream can use a fixed counter, because each key encrypts only one content.
func (f *File) keyStream() cipher.Stream { return cipher.NewCTR(f.block, make([]byte, aes.BlockSize)) }

// Read implements io.Reader.
func (f *File) Read(b []byte) (int, error) { return f.reader.Read(b) }

// Seek returns to the start of the file. Other arguments cause errors.ErrUnsupported.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence != io.SeekStart {
		return 0, &fs.PathError{Op: "seek", Path: f.file.Name(), Err: errors.ErrUnsupported}
	}
	f.reader = cipher.StreamReader{S: f.keyStream(), R: f.file}
	return f.file.Seek(0, io.SeekStart)
}

// Stat describes the file. Encryption does not change its size.
func (f *File) Stat() (fs.FileInfo, error) { return f.file.Stat() }

// Close frees the file's space.
func (f *File) Close() error { return f.file.Close() }

// Sweep removes the empty files that a crash may have left in dir. No Create may be running there.
func Sweep(dir string) {
	entries, _ := os.ReadDir(dir) // a file that stays does no harm
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}
