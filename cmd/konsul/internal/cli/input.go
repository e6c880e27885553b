package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/textfile"
)

// readInput returns the text of a file, or of standard input for "-", up to a limit in bytes.
func readInput(cmd *cobra.Command, name string, limit int64) ([]byte, error) {
	if name == "-" {
		return textfile.ReadAll(cmd.InOrStdin(), limit)
	}
	return textfile.Read(name, limit)
}

// isTooLarge reports whether an input has exceeded its limit.
func isTooLarge(err error) bool {
	_, ok := errors.AsType[*bounded.TooLargeError](err)
	return ok
}

// openInput opens a file, or standard input for "-"; total is its size, 0 = not known.
func openInput(cmd *cobra.Command, name string) (in io.ReadCloser, total int64, err error) {
	if name == "-" {
		return io.NopCloser(cmd.InOrStdin()), 0, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err == nil && info.IsDir() {
		err = fmt.Errorf("%s is a directory", name)
	}
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, info.Size(), nil
}
