//go:build !unix

package badgerfiles

import (
	"errors"
	"os"
)

// makePrivate fails: nodes run on Unix systems only.
func makePrivate(*os.File, []byte, int) error { return errors.ErrUnsupported }

func releasePages([]byte) {}

func requestPages([]byte, int, int) {}
