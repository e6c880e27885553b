package outbound

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
)

// The limits for the certificates of a handshake that are in no verified chain, all together. They
// allow for a root and a few cross-signed authorities. URIs take the most memory by far.
const maxUnusedBytes, maxUnusedURIs = 8 << 10, 16

// CheckUnused is for tls.Config.VerifyPeerCertificate. It bounds the certificates that no trusted
// authority has signed. Anyone can append those to a copy of a valid certificate, and the
// connection keeps them in memory until the peer proves that it has the private key.
func CheckUnused(sent [][]byte, chains [][]*x509.Certificate) error {
	if len(chains) == 0 { // verification is off, or there is no certificate
		return nil
	}
	verified := slices.Concat(chains...)
	size, uris := 0, 0
	for _, raw := range sent {
		same := func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, raw) }
		if slices.ContainsFunc(verified, same) {
			continue
		}
		cert, err := x509.ParseCertificate(raw)
		if err != nil {
			return err
		}
		size += len(raw)
		uris += len(cert.URIs)
	}
	if size > maxUnusedBytes || uris > maxUnusedURIs {
		return fmt.Errorf("%w: remove the certificates that its chain does not need from its certificate file",
			ErrTooMuch)
	}
	return nil
}
