package clientenv

import (
	"crypto/x509"
	"errors"

	"github.com/neogan74/konsul/client/apicall"
)

// TLSAdvice says what to do about an error of a TLS connection; "" for any other error.
func TLSAdvice(err error, address string) string {
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
	)
	switch {
	case !errors.Is(err, apicall.ErrUnreachable):
	case errors.Is(err, apicall.ErrSpeaksHTTP):
		return "use the address http://" + address
	case errors.Is(err, apicall.ErrSpeaksHTTPS):
		return "use the address https://" + address +
			", or give the certificate of that node's authority with --cacert or KONSUL_CACERT"
	case errors.As(err, &unknown):
		return "give the certificate of its authority with --cacert or KONSUL_CACERT"
	case errors.As(err, &name):
		return "use a name from the node's certificate, or give that name with --tls-server-name"
	case errors.As(err, &invalid):
		return "the node needs another certificate (tls.cert_file)"
	case errors.Is(err, apicall.ErrClientCertificate):
		return "give a certificate from an authority that the node trusts (tls.client_ca_file) " +
			"with --client-cert and --client-key"
	}
	return ""
}
