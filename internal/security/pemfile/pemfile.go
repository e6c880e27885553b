// Package pemfile parses files with certificates, and refuses one with a damaged block. The
// standard library skips such a block, so a lost authority would only show later, in a failed
// handshake. Comments and blocks of other types, such as a private key, are allowed.
package pemfile

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
)

// Pool returns the certificates in text. There must be at least one.
func Pool(text []byte) (*x509.CertPool, error) {
	if err := check(text); err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	found := pool.AppendCertsFromPEM(text)
	if !found {
		return nil, errors.New("the file has no certificate in PEM")
	}
	return pool, nil
}

// KeyPair is tls.X509KeyPair, but checks every block of the chain.
func KeyPair(chain, key []byte) (tls.Certificate, error) {
	if err := check(chain); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, key)
}

// boundary matches the first or the last line of a block, unless it is commented out.
var boundary = regexp.MustCompile(`(?m)^[^#\n]*-----(BEGIN|END) `)

func check(text []byte) error {
	blocks := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks++
		if block.Type != "CERTIFICATE" {
			continue
		}
		// This finds missing lines. x509.ParseCertificate would also refuse the bundles of older
		// systems, which have an authority with a negative serial number.
		_, err := asn1.Unmarshal(block.Bytes, new([]asn1.RawValue))
		if err != nil {
			return fmt.Errorf("PEM block %d: %w; replace or remove it", blocks, err)
		}
	}
	if len(boundary.FindAll(text, -1)) != 2*blocks {
		return errors.New("a PEM block is damaged or incomplete; replace or remove it")
	}
	return nil
}
