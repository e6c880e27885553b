package blobs

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/klauspost/compress/s2"

	"github.com/neogan74/konsul/internal/security/encryption"
)

// name identifies a blob. It is a hash of the key and the version, so that the index needs little
// memory for a long key, and the files do not show keys.
type name [16]byte

// codec converts between records and the bytes in a file.
type codec struct {
	// salt is secret if the files are encrypted, so that nobody can test a guessed key.
	salt   [sha256.Size]byte
	sealer *encryption.Sealer // nil without encryption
}

// buffers is reusable memory for the three forms of one blob.
type buffers struct{ record, compressed, stored []byte }

func newCodec(encryptionKey []byte) codec {
	return codec{
		salt:   sha256.Sum256(append([]byte("konsul blob names"), encryptionKey...)),
		sealer: encryption.DeriveSealer(encryptionKey, "blobs"),
	}
}

func (c *codec) name(key []byte, version uint64) name {
	input := make([]byte, 0, 256) // on the stack, for usual keys
	input = append(input, c.salt[:]...)
	input = binary.BigEndian.AppendUint64(input, version)
	sum := sha256.Sum256(append(input, key...))
	return name(sum[:])
}

// encode compresses a record if that saves an eighth, and then encrypts it. The result shares
// memory with record or buf.
func (c *codec) encode(n name, record []byte, buf *buffers) []byte {
	content := record
	buf.compressed = s2.Encode(buf.compressed[:cap(buf.compressed)], record)
	if len(buf.compressed) < len(record)/8*7 {
		content = buf.compressed
	}
	if c.sealer == nil {
		return content
	}
	buf.stored = c.sealer.Seal(buf.stored[:0], content, n[:])
	return buf.stored
}

// decode reverses encode. The content is compressed if it is shorter than the record.
func (c *codec) decode(n name, stored []byte, recordLen int, buf *buffers) (record []byte, err error) {
	content := stored
	if c.sealer != nil {
		content, err = c.sealer.Open(buf.compressed[:0], stored, n[:])
		if err != nil {
			return nil, err
		}
		buf.compressed = content
	}
	if len(content) == recordLen {
		return content, nil
	}
	buf.record, err = s2.Decode(buf.record, content)
	return buf.record, err
}
