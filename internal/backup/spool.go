package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/neogan74/konsul/internal/disk/tempfile"
)

// LocalFile is an open backup on this machine: an *os.File, or the result of Spool.
type LocalFile interface {
	File
	fs.File
}

// Spool copies r to a tempfile.File in dir. checkSpace is called repeatedly to check the free
// space.
func Spool(dir string, r io.Reader, checkSpace func() error) (LocalFile, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("spooling: %w", err)
	}
	f, err := tempfile.Create(dir, func(w io.Writer) error { return fill(w, r, checkSpace) })
	if err != nil {
		return nil, fmt.Errorf("spooling: %w", err)
	}
	return f, nil
}

func fill(w io.Writer, r io.Reader, checkSpace func() error) error {
	for {
		if err := checkSpace(); err != nil {
			return err
		}
		switch _, err := io.CopyN(w, r, spaceCheckStep); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}
