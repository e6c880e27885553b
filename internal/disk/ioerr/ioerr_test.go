package ioerr

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestExplain(t *testing.T) {
	path := func(e error) error { return &os.PathError{Op: "open", Path: "/data/raft", Err: e} }
	for _, c := range []struct {
		err  error
		want string // "" = no remedy
	}{
		{fmt.Errorf("opening: %w", path(syscall.EMFILE)), "ulimit -n"},
		{errors.New("while opening memtables err: " + path(syscall.EMFILE).Error()), "ulimit -n"},
		{
			errors.New("while opening file: " + path(syscall.EMFILE).Error() + "\nunable to open: 000002.vlog"),
			"ulimit -n",
		},
		{path(syscall.ENFILE), "fs.file-max"},
		{path(syscall.EACCES), "must own this path"},
		{path(syscall.EROFS), "read-only"},
		{path(syscall.ENOSPC), "disk space"},
		{path(syscall.EIO), ""},
		{errors.New("checksum mismatch"), ""},
		{fmt.Errorf("record %q: checksum mismatch", "a user's key: permission denied\n"), ""},
	} {
		got := Explain(c.err)
		if !errors.Is(got, c.err) || Fixable(c.err) != (c.want != "") {
			t.Errorf("%v: %v, removable %v", c.err, got, Fixable(c.err))
		}
		if !strings.Contains(got.Error(), c.want) || (c.want == "" && !errors.Is(got, c.err)) {
			t.Errorf("%v was explained as %v", c.err, got)
		}
		if again := Explain(got); again.Error() != got.Error() {
			t.Errorf("explained twice: %v", again)
		}
	}
	if Explain(nil) != nil || Fixable(nil) {
		t.Error("no error is one")
	}
}
