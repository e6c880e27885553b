package cli

import (
	"crypto/tls"

	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client/clientenv"
)

// Secure has the flags of a command for https.
type Secure clientenv.TLSFlags

// Register adds the flags.
func (s *Secure) Register(flags *pflag.FlagSet) {
	flags.StringVar(&s.CACert, "cacert", "",
		"file with the certificate authorities that sign the nodes' certificates (default: the system's) ["+
			clientenv.CACertVar+"]")
	flags.StringVar(&s.ClientCert, "client-cert", "",
		"file with a client certificate, for nodes that ask for one ["+clientenv.ClientCertVar+"]")
	flags.StringVar(&s.ClientKey, "client-key", "",
		"file with the private key of that certificate ["+clientenv.ClientKeyVar+"]")
	flags.StringVar(&s.ServerName, "tls-server-name", "",
		"name in the nodes' certificates, if it differs from the address ["+clientenv.ServerNameVar+"]")
}

// Config returns the TLS settings from flags and environment; nil if there are none.
func (s *Secure) Config() (*tls.Config, error) {
	return clientenv.TLS(clientenv.TLSFlags(*s))
}
