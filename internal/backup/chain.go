package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

// File is one file of a chain. It is read twice, so it must be able to seek to its start.
type File interface {
	io.Reader
	io.Seeker
}

// Chain is a full backup and the increments on top of it, verified and found to form a chain.
type Chain struct {
	// Header is the header of the merged state: that of the last file, with Since 0.
	Header snapshot.Header
	// Bytes is the total size of the files; Footers are their footers, in order.
	Bytes   int64
	Footers []snapshot.Footer
	keys    *encryption.FileKeys
	files   []File
	names   []string
}

// NewChain reads every file from beginning to end, encrypted ones with keys. Errors name the file
// and wrap those of package snapshot and, for encrypted files, of package encryption; after an
// error the caller must use nothing. If checkSpace is not nil, it is called repeatedly with the
// Footer.Bytes that are unpacked so far, because a small file can unpack to more than the disk
// holds. Its error ends the reading.
func NewChain(
	ctx context.Context,
	keys *encryption.FileKeys,
	files []File,
	names []string,
	checkSpace func(snapshot.Footer) error,
) (*Chain, error) {
	c := &Chain{keys: keys, files: files, names: names}
	var headers []snapshot.Header
	for i, f := range files {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, fmt.Errorf("reading %s: %w", names[i], err)
		}
		h, footer, err := c.verify(&ctxReader{ctx, f}, checkSpace)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", names[i], err)
		}
		headers = append(headers, h)
		c.Footers = append(c.Footers, footer)
		c.Bytes += footer.Size
	}
	if err := snapshot.CheckChain(headers, names); err != nil {
		return nil, err
	}
	c.Header = headers[len(headers)-1]
	c.Header.Since, c.Header.SinceMarker, c.Header.Scope = 0, 0, ""
	return c, nil
}

func (c *Chain) verify(r io.Reader, checkSpace func(snapshot.Footer) error) (snapshot.Header, snapshot.Footer, error) {
	clear, err := Unseal(r, c.keys)
	if err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	return snapshot.VerifyWith(clear, func(src snapshot.Source) snapshot.Source {
		if checkSpace == nil {
			return src
		}
		var unpacked, next uint64
		return snapshot.Filter(src, func(r snapshot.Record) (bool, error) {
			unpacked += uint64(len(r.Key) + len(r.Value))
			if unpacked <= next {
				return true, nil
			}
			next = unpacked + unpackStep
			return true, checkSpace(snapshot.Footer{Bytes: unpacked})
		})
	})
}

// unpackStep is the number of unpacked bytes between two calls of checkSpace.
const unpackStep = 64 << 20

// Footer returns the footer of the merged state. With increments, it reads the chain again, so no
// Source may be in use.
func (c *Chain) Footer(ctx context.Context) (snapshot.Footer, error) {
	if len(c.files) == 1 {
		return c.Footers[0], nil
	}
	src, err := c.Source(ctx, nil)
	if err != nil {
		return snapshot.Footer{}, err
	}
	return snapshot.Copy(io.Discard, src)
}

// Source reads the chain again, as one full state. It verifies the files again, because they
// may have changed. progress, if not nil, receives the number of bytes of the files read so
// far.
func (c *Chain) Source(ctx context.Context, progress func(int64)) (snapshot.Source, error) {
	read := new(int64)
	sources := make([]snapshot.Source, len(c.files))
	for i, f := range c.files {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, fmt.Errorf("reading %s: %w", c.names[i], err)
		}
		r, err := newReader(ctx, &countingReader{r: f, n: read, progress: progress}, c.keys)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.names[i], err)
		}
		sources[i] = &namedSource{Reader: r, name: c.names[i], want: c.Footers[i]}
	}
	return snapshot.NewMerge(sources), nil
}

// namedSource adds the file's name to errors, and checks that the file is still the one that
// was verified.
type namedSource struct {
	*snapshot.Reader
	name string
	want snapshot.Footer
}

func (s *namedSource) Next() (snapshot.Record, error) {
	r, err := s.Reader.Next()
	switch {
	case errors.Is(err, io.EOF) && s.Footer() != s.want:
		return r, fmt.Errorf("%s: %w: it changed while it was read", s.name, snapshot.ErrCorrupt)
	case err != nil && !errors.Is(err, io.EOF):
		return r, fmt.Errorf("%s: %w", s.name, err)
	}
	return r, err
}

type ctxReader struct {
	ctx context.Context
	r   io.Reader
}

func (r *ctxReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(b)
}

type countingReader struct {
	r        io.Reader
	n        *int64
	progress func(int64)
}

func (r *countingReader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	*r.n += int64(n)
	if r.progress != nil {
		r.progress(*r.n)
	}
	return n, err
}
