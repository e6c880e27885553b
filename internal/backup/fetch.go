package backup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

const (
	// mergeWidth is the number of increments that are merged at a time.
	mergeWidth = 32
	// downloads is the number of concurrent downloads.
	downloads = 8
)

// Fetcher turns a chain of any length in a store into at most two local files.
type Fetcher struct {
	Store Store
	// Keys decrypt and authenticate the files. With keys an unencrypted file counts as damaged
	// (ErrUnencrypted), unless AllowUnencrypted is set.
	Keys             *encryption.FileKeys
	AllowUnencrypted bool
	// Spool copies r to a temporary file, like the function Spool.
	Spool func(r io.Reader) (LocalFile, error)
	// Progress receives a copy of the downloaded bytes, from several goroutines.
	Progress io.Writer
	// Skipped receives the error of each unusable file that other backups replace.
	Skipped func(error)

	keyIDs sync.Map // from the name of each file that was opened to the id of its key
}

// Fetch verifies a chain of all.Plan and returns the full backup and, if there are increments, one
// increment with all their changes. The caller must close the files. If a file is damaged, Fetch
// uses another chain to the same state, and returns it as used. If there is none, the error names
// the time that a restore can reach.
func (f *Fetcher) Fetch(ctx context.Context, all, chain Catalog) (files []LocalFile, used Catalog, err error) {
	target := chain.Last()
	all = all[:slices.Index(all, target)+1].of(target.origin())
	intact := all
	for {
		groups := []Catalog{chain[:1]} // the full backup
		if increments := chain[1:]; len(increments) > 0 {
			groups = append(groups, increments)
		}
		files, err := f.each(ctx, groups, 1)
		var bad *fileError
		if !errors.As(err, &bad) || !damaged(err) {
			return files, chain, err
		}
		intact = intact.where(func(i Info) bool { return i.Name != bad.name })
		chain = intact.reachable().chain(target.state())
		if chain == nil {
			return nil, nil, fmt.Errorf("%w; %s", err, all.advice(intact))
		}
		f.Skipped(err)
	}
}

