package filesys

import (
	"io/fs"
	"os"
	"path/filepath"
)

// Glob returns the paths below dir that match pattern, in order. Unlike in filepath.Glob, a
// character such as [ has no special meaning in dir, whose name the user chooses.
func Glob(dir, pattern string) ([]string, error) {
	found, err := fs.Glob(os.DirFS(dir), pattern)
	for i, name := range found {
		found[i] = filepath.Join(dir, name)
	}
	return found, err
}
