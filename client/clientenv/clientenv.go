// Package clientenv reads the addresses, the token, the author and the TLS settings of a client
// from the environment. The command line and client.ConfigFromEnv both use it, so they follow the
// same rules: a flag overrides its variable, and an empty value counts as none.
//
// Programs import it through package client, so it must not depend on other modules.
//
// This package is not meant for other modules: its API may change in any release.
package clientenv

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/pemfile"
	"github.com/neogan74/konsul/internal/setting"
	"github.com/neogan74/konsul/internal/textfile"
)

// The names of the variables.
const (
	AddrVar       = "KONSUL_HTTP_ADDR"
	TokenVar      = "KONSUL_TOKEN"
	TokenFileVar  = "KONSUL_TOKEN_FILE"
	LoginRuleVar  = "KONSUL_LOGIN_RULE"
	JWTFileVar    = "KONSUL_JWT_FILE"
	AuthorVar     = "KONSUL_AUTHOR"
	CACertVar     = "KONSUL_CACERT"
	ClientCertVar = "KONSUL_CLIENT_CERT"
	ClientKeyVar  = "KONSUL_CLIENT_KEY"
	ServerNameVar = "KONSUL_TLS_SERVER_NAME"
)

// Setting is the path in a flag or a variable, with its name for errors.
type Setting struct {
	name, value string
	isFlag      bool
	err         error // about stray characters
}

// Flag returns the setting of a flag. The name includes the dashes, and the value is clean.
func Flag(name, value string) Setting { return Setting{name: name, value: value, isFlag: true} }

// Var returns the setting of an environment variable.
func Var(name string) Setting {
	path, err := setting.Path.Clean(os.Getenv(name))
	if err != nil {
		return Setting{name: name, value: os.Getenv(name), err: fmt.Errorf("%s %w", name, err)}
	}
	return Setting{name: name, value: path}
}

// Text returns a variable that is not a path, without stray characters.
func Text(name string) string { return setting.Trim(os.Getenv(name)) }

// or returns s if it has a value, and otherwise the variable.
func (s Setting) or(variable string) Setting {
	if s.value != "" {
		return s
	}
	return Var(variable)
}

// readFile returns the content of the file that s names. The error omits the value of a variable,
// because a common mistake is to set it to a secret instead of the path of its file.
func (s Setting) readFile(limit int64) ([]byte, error) {
	if s.err != nil {
		return nil, s.err
	}
	content, err := textfile.Read(s.value, limit)
	if failed, ok := errors.AsType[*fs.PathError](err); ok && !s.isFlag {
		return nil, fmt.Errorf("%s: %s: %w; set it to the path of a readable file", s.name, failed.Op, failed.Err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.name, err)
	}
	return content, nil
}

// Addresses returns the addresses in the value of --http-addr or in its variable, which commas
// separate; nil if there are none.
func Addresses(flag string) ([]string, error) {
	name := AddrVar
	if flag != "" {
		name = "--http-addr"
	}
	addresses, err := setting.Plain.List(cmp.Or(flag, os.Getenv(AddrVar)))
	for _, address := range addresses {
		err = cmp.Or(err, apicall.CheckAddress(address))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return addresses, nil
}

// TokenFlags has the values of the flags that select a token. No flag has the secret itself,
// because every user of the machine can see arguments.
type TokenFlags struct{ TokenFile, LoginRule, JWTFile string }

// Credentials has the fields of client.Config that select a token.
type Credentials struct{ Token, TokenFile, LoginRule, JWTFile string }

// Token returns the credentials that the flags select. Without flags the order is TokenFileVar,
// TokenVar, and the variables of a login.
func Token(flags TokenFlags) (Credentials, error) {
	file := Flag("--token-file", flags.TokenFile).or(TokenFileVar)
	secret := Text(TokenVar)
	loginFlags := flags.LoginRule != "" || flags.JWTFile != ""
	switch {
	case loginFlags && file.isFlag:
		return Credentials{}, errors.New("--token-file excludes --login-rule and --jwt-file")
	case loginFlags, file.value == "" && secret == "":
		rule, jwt, err := Login(flags)
		return Credentials{LoginRule: rule, JWTFile: jwt.value}, err
	case file.value != "":
		content, err := ReadSecret(file)
		if apicall.IsRegularFile(file.value) {
			return Credentials{TokenFile: file.value}, err
		}
		return Credentials{Token: content}, err // a pipe has its content once
	case strings.ContainsAny(secret, "\r\n"):
		return Credentials{}, fmt.Errorf("%s: the token has a line break in it", TokenVar)
	}
	return Credentials{Token: secret}, nil
}

// Login returns the login rule and the JWT file from the flags and their variables, if any.
func Login(flags TokenFlags) (rule string, jwt Setting, err error) {
	rule = cmp.Or(flags.LoginRule, Text(LoginRuleVar))
	jwt = Flag("--jwt-file", flags.JWTFile).or(JWTFileVar)
	if (rule == "") != (jwt.value == "") {
		err = fmt.Errorf("a login needs both %s (--login-rule) and %s (--jwt-file)", LoginRuleVar, JWTFileVar)
	}
	return rule, jwt, cmp.Or(jwt.err, err)
}

// ReadSecret reads the secret of a token from a file with one line.
func ReadSecret(file Setting) (string, error) {
	text, err := file.readFile(textfile.Secret)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(text))
	if secret == "" {
		return "", fmt.Errorf("%s: %s is empty", file.name, file.value)
	}
	if strings.ContainsAny(secret, "\r\n") {
		return "", fmt.Errorf("%s: %s has more than one line", file.name, file.value)
	}
	return secret, nil
}

