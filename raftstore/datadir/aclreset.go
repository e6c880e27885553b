package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
)

// RequestACLReset asks the node with the data directory dir, which is not running, to propose a
// reset of the first token at its next start. It is durable on return; a second request is the same
// one.
func RequestACLReset(dir string) error {
	id, err := ACLReset(dir)
	if err != nil || id != "" {
		return err
	}
	return statefile.Replace(filepath.Join(dir, aclResetFile), []byte(NewID()+"\n"))
}

// ACLReset returns the id of the requested reset; "" if there is none.
func ACLReset(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, aclResetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("reading the request for a reset of tokens: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// ACLResetDone removes the request, after the reset was applied. A crash in between is harmless:
// the state has the request's id, so a repeated proposal has no effect.
func ACLResetDone(dir string) error {
	if err := os.Remove(filepath.Join(dir, aclResetFile)); err != nil {
		return fmt.Errorf("removing the request for a reset of tokens: %w", err)
	}
	return filesys.Sync(dir)
}
