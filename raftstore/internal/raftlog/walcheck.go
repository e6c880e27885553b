package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// Raft-wal treats the first thing that it cannot read in its last segment as a torn write, and
// drops all that follows. At most one batch can be torn, because the next one is written only when
// it is on disk. So if another batch begins after the unreadable one, the file is damaged, and
// entries that this node acknowledged are lost.

// The frames of a segment, as raft-wal writes them, each padded to 8 bytes:
//
//	type (1) | 0 (3) | length, or the batch's checksum (4, LE) | payload
const (
	walFrameLen   = 8
	walHeaderLen  = 32
	walEntryFrame = 1
	walIndexFrame = 2
	walEndOfBatch = 3
)

// checkTail looks for a batch after the readable part of the segment at path. last is
// the last entry that raft-wal found.
func checkTail(path string, last uint64) error {
	b, err := filesys.ReadWritten(path)
	if err != nil {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	end, _ := readableEnd(b)
	var l raft.Log
	codec := wal.BinaryCodec{}
	for at := end + walFrameLen; at+2*walFrameLen <= len(b); at += walFrameLen {
		if !isEndOfBatch(b[at-walFrameLen:at]) || b[at] != walEntryFrame {
			continue
		}
		payload := framePayload(b, at)
		if payload == nil || decodeEntry(codec, payload, &l) != nil {
			continue
		}
		if checkSum(&l, l.Index) == nil && l.Index > last {
			return fmt.Errorf("%w: %s cannot be read at byte %d, but entry %d follows at byte %d",
				datadir.ErrDamaged, path, end, l.Index, at)
		}
	}
	return nil
}

// isEndOfBatch reports whether 8 bytes are the frame that ends a batch. The type alone does not
// show that: within a batch, these bytes are the end of the previous entry, which has a time and
// zeros for padding.
func isEndOfBatch(frame []byte) bool {
	kind, checksum := binary.LittleEndian.Uint32(frame), binary.LittleEndian.Uint32(frame[4:])
	return kind == walEndOfBatch && checksum != 0
}

// DropTornTail removes everything from the first unreadable batch of the last segment on. Call it
// before Open if the log was written without SyncWrites and was not closed. The disk has then
// stored the batches in any order, so a power cut can leave a gap even on a healthy disk.
//
// Entries up to synced were on disk. A gap among them is damage, and the file stays as it is.
func DropTornTail(dataDir string, synced uint64, log hclog.Logger) error {
	path, err := lastSegment(datadir.LogDir(dataDir))
	if err != nil || path == "" {
		return err
	}
	b, err := filesys.ReadWritten(path)
	if err != nil {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	var first uint64 // raft-wal names a segment after its first entry
	if _, err := fmt.Sscanf(filepath.Base(path), "%d-", &first); err != nil {
		return fmt.Errorf("reading the name of %s: %w", path, err)
	}
	end, entries := readableEnd(b)
	torn := bytes.TrimRight(b[end:], "\x00")
	if len(torn) == 0 || first+entries <= synced {
		return filesys.Sync(path) // after a crash of the process, the entries may be only in memory
	}
	log.Warn("the last writes are lost, because they were not synced", "file", path, "bytes", len(torn))
	return zero(path, end, len(torn))
}

// zero durably overwrites a part of a file with zeros.
func zero(path string, offset, length int) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, length), int64(offset))
	return errors.Join(err, f.Sync(), f.Close())
}

// readableEnd returns the end of the last batch that raft-wal accepts, and the number of entries
// before it.
func readableEnd(b []byte) (end int, entries uint64) {
	var seen uint64
	for at := walHeaderLen; at+walFrameLen <= len(b); {
		size := int(binary.LittleEndian.Uint32(b[at+4:]))
		switch b[at] {
		case walEntryFrame:
			seen++
			fallthrough
		case walIndexFrame:
			at += walFrameLen + (size+walFrameLen-1)/walFrameLen*walFrameLen
		case walEndOfBatch:
			if crc32.Checksum(b[end:at], castagnoli) != uint32(size) {
				return end, entries
			}
			at += walFrameLen
			end, entries = at, seen
		default:
			return end, entries
		}
	}
	return end, entries
}

func framePayload(b []byte, at int) []byte {
	size := int64(binary.LittleEndian.Uint32(b[at+4:]))
	from := int64(at + walFrameLen)
	if size == 0 || from+size > int64(len(b)) {
		return nil
	}
	return b[from : from+size]
}

// decodeEntry turns the codec's panics into errors.
func decodeEntry(codec wal.BinaryCodec, b []byte, l *raft.Log) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("unreadable: %v", p)
		}
	}()
	*l = raft.Log{}
	return codec.Decode(b, l)
}

// lastSegment returns the path of the segment that is being written; "" if there is none. A name is
// INDEX-ID.wal, and only the id always grows: a truncated segment may still await its removal.
func lastSegment(dir string) (path string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	newest := ""
	for _, e := range entries {
		if _, id, _ := strings.Cut(e.Name(), "-"); filepath.Ext(id) == ".wal" && id > newest {
			newest = id
			path = filepath.Join(dir, e.Name())
		}
	}
	return path, err
}