// Author returns the name in AuthorVar; "" if there is none.
func Author() (string, error) {
	name := Text(AuthorVar)
	if err := wire.CheckAuthor(name); err != nil {
		return "", fmt.Errorf("%s %w", AuthorVar, err)
	}
	return name, nil
}

// TLSFlags has the values of the flags for HTTPS.
type TLSFlags struct{ CACert, ClientCert, ClientKey, ServerName string }

// TLS returns the TLS settings from the flags and their variables; nil if there are none.
func TLS(flags TLSFlags) (*tls.Config, error) {
	return LoadTLS(
		Flag("--cacert", flags.CACert).or(CACertVar),
		Flag("--client-cert", flags.ClientCert).or(ClientCertVar),
		Flag("--client-key", flags.ClientKey).or(ClientKeyVar),
		cmp.Or(flags.ServerName, Text(ServerNameVar)),
	)
}

// CAFile returns the file in the value of --cacert or in its variable, for client.Config.CAFile. It
// returns "" for a pipe, whose content TLS has read.
func CAFile(flag string) string { return regularFile(flag, CACertVar) }

// ClientCertFile is CAFile for --client-cert.
func ClientCertFile(flag string) string { return regularFile(flag, ClientCertVar) }

func regularFile(flag, variable string) string {
	path := cmp.Or(flag, Var(variable).value)
	if !apicall.IsRegularFile(path) {
		return ""
	}
	return path
}

// LoadTLS returns the TLS settings for three PEM files and a server name; nil if all are empty.
func LoadTLS(authority, cert, key Setting, serverName string) (*tls.Config, error) {
	if cmp.Or(authority.value, cert.value, key.value, serverName) == "" {
		return nil, nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: serverName}
	if authority.value != "" {
		text, err := authority.readFile(textfile.PEM)
		if err != nil {
			return nil, err
		}
		cfg.RootCAs, err = pemfile.Pool(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %s: %w", authority.name, authority.value, err)
		}
	}
	if (cert.value == "") != (key.value == "") {
		if cert.isFlag || key.isFlag {
			return nil, errors.New("--client-cert and --client-key must be used together")
		}
		return nil, fmt.Errorf("%s and %s must be used together", cert.name, key.name)
	}
	if cert.value != "" {
		if _, err := loadPair(cert, key); err != nil {
			return nil, err
		}
		// Read it for each connection, because a program may run for longer than the certificate is
		// valid.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return loadPair(cert, key)
		}
	}
	return cfg, nil
}

func loadPair(cert, key Setting) (*tls.Certificate, error) {
	certPEM, err := cert.readFile(textfile.PEM)
	if err != nil {
		return nil, err
	}
	keyPEM, err := key.readFile(textfile.PEM)
	if err != nil {
		return nil, err
	}
	pair, err := pemfile.KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", cert.name, key.name, err)
	}
	return &pair, nil
}
