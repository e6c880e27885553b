package encryption

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"filippo.io/age"
)

// Encrypted files have the age format (age-encryption.org/v1): a header with the encrypted key
// of the file, then ChaCha20-Poly1305 in chunks of 64 KiB. So files are written and read as
// streams, and any change, truncation or addition is detected. The header's only stanza has the
// type "konsul" and the id of the key that encrypted the file's key.
const (
	fileMagic  = "age-encryption.org/v1\n"
	stanzaType = "konsul"
	chunkSize  = 64 << 10
	chunkExtra = 16 // the tag of a chunk
	nonceSize  = 16 // between header and chunks
)

// FileKeys encrypt and decrypt files. They are safe for concurrent use.
type FileKeys struct{ list []masterKey }

// Files returns the keys for files that leave the data directory: backups. They are derived
// from the master keys, so that any node with the key file can read the backups. The result is
// nil for nil.
func (k *Keys) Files() *FileKeys {
	if k == nil {
		return nil
	}
	f := new(FileKeys)
	for _, key := range k.list {
		f.list = append(f.list, masterKey{id: key.id, secret: derive(key.secret, "files")})
	}
	return f
}

func (k *FileKeys) ids() (ids []string) {
	for _, key := range k.list {
		ids = append(ids, key.id)
	}
	return ids
}

// Encrypted reports whether a file that begins with head, of HeadSize bytes or more, is
// encrypted.
func Encrypted(head []byte) bool { return bytes.HasPrefix(head, []byte(fileMagic)) }

// HeadSize is the number of bytes that Encrypted needs.
const HeadSize = len(fileMagic)

// Writer encrypts what is written to it. The file is complete when Close has
// returned without an error; dst is not closed.
func (k *FileKeys) Writer(dst io.Writer) (io.WriteCloser, error) {
	w, err := age.Encrypt(dst, stanza{&k.list[0]})
	if err != nil {
		return nil, fmt.Errorf("beginning an encrypted file: %w", err)
	}
	return w, nil
}

// Reader decrypts src. It returns only authenticated bytes, and at the end ErrDamaged instead
// of io.EOF if something is missing. Errors: ErrWrongKey, ErrDamaged, those of src.
func (k *FileKeys) Reader(src io.Reader) (io.Reader, error) {
	own := &sourceErr{r: src}
	identity := &identity{keys: k}
	r, err := age.Decrypt(own, identity)
	switch {
	case err == nil:
		return &fileReader{r: r, src: own}, nil
	case own.err != nil:
		return nil, own.err
	case identity.foreign != "":
		return nil, fmt.Errorf("%w: %s", ErrWrongKey, identity.foreign)
	}
	return nil, fmt.Errorf("%w: its header: %w", ErrDamaged, err)
}

// Section is Reader with random access. Its errors wrap ErrDamaged, or are those of src.
func (k *FileKeys) Section(src *io.SectionReader) (*io.SectionReader, error) {
	r, size, err := age.DecryptReaderAt(src, src.Size(), &identity{keys: k})
	if err != nil {
		return nil, asDamage(err)
	}
	return io.NewSectionReader(sectionReader{r}, 0, size), nil
}

type sectionReader struct{ r io.ReaderAt }

func (s sectionReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := s.r.ReadAt(b, offset)
	if err != nil && (n < len(b) || !errors.Is(err, io.EOF)) {
		return n, asDamage(err)
	}
	return n, nil
}

// asDamage wraps ErrDamaged, unless the error is one of the file system.
func asDamage(err error) error {
	if errors.As(err, new(*fs.PathError)) {
		return err
	}
	return fmt.Errorf("%w: %s", ErrDamaged, err.Error())
}

// PlainSize returns the decrypted size of an encrypted file of size bytes; all headers have the
// same length. It returns 0 for an impossible size.
func PlainSize(size int64) int64 {
	body := size - headerSize - nonceSize
	chunks := (body + chunkSize + chunkExtra - 1) / (chunkSize + chunkExtra)
	return max(0, body-chunks*chunkExtra)
}

// headerSize is measured, because the library writes the header.
var headerSize = func() int64 {
	var b bytes.Buffer
	keys := FileKeys{list: []masterKey{{id: keyID(nil), secret: make([]byte, KeySize)}}}
	w, err := keys.Writer(&b)
	if err != nil {
		panic(err)
	}
	if err := w.Close(); err != nil {
		panic(err)
	}
	return int64(b.Len()) - nonceSize - chunkExtra
}()

// fileReader converts the errors of a read.
type fileReader struct {
	r   io.Reader
	src *sourceErr
}

func (f *fileReader) Read(b []byte) (int, error) {
	n, err := f.r.Read(b)
	switch {
	case err == nil || errors.Is(err, io.EOF):
	case f.src.err != nil:
		err = f.src.err
	default:
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return n, err
}

// sourceErr records an error of the source, which is not damage.
type sourceErr struct {
	r   io.Reader
	err error
}

func (s *sourceErr) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		s.err = err
	}
	return n, err
}

// stanza is an age.Recipient: it encrypts a file's key.
type stanza struct{ key *masterKey }

func (s stanza) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	body := newSealer(s.key.secret).Seal(nil, fileKey, []byte(s.key.id))
	return []*age.Stanza{{Type: stanzaType, Args: []string{s.key.id}, Body: body}}, nil
}

// identity is an age.Identity: it finds the key that a file's key was encrypted with.
type identity struct {
	keys    *FileKeys
	foreign string // describes the required key if it is not in keys
}

func (i *identity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type != stanzaType || len(s.Args) != 1 {
			i.foreign = "it has no key of Konsul in its header"
			continue
		}
		for _, key := range i.keys.list {
			if key.id != s.Args[0] {
				continue
			}
			fileKey, err := newSealer(key.secret).Open(nil, s.Body, []byte(key.id))
			if err != nil {
				return nil, err
			}
			i.foreign = ""
			return fileKey, nil
		}
		i.foreign = fmt.Sprintf("it needs the key with the id %q, the key file has %q",
			printable(s.Args[0]), i.keys.ids())
	}
	return nil, age.ErrIncorrectIdentity
}

// printable returns "?" for an id that is too long or not hexadecimal, as in a damaged file.
func printable(id string) string {
	if b, err := hex.DecodeString(id); err != nil || len(b) > sha256.Size {
		return "?"
	}
	return id
}

// keyIDPrefix precedes the id of the key in the header of a file.
const keyIDPrefix = fileMagic + "-> " + stanzaType + " "

// KeyIDSize is the number of bytes that KeyIDOf needs.
const KeyIDSize = len(keyIDPrefix) + 2*sha256.Size + 1

// KeyIDOf returns the id of the key that decrypts a file that begins with head; "" if Konsul has
// not encrypted the file. It needs no key, so the result is not authenticated.
func KeyIDOf(head []byte) string {
	rest, found := bytes.CutPrefix(head, []byte(keyIDPrefix))
	if !found {
		return ""
	}
	id, _, _ := bytes.Cut(rest, []byte("\n"))
	return printable(string(id))
}
