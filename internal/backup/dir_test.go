package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/snapshot"
)

// stream is a backup with n records.
func stream(h snapshot.Header, n int) Stream {
	return func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		sw, err := snapshot.NewWriter(w, h)
		if err != nil {
			return h, snapshot.Footer{}, err
		}
		for i := range n {
			err := sw.Write(snapshot.Record{
				Key:     fmt.Appendf(nil, "kv:%06d", i),
				Version: h.Index,
				Value:   []byte("value"),
			})
			if err != nil {
				return h, snapshot.Footer{}, err
			}
		}
		f, err := sw.Close()
		return h, f, err
	}
}

func at(index uint64, second int) snapshot.Header {
	return snapshot.Header{
		ClusterID: "c",
		Index:     index,
		CreatedAt: time.Date(2026, 1, 2, 3, 4, second, 0, time.UTC).UnixNano(),
	}
}

func open(t *testing.T) *Dir {
	t.Helper()
	d, err := New(filepath.Join(t.TempDir(), "backups"))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func save(t *testing.T, d *Dir, path string, h snapshot.Header) Saved {
	t.Helper()
	name, err := d.Resolve(path)
	if err != nil {
		t.Fatal(err)
	}
	s, err := d.Save(stream(h, 10), Name{Path: name, Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// names returns all files below the directory, including hidden ones.
func names(t *testing.T, d *Dir) []string {
	t.Helper()
	var found []string
	err := filepath.WalkDir(d.abs, func(p string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			rel, _ := filepath.Rel(d.abs, p)
			found = append(found, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestResolve(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, configured := range []string{filepath.Join(dir, "backups"), "data/backups", "./backups"} {
		d, err := New(configured)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := d.Resolve("./backups/monday.db"); err != nil || got != "monday.db" {
			t.Errorf("%s: ./backups/monday.db is %q, %v", configured, got, err)
		}
	}
	d, err := New("./backups")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"a.snap": "a.snap", "./a.snap": "a.snap", "./backups/a.snap": "a.snap", "backups/x/a.snap": "x/a.snap",
		filepath.Join(d.abs, "a.snap"): "a.snap", "x//y/./a": "x/y/a", "naïve name.db": "naïve name.db", "..a": "..a",
	} {
		if got, err := d.Resolve(path); err != nil || got != want {
			t.Errorf("%q: %q, %v; want %q", path, got, err, want)
		}
	}
	for _, path := range []string{
		"", ".", "..", "../a", "x/../../a", "x/../a", "./backups/../../etc/passwd", "/etc/passwd", "/", d.abs,
		d.abs + "x/a",
		"backups", "./backups/", "a/", "a\x00b", "a\nb", "a\x1bb", strings.Repeat("a", 2000), d.abs + "/../a",
		".konsul-0.tmp",
	} {
		if got, err := d.Resolve(path); !errors.Is(err, ErrBadPath) {
			t.Errorf("%q: %q, %v; want ErrBadPath", path, got, err)
		}
	}
}

func TestSaveAndOpen(t *testing.T) {
	d := open(t)
	first := save(t, d, "deep/er/a.snap", at(5, 1))
	second := save(t, d, "deep/er/a.snap", at(6, 2)) // replaces the first
	if first.Footer.Sum == second.Footer.Sum {
		t.Fatal("two backups with one checksum")
	}
	f, err := d.Open("deep/er/a.snap")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h, footer, err := snapshot.Verify(f)
	if err != nil || h.Index != 6 || footer != second.Footer {
		t.Fatalf("%+v %+v %v", h, footer, err)
	}
	info, err := os.Stat(filepath.Join(d.abs, "deep/er/a.snap"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("mode %v, %v", info.Mode(), err)
	}
	if got := names(t, d); len(got) != 1 {
		t.Fatalf("left over: %v", got)
	}
	if _, err := d.Open("nothing"); !errors.Is(err, ErrNotFound) {
		t.Fatal(err)
	}
	if _, err := d.Open("deep/er/a.snap/x"); !errors.Is(err, ErrNotFound) {
		t.Fatal(err)
	}
}

// TestNothingLeadsOut reads and writes through links, devices, pipes and directories.
func TestNothingLeadsOut(t *testing.T) {
	d := open(t)
	outside := t.TempDir()
	secret := filepath.Join(outside, "secret")
	var whole bytes.Buffer
	if _, _, err := stream(at(1, 1), 1)(&whole); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(secret, whole.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	save(t, d, "good.snap", at(1, 1))
	for link, to := range map[string]string{
		"abs":   secret,
		"up":    "../../" + filepath.Base(outside) + "/secret",
		"dir":   outside,
		"updir": "..",
		"null":  "/dev/null",
		"loop":  "loop",
	} {
		if err := os.Symlink(to, filepath.Join(d.abs, link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(d.abs, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(d.abs, "sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"abs", "up", "dir/secret", "updir/x", "null", "loop", "pipe", "sub"} {
		if f, err := d.Open(path); !errors.Is(err, ErrBadPath) && !errors.Is(err, ErrNotFound) {
			t.Errorf("reading %s: %v", path, err)
			_ = f.Close()
		}
	}
	for _, path := range []string{
		"abs", "up", "dir/secret", "dir/new", "updir/new", "null", "loop", "pipe", "sub", "good.snap/x",
	} {
		if err := d.CheckAvailable(Name{Path: path}); !errors.Is(err, ErrBadPath) {
			t.Errorf("a place at %s: %v", path, err)
		}
		if _, err := d.Save(stream(at(9, 1), 1), Name{Path: path}); !errors.Is(err, ErrBadPath) {
			t.Errorf("writing %s: %v", path, err)
		}
	}
	if b, err := os.ReadFile(secret); err != nil || !bytes.Equal(b, whole.Bytes()) {
		t.Fatal("a file outside was changed", err)
	}
	if entries, err := os.ReadDir(outside); err != nil || len(entries) != 1 {
		t.Fatal("something was written outside", entries, err)
	}
	list, _, err := d.List(t.Context())
	if err != nil || len(list) != 1 || list[0].Name != "good.snap" {
		t.Fatalf("%+v, %v", list, err)
	}
}

func TestAFailedSaveLeavesTheOldOne(t *testing.T) {
	d := open(t)
	save(t, d, "a", at(5, 1))
	broken := errors.New("broken")
	_, err := d.Save(func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		_, _ = w.Write(make([]byte, 100_000))
		return snapshot.Header{}, snapshot.Footer{}, broken
	}, Name{Path: "a", Replace: true})
	if !errors.Is(err, broken) {
		t.Fatal(err)
	}
	if got := names(t, d); len(got) != 1 || got[0] != "a" {
		t.Fatalf("left over: %v", got)
	}
	list, _, err := d.List(t.Context())
	if err != nil || len(list) != 1 || list[0].Header.Index != 5 {
		t.Fatalf("%+v %v", list, err)
	}
}

// TestSweep: the files of a crashed process are removed, files being written stay.
func TestSweep(t *testing.T) {
	d := open(t)
	save(t, d, "a", at(5, 1))
	if err := os.WriteFile(filepath.Join(d.abs, ".konsul-0123.tmp"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := d.Save(func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		d.Sweep(hclog.NewNullLogger())
		if got := names(t, d); len(got) != 2 {
			t.Errorf("while one is written: %v", got)
		}
		return stream(at(6, 1), 1)(w)
	}, Name{Path: "b", Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	if got := names(t, d); len(got) != 2 || got[0] != "a" || got[1] != "b" {
		t.Fatal(got)
	}
}

// Free space is checked before the first byte and every 16 MiB. If it runs out, no file
// remains.
func TestABackupEndsWhenThereIsNoFreeSpace(t *testing.T) {
	d := open(t)
	save(t, d, "a", at(5, 1))
	full := errors.New("full")
	for _, c := range []struct {
		blocks, looks, most int // in MiB; the check that finds no free space, 0 = none; the number of checks
		err                 error
	}{{40, 0, 3, nil}, {40, 1, 1, full}, {40, 3, 3, full}, {16, 2, 1, nil}} {
		asked := 0
		d.SetSpaceCheck(func(dir string) error {
			asked++
			if dir != d.abs {
				t.Errorf("asked for %s", dir)
			}
			if asked == c.looks {
				return full
			}
			return nil
		})
		_, err := d.Save(func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
			for range c.blocks {
				if _, err := w.Write(make([]byte, 1<<20)); err != nil {
					return snapshot.Header{}, snapshot.Footer{}, err
				}
			}
			return snapshot.Header{}, snapshot.Footer{}, nil
		}, Name{Path: "b", Replace: true})
		if !errors.Is(err, c.err) || asked != c.most {
			t.Errorf("%+v: %v after %d looks", c, err, asked)
		}
		if got := names(t, d); len(got) != 1 && err != nil {
			t.Errorf("%+v: left over: %v", c, got)
		}
		_ = d.Remove("b")
	}
}

func TestDefaultName(t *testing.T) {
	h := at(42, 5)
	if got := DefaultName(h); got != "konsul-20260102T030405Z-42.snap" {
		t.Fatal(got)
	}
	h.Since = 7
	if got := DefaultName(h); got != "konsul-20260102T030405Z-42-since-7.snap" {
		t.Fatal(got)
	}
}

func TestChain(t *testing.T) {
	var full, inc bytes.Buffer
	if _, _, err := stream(at(5, 1), 10)(&full); err != nil {
		t.Fatal(err)
	}
	h := at(8, 2)
	h.Since = 5
	if _, _, err := stream(h, 3)(&inc); err != nil {
		t.Fatal(err)
	}
	files := []File{bytes.NewReader(full.Bytes()), bytes.NewReader(inc.Bytes())}
	c, err := NewChain(t.Context(), nil, files, []string{"full", "inc"}, nil)
	if err != nil || c.Header.Index != 8 || c.Bytes != int64(full.Len()+inc.Len()) {
		t.Fatalf("%+v, %v", c, err)
	}
	var last int64
	src, err := c.Source(t.Context(), func(n int64) { last = n })
	if err != nil {
		t.Fatal(err)
	}
	if f, err := snapshot.Copy(io.Discard, src); err != nil || f.Records != 10 || last != c.Bytes {
		t.Fatalf("%+v %v, read %d of %d", f, err, last, c.Bytes)
	}
	_, err = NewChain(t.Context(), nil, []File{files[1], files[0]}, []string{"inc", "full"}, nil)
	if !errors.Is(err, snapshot.ErrChain) {
		t.Fatal(err)
	}
	other := bytes.Clone(full.Bytes())
	other[len(other)/2] ^= 4
	_, err = NewChain(t.Context(), nil, []File{bytes.NewReader(other)}, []string{"full"}, nil)
	if !errors.Is(err, snapshot.ErrCorrupt) || !strings.Contains(err.Error(), "full: ") {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := NewChain(ended, nil, files[:1], []string{"full"}, nil); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestAFileIsReplacedOnRequestOnly(t *testing.T) {
	d := open(t)
	save(t, d, "a", at(5, 1))
	if err := d.CheckAvailable(Name{Path: "a"}); !errors.Is(err, ErrExists) {
		t.Errorf("beforehand: %v", err)
	}
	if _, err := d.Save(stream(at(6, 1), 1), Name{Path: "a"}); !errors.Is(err, ErrExists) {
		t.Errorf("at the end: %v", err)
	}
	list, _, err := d.List(t.Context())
	if err != nil || len(list) != 1 || list[0].Header.Index != 5 || len(names(t, d)) != 1 {
		t.Errorf("%+v, %v, files %v", list, err, names(t, d))
	}
	// Two backups with the same second and index get different default names.
	for _, want := range []string{"konsul-20260102T030407Z-7.snap", "konsul-20260102T030407Z-7-2.snap"} {
		if s, err := d.Save(stream(at(7, 7), 1), Name{}); err != nil || s.Name != want {
			t.Errorf("%q, %v, want %q", s.Name, err, want)
		}
	}
}

// A backup saved by a client must not count as a scheduled one, because the schedule removes
// the oldest.
func TestScheduledNamesAreTheSchedules(t *testing.T) {
	d, err := New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	name, err := d.Resolve("./scheduled//konsul-20990101T000000Z-1.snap")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.CheckAvailable(Name{Path: name}); !errors.Is(err, ErrBadPath) {
		t.Errorf("a client may save %s: %v", name, err)
	}
	if err := d.CheckAvailable(Name{Path: "scheduled/mine.snap"}); err != nil {
		t.Error(err)
	}
}
