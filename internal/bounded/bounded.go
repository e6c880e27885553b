// Package bounded reads input up to a limit, so that a wrong file, a pipe or a device such as
// /dev/zero cannot fill the memory. docs/cli.md lists the limits for users.
//
// Programs import it through package client, so it must not depend on other modules.
package bounded

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// TooLargeError means that an input exceeds its limit in bytes.
type TooLargeError struct{ Limit int64 }

func (e *TooLargeError) Error() string { return fmt.Sprintf("it has more than %d bytes", e.Limit) }

// ReadAll reads r to its end. If r has more than limit bytes, it stops there, and returns those
// that it has read with a *TooLargeError.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(b)) > limit {
		return b[:limit], &TooLargeError{limit}
	}
	return b, err
}

// ReadFile is os.ReadFile with a limit. Every error is an *fs.PathError, and comes without data.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := ReadAll(f, limit)
	if _, ok := errors.AsType[*TooLargeError](err); ok {
		err = &fs.PathError{Op: "read", Path: path, Err: err}
	}
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Records is the input of a decoder that buffers one record at a time, and has no limit of its own.
// The stream may have any length. A record of up to Limit bytes always passes. A longer one may
// pass by as much as the decoder has read ahead.
type Records struct {
	In    io.Reader
	Limit int64

	used int64
}

// Next begins a record.
func (r *Records) Next() { r.used = 0 }

// Read implements io.Reader. It returns a *TooLargeError for a record that exceeds the limit.
func (r *Records) Read(p []byte) (int, error) {
	left := r.Limit + 1 - r.used // a decoder may need one more byte to find the end
	if left <= 0 {
		return 0, &TooLargeError{r.Limit}
	}
	n, err := r.In.Read(p[:min(int64(len(p)), left)])
	r.used += int64(n)
	return n, err
}
