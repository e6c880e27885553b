package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/neogan74/konsul/internal/security/encryption"
)

// A stored block is:
//
//	length of the body (4, BE) | CRC-32C of its place and the body (4, BE) | format (1) | body
//
// The body is compressed with S2, and then encrypted if there is a key. The place names the segment
// and the offset, so an intact block in the wrong place counts as damaged.
const (
	blockHeader = 9
	blockFormat = 3
	// omittingBlockFormat marks a block that has a change with Change.Omitted, and no other block.
	// A version that reads only blockFormat would take the head for the record, so it must refuse.
	omittingBlockFormat = 4
	// earlyBlockFormat was never released.
	earlyBlockFormat = 2
	// maxBlock bounds the memory that a damaged length can allocate, in bytes.
	maxBlock = 8 << 20
)

var (
	errDamaged = errors.New("damaged")
	// IsEarly looks for these two.
	errEarlyBlock = fmt.Errorf("%w: a block has an earlier format", errDamaged)
	errFields     = fmt.Errorf("%w: a block ends inside a field", errDamaged)

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func checksum(place, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(place, castagnoli), castagnoli, body)
}

// encodeBlock returns the stored form of plain, in the memory of buf if it fits. sealer may be nil.
func encodeBlock(buf, plain, place []byte, sealer *encryption.Sealer) []byte {
	block := slices.Grow(buf[:0], blockHeader+s2.MaxEncodedLen(len(plain))+encryption.SealOverhead)
	block = block[:blockHeader]
	if sealer == nil {
		block = append(block, s2.Encode(block[blockHeader:cap(block)], plain)...)
	} else {
		block = sealer.Seal(block, s2.Encode(nil, plain), place)
	}
	body := block[blockHeader:]
	binary.BigEndian.PutUint32(block, uint32(len(body)))
	binary.BigEndian.PutUint32(block[4:], checksum(place, body))
	block[8] = blockFormat
	return block
}

// encodeChanges is encodeBlock for a block with changes. omits says that one has Change.Omitted.
func encodeChanges(buf, plain, place []byte, sealer *encryption.Sealer, omits bool) []byte {
	block := encodeBlock(buf, plain, place, sealer)
	if omits {
		block[8] = omittingBlockFormat
	}
	return block
}

// decodeBlock is the inverse of encodeBlock. All errors are errDamaged.
func decodeBlock(block, place []byte, sealer *encryption.Sealer) (plain []byte, err error) {
	if len(block) >= blockHeader && block[8] == earlyBlockFormat {
		return nil, errEarlyBlock
	}
	if len(block) < blockHeader || (block[8] != blockFormat && block[8] != omittingBlockFormat) {
		return nil, fmt.Errorf("%w: a block has an unknown format", errDamaged)
	}
	body := block[blockHeader:]
	if binary.BigEndian.Uint32(block[4:]) != checksum(place, body) {
		return nil, fmt.Errorf("%w: a block has a wrong checksum", errDamaged)
	}
	if sealer != nil {
		body, err = sealer.Open(nil, body, place)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errDamaged, err)
		}
	}
	if size, _ := s2.DecodedLen(body); size > maxBlock { // Decode returns the error
		return nil, fmt.Errorf("%w: a block has %d bytes", errDamaged, size)
	}
	plain, err = s2.Decode(nil, body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return plain, nil
}

// WriteFile replaces a file of up to 8 MiB outside the log's directory. It gets a checksum and the
// log's encryption, but it is not synced.
func (l *Log) WriteFile(path string, data []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	temporary := path + "." + extTemporary
	block := encodeBlock(nil, data, []byte(filepath.Base(path)), l.opts.Sealer)
	if err := os.WriteFile(temporary, block, 0o600); err != nil {
		return errors.Join(err, os.RemoveAll(temporary))
	}
	return os.Rename(temporary, path)
}

// ReadFile returns the data of WriteFile. It fails if the file is damaged.
func (l *Log) ReadFile(path string) ([]byte, error) {
	block, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return decodeBlock(block, []byte(filepath.Base(path)), l.opts.Sealer)
}
