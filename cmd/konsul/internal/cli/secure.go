package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client"
)

// Secure has the flags of a command for https.
type Secure struct{ authority, cert, key, serverName string }

// secureFlags are the flags of Secure, with their environment variables.
var secureFlags = []struct {
	name, env, doc string
	field          func(*Secure) *string
}{
	{"cacert", "KONSUL_CACERT", "file with the certificate authorities that sign the nodes' certificates (default: the " +
		"system's)", func(s *Secure) *string { return &s.authority }},
	{"client-cert", "KONSUL_CLIENT_CERT", "file with a client certificate, for nodes that ask for one", func(s *Secure) *string { return &s.cert }},
	{"client-key", "KONSUL_CLIENT_KEY", "file with the private key of that certificate", func(s *Secure) *string { return &s.key }},
	{"tls-server-name", "KONSUL_TLS_SERVER_NAME", "name in the nodes' certificates, if it differs from the address", func(s *Secure) *string { return &s.serverName }},
}

// Register adds the flags.
func (s *Secure) Register(flags *pflag.FlagSet) {
	for _, f := range secureFlags {
		flags.StringVar(f.field(s), f.name, "", f.doc+" ["+f.env+"]")
	}
}

// Config returns the TLS settings from flags and environment; nil if there are none.
func (s *Secure) Config() (*tls.Config, error) {
	given := *s
	for _, f := range secureFlags {
		value := f.field(&given)
		*value = cmp.Or(*value, os.Getenv(f.env))
	}
	return given.load()
}

// load returns the TLS settings; nil if there are none.
func (s *Secure) load() (*tls.Config, error) {
	given := *s
	if given == (Secure{}) {
		return nil, nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: given.serverName}
	if given.authority != "" {
		text, err := os.ReadFile(given.authority)
		if err != nil {
			return nil, fmt.Errorf("--cacert: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--cacert: %s has no certificate in PEM", given.authority)
		}
	}
	if (given.cert == "") != (given.key == "") {
		return nil, errors.New("--client-cert and --client-key must be used together")
	}
	if given.cert != "" {
		if _, err := tls.LoadX509KeyPair(given.cert, given.key); err != nil {
			return nil, fmt.Errorf("--client-cert: %w", err)
		}
		// Read it for each connection, because a command may run for longer than the certificate is
		// valid.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(given.cert, given.key)
			return &pair, err
		}
	}
	return cfg, nil
}

// SecureAdvice says what to do about an error of a TLS connection; "" for any other error.
func SecureAdvice(err error, address string) string {
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
	)
	switch text := err.Error(); {
	case !client.IsUnreachable(err):
	case strings.Contains(text, "it speaks http,"):
		return "use the address http://" + address
	case strings.Contains(text, "it speaks https,"):
		return "use the address https://" + address + ", or give the certificate of that node's authority with --cacert or KONSUL_CACERT"
	case errors.As(err, &unknown):
		return "give the certificate of its authority with --cacert or KONSUL_CACERT"
	case errors.As(err, &name):
		return "use a name from the node's certificate, or give that name with --tls-server-name"
	case errors.As(err, &invalid):
		return "the node needs another certificate (tls.cert_file)"
	case strings.Contains(text, "this client's certificate"):
		return "give a certificate from an authority that the node trusts (tls.client_ca_file) with --client-cert and --client-key"
	}
	return ""
}
