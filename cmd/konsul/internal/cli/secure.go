package cli

import (
	"crypto/tls"

	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client/clientenv"
)

// Secure has the flags of a command for https.
type Secure clientenv.TLSFlags

// secureFlags are the flags of Secure, with their environment variables.
var secureFlags = []struct {
	name, env, doc string
	field          func(*Secure) *string
}{
	{
		"cacert", clientenv.CACertVar,
		"file with the certificate authorities that sign the nodes' certificates (default: the system's)",
		func(s *Secure) *string { return &s.CACert },
	},
	{
		"client-cert", clientenv.ClientCertVar, "file with a client certificate, for nodes that ask for one",
		func(s *Secure) *string { return &s.ClientCert },
	},
	{
		"client-key", clientenv.ClientKeyVar, "file with the private key of that certificate",
		func(s *Secure) *string { return &s.ClientKey },
	},
	{
		"tls-server-name", clientenv.ServerNameVar, "name in the nodes' certificates, if it differs from the address",
		func(s *Secure) *string { return &s.ServerName },
	},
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
