package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/raftstore/datadir"
)

const (
	voteFile   = datadir.VoteFile
	voteFormat = logformat.First
	// sectorSize is the length of voteFile. A disk writes one sector completely or not at all.
	sectorSize = 512
)

// voteRecord is the content of voteFile.
type voteRecord struct {
	Term uint64 `json:"term"`
	// Candidate is the address of the node that got this node's last vote, in the term VoteTerm.
	VoteTerm  uint64 `json:"vote_term"`
	Candidate string `json:"candidate"`
}

// encode returns r with its checksum, padded to one sector.
func (r voteRecord) encode() ([]byte, error) {
	b, err := statefile.Encode(voteFormat, r)
	if err != nil {
		return nil, err
	}
	if len(b) > sectorSize {
		return nil, fmt.Errorf("the candidate's address of %d bytes is too long: shorten it", len(r.Candidate))
	}
	return append(b, bytes.Repeat([]byte{' '}, sectorSize-len(b))...), nil
}

// loadVote reads the term and the vote in the directory of a log. For a new log it creates the
// file, before any other one. So a log without the file has lost it, and could vote twice.
func loadVote(dir string) (voteRecord, error) {
	var r voteRecord
	path := filepath.Join(dir, voteFile)
	found, err := statefile.Read(path, voteFormat, &r)
	if found || err != nil {
		return r, err
	}
	_, err = os.Stat(filepath.Join(dir, walMetaFile))
	if err == nil {
		return r, fmt.Errorf("%w: %s is missing", statefile.ErrDamaged, path)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return r, err
	}
	b, err := r.encode()
	if err != nil {
		return r, err
	}
	return r, statefile.Replace(path, b)
}

// saveVote stores r, which is durable on return. An election waits for four such writes in a row.
// So it overwrites the file, which takes one sync, whereas replacing the file would take two.
func (s *Log) saveVote(r voteRecord) error {
	b, err := r.encode()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(s.Dir, voteFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(s.writeDurably(f, b), f.Close())
}

// writeDurably writes b at the beginning of f, and syncs it.
func (s *Log) writeDurably(f *os.File, b []byte) error {
	if _, err := f.WriteAt(b, 0); err != nil {
		return err
	}
	return s.Flush.syncData(f, 0)
}
