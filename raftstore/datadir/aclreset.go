package datadir

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
)

// ACLReset is a request for a reset of the first token.
type ACLReset struct {
	// ID is "" if there is no request.
	ID string
	// Hash is the SHA-256 of the secret of the next first token; empty if a client creates it.
	Hash []byte
}

// RequestACLReset asks the node with the data directory dir, which is not running, to propose a
// reset of the first token at its next start. It is durable on return, and replaces an earlier
// request.
func RequestACLReset(dir string, hash []byte) error {
	return statefile.Replace(filepath.Join(dir, aclResetFile), fmt.Appendf(nil, "%s %x\n", NewID(), hash))
}

// ReadACLReset returns the requested reset.
func ReadACLReset(dir string) (r ACLReset, err error) {
	b, err := os.ReadFile(filepath.Join(dir, aclResetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	id, hash, _ := strings.Cut(strings.TrimSpace(string(b)), " ")
	if err == nil {
		r.Hash, err = hex.DecodeString(hash)
	}
	if err != nil {
		return ACLReset{}, fmt.Errorf("reading the request for a reset of tokens: %w", err)
	}
	r.ID = id
	return r, nil
}

// ACLResetDone removes the request, after the reset was applied. A crash in between is harmless:
// the state has the request's id, so a repeated proposal has no effect.
func ACLResetDone(dir string) error {
	if err := os.Remove(filepath.Join(dir, aclResetFile)); err != nil {
		return fmt.Errorf("removing the request for a reset of tokens: %w", err)
	}
	return filesys.Sync(dir)
}