// KeyIDs returns the ids of the keys that encrypt the files of a chain, in the order of their first
// use. It needs none of these keys. It opens only the files that Fetch has not opened.
func (f *Fetcher) KeyIDs(ctx context.Context, chain Catalog) ([]string, error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(downloads)
	for _, i := range chain {
		if _, known := f.keyIDs.Load(i.Name); known {
			continue
		}
		group.Go(func() error {
			opened, err := f.Store.Open(ctx, i.Name)
			if err != nil {
				return &fileError{i.Name, err}
			}
			defer opened.Close()
			_, err = f.noteKeyID(i.Name, opened)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	ids := []string{}
	for _, i := range chain {
		value, _ := f.keyIDs.Load(i.Name)
		id := value.(string)
		if id != "" && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// noteKeyID records the key of a file for KeyIDs, and returns the complete content of r.
func (f *Fetcher) noteKeyID(name string, r io.Reader) (io.Reader, error) {
	b := bufio.NewReader(r)
	head, err := b.Peek(encryption.KeyIDSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	f.keyIDs.Store(name, encryption.KeyIDOf(head))
	return b, nil
}

// fileError is the failure to read one file.
type fileError struct {
	name string
	err  error
}

func (e *fileError) Error() string { return e.name + ": " + e.err.Error() }
func (e *fileError) Unwrap() error { return e.err }

// damaged reports whether the cause of err is in a file, and not in the network or the keys.
func damaged(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, snapshot.ErrCorrupt) || errors.Is(err, ErrUnencrypted) ||
		errors.Is(err, snapshot.ErrNotSnapshot) || errors.Is(err, encryption.ErrDamaged)
}

// each returns one file for each group. The error is that of the earliest group that fails: all
// backups before it are verified.
func (f *Fetcher) each(ctx context.Context, groups []Catalog, parallel int) ([]LocalFile, error) {
	files, errs := make([]LocalFile, len(groups)), make([]error, len(groups))
	slots := make(chan struct{}, parallel)
	var failed atomic.Bool
	var wg sync.WaitGroup
	for i, group := range groups {
		slots <- struct{}{}
		if failed.Load() {
			break
		}
		wg.Go(func() {
			files[i], errs[i] = f.merge(ctx, group)
			if errs[i] != nil {
				failed.Store(true)
			}
			<-slots
		})
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		closeFiles(files)
		return nil, err
	}
	return files, nil
}

// merge returns one backup, or consecutive increments, as one file. It merges them as a tree, so
// each level has at most mergeWidth open files.
func (f *Fetcher) merge(ctx context.Context, chain Catalog) (LocalFile, error) {
	if len(chain) == 1 {
		file, err := f.download(ctx, chain[0])
		if err != nil {
			return nil, &fileError{chain[0].Name, err}
		}
		return file, nil
	}
	size := 1 // backups in each subtree
	for size*mergeWidth < len(chain) {
		size *= mergeWidth
	}
	// Only the lowest level runs in parallel, so that downloads and open files do not multiply.
	parallel := 1
	if size == 1 {
		parallel = downloads
	}
	files, err := f.each(ctx, slices.Collect(slices.Chunk(chain, size)), parallel)
	if err != nil {
		return nil, err
	}
	defer closeFiles(files)
	sources := make([]snapshot.Source, len(files))
	for i, file := range files {
		sources[i], err = newReader(ctx, file, f.Keys)
		if err != nil {
			return nil, err
		}
	}
	merged, stop := Pipe(func(w io.Writer) error {
		_, err := snapshot.Copy(w, snapshot.NewMerge(sources))
		return err
	})
	defer stop()
	return f.Spool(merged)
}

// download returns a verified local file. It does not copy the file of a directory.
func (f *Fetcher) download(ctx context.Context, i Info) (LocalFile, error) {
	opened, err := f.Store.Open(ctx, i.Name)
	if err != nil {
		return nil, err
	}
	r, err := f.noteKeyID(i.Name, opened)
	if err == nil && f.Keys != nil && !f.AllowUnencrypted {
		r, err = requireSealed(r)
	}
	file, local := opened.(LocalFile)
	if !local {
		defer opened.Close()
		if err == nil {
			file, err = f.Spool(io.TeeReader(r, f.Progress))
		}
	}
	if err == nil {
		err = f.verify(ctx, file, i)
	}
	if err != nil {
		closeFiles([]LocalFile{file})
		return nil, err
	}
	return file, nil
}

func (f *Fetcher) verify(ctx context.Context, file LocalFile, i Info) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if err := verifyContent(ctx, file, f.Keys, i); err != nil {
		return err
	}
	_, err := file.Seek(0, io.SeekStart)
	return err
}

// verifyContent reads a backup to its end, and checks that it is the one that i describes.
func verifyContent(ctx context.Context, r io.Reader, keys *encryption.FileKeys, i Info) error {
	clear, err := Unseal(&ctxReader{ctx, r}, keys)
	if err != nil {
		return err
	}
	h, _, err := snapshot.Verify(clear)
	if err != nil {
		return err
	}
	content := Info{Header: h, atStop: i.atStop}
	if content.scheduledName() != i.scheduledName() {
		return fmt.Errorf("%w: the name does not match the content", snapshot.ErrCorrupt)
	}
	return nil
}

func closeFiles(files []LocalFile) {
	for _, f := range files {
		if f != nil {
			_ = f.Close() // it was only read
		}
	}
}

// newReader reads a backup that may be encrypted.
func newReader(ctx context.Context, r io.Reader, keys *encryption.FileKeys) (*snapshot.Reader, error) {
	clear, err := Unseal(&ctxReader{ctx, r}, keys)
	if err != nil {
		return nil, err
	}
	return snapshot.NewReader(clear)
}

// Pipe returns the output of write, followed by its error. stop makes further writes fail and
// waits until write returns.
func Pipe(write func(io.Writer) error) (r io.Reader, stop func()) {
	pr, pw := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { _ = pw.CloseWithError(write(pw)) }) // closing a pipe cannot fail
	return pr, func() {
		_ = pr.Close()
		wg.Wait()
	}
}
