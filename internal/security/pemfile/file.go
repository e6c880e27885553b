package pemfile

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"sync"

	"github.com/neogan74/konsul/internal/textfile"
)

// FirstToExpire returns the certificate in text that expires first; nil if there is none.
func FirstToExpire(text []byte) (first *x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err == nil && (first == nil || cert.NotAfter.Before(first.NotAfter)) {
			first = cert
		}
	}
	return first
}

// Content has the certificates of a File at one time.
type Content struct {
	Pool          *x509.CertPool
	FirstToExpire *x509.Certificate
}

// File is a file with certificates that may be replaced. It is safe for concurrent use.
type File struct {
	Path string

	mu   sync.Mutex
	sum  [sha256.Size]byte
	last Content
}

// Read reads the file. The result has the same pointers until the file changes. With an error, Read
// returns the last valid content, or the zero value.
func (f *File) Read() (Content, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	text, err := textfile.Read(f.Path, textfile.PEM)
	if err != nil {
		return f.last, err
	}
	sum := sha256.Sum256(text)
	if sum == f.sum {
		return f.last, nil
	}
	pool, err := Pool(text)
	if err != nil {
		return f.last, fmt.Errorf("%s: %w", f.Path, err)
	}
	f.sum = sum
	f.last = Content{Pool: pool, FirstToExpire: FirstToExpire(text)}
	return f.last, nil
}
