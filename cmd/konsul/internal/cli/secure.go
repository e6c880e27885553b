package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/clientenv"
)

// Secure has the flags of a command for https.
type Secure clientenv.TLSFlags

// secureFlags are the flags of Secure, with their environment variables.
var secureFlags = []struct {
	name, env, doc string
	field          func(*Secure) *string
}{
	{"cacert", clientenv.CACertVar, "file with the certificate authorities that sign the nodes' certificates (default: the " +
		"system's)", func(s *Secure) *string { return &s.CACert }},
	{"client-cert", clientenv.ClientCertVar, "file with a client certificate, for nodes that ask for one", func(s *Secure) *string { return &s.ClientCert }},
	{"client-key", clientenv.ClientKeyVar, "file with the private key of that certificate", func(s *Secure) *string { return &s.ClientKey }},
	{"tls-server-name", clientenv.ServerNameVar, "name in the nodes' certificates, if it differs from the address", func(s *Secure) *string { return &s.ServerName }},
}

// Register adds the flags.
func (s *Secure) Register(flags *pflag.FlagSet) {
	for _, f := range secureFlags {
		flags.StringVar(f.field(s), f.name, "", f.doc+" ["+f.env+"]")
	}
}

// Config returns the TLS settings from flags and environment; nil if there are none.
func (s *Secure) Config() (*tls.Config, error) {
	return clientenv.TLS(clientenv.TLSFlags(*s))
}

// SecureAdvice says what to do about an error of a TLS connection; "" for any other error.
func SecureAdvice(err error, address string) string {
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
	)
	switch {
	case !client.IsUnreachable(err):
	case errors.Is(err, apicall.ErrSpeaksHTTP):
		return "use the address http://" + address
	case errors.Is(err, apicall.ErrSpeaksHTTPS):
		return "use the address https://" + address + ", or give the certificate of that node's authority with --cacert or KONSUL_CACERT"
	case errors.As(err, &unknown):
		return "give the certificate of its authority with --cacert or KONSUL_CACERT"
	case errors.As(err, &name):
		return "use a name from the node's certificate, or give that name with --tls-server-name"
	case errors.As(err, &invalid):
		return "the node needs another certificate (tls.cert_file)"
	case errors.Is(err, apicall.ErrClientCertificate):
		return "give a certificate from an authority that the node trusts (tls.client_ca_file) with --client-cert and --client-key"
	}
	return ""
}
