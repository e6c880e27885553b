package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/disk/atomicfile"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Store is the destination of a schedule and the source of a restore: a directory, or a prefix in
// an S3 bucket. Names are relative to it, with slashes. A Store does not encrypt. It is safe for
// concurrent use.
type Store interface {
	// String returns the location as it was configured.
	String() string
	// List returns the files whose names begin with prefix and have no further slash, without
	// their headers.
	List(ctx context.Context, prefix string) ([]Info, error)
	// Open opens a file. The error is ErrNotFound if it does not exist.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// Put durably stores all of r. After an error the file is complete or does not exist.
	Put(ctx context.Context, name string, r io.Reader) error
	// Remove removes a file, if it exists.
	Remove(ctx context.Context, name string) error
	// Sweep removes the unfinished files of killed processes, and logs its errors.
	Sweep(ctx context.Context, log hclog.Logger)
}

// IsURL reports whether a location is a URL and not a path.
func IsURL(location string) bool { return strings.Contains(location, "://") }

// StoreOptions configure a Store. The zero value is valid.
type StoreOptions struct {
	// CheckSpace is for a directory; see Dir.SetSpaceCheck.
	CheckSpace func(dir string) error
	// RetryFor is how long a request to a bucket is repeated after a temporary failure.
	RetryFor time.Duration
	// Encryption asks a bucket to encrypt the files that it stores: "", EncryptionS3 or
	// EncryptionKMS. KMSKeyID selects the key for the latter; "" is the server's default.
	Encryption, KMSKeyID string
}

// NewStore returns the store at a location: a directory or s3://bucket/prefix. It does not access
// the location.
func NewStore(location string, o StoreOptions) (Store, error) {
	if IsURL(location) {
		return newS3(location, o, nil)
	}
	d, err := New(location)
	if err != nil {
		return nil, err
	}
	d.SetSpaceCheck(o.CheckSpace)
	return dirStore{d}, nil
}

// dirStore is a directory as a Store.
type dirStore struct{ dir *Dir }

func (s dirStore) String() string { return s.dir.path }

func (s dirStore) List(ctx context.Context, prefix string) ([]Info, error) {
	return s.walk(ctx, prefix, false)
}

// walk is List. With recursive it includes the directories below.
func (s dirStore) walk(ctx context.Context, prefix string, recursive bool) ([]Info, error) {
	root, err := s.dir.root(false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()
	var found []Info
	top := path.Dir(prefix)
	err = fs.WalkDir(root.FS(), top, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && name != top && !recursive {
			return fs.SkipDir
		}
		isFile := err == nil && entry.Type().IsRegular()
		if isFile && strings.HasPrefix(name, prefix) && !atomicfile.Hidden(entry.Name()) {
			var stat fs.FileInfo
			stat, err = entry.Info()
			if err == nil {
				found = append(found, Info{Name: name, Size: stat.Size(), revision: stat.ModTime().String()})
			}
		}
		// Other directories, such as lost+found, need not be readable.
		required := name == "." || strings.HasPrefix(name, scheduledDir)
		if required && err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, fmt.Errorf("listing %s: %w", s, err)
	}
	return found, nil
}

func (s dirStore) Open(_ context.Context, name string) (io.ReadCloser, error) {
	root, err := s.dir.root(false)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return s.dir.open(root, name)
}

func (s dirStore) Put(_ context.Context, name string, r io.Reader) error {
	_, err := s.dir.Save(func(w io.Writer) (h snapshot.Header, f snapshot.Footer, err error) {
		_, err = io.Copy(w, r)
		return h, f, err
	}, Name{Path: name, Replace: true})
	return err
}

func (s dirStore) Remove(ctx context.Context, name string) error {
	if err := s.dir.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return ctx.Err()
}

func (s dirStore) Sweep(_ context.Context, log hclog.Logger) { s.dir.Sweep(log) }
