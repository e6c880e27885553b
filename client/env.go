package client

import (
	"github.com/neogan74/konsul/client/clientenv"
)

// NewFromEnv returns a client with the configuration of [ConfigFromEnv]. It sends no request.
func NewFromEnv() (*Client, error) {
	cfg, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// ConfigFromEnv returns a configuration whose addresses, token, author and TLS come from the
// environment variables of the konsul command, by the same rules:
//
//	KONSUL_HTTP_ADDR        addresses, separated by commas; default: 127.0.0.1:8500
//	KONSUL_TOKEN_FILE       file with the secret of a token
//	KONSUL_TOKEN            the secret itself; KONSUL_TOKEN_FILE overrides it
//	KONSUL_LOGIN_RULE       login rule; both variables for a token override it
//	KONSUL_JWT_FILE         file with the JWT for that rule
//	KONSUL_AUTHOR           name to state; default: none, while the command states the user's
//	KONSUL_CACERT           PEM file with the authorities to trust; default: the system's
//	KONSUL_CLIENT_CERT      PEM file with a client certificate
//	KONSUL_CLIENT_KEY       PEM file with its private key
//	KONSUL_TLS_SERVER_NAME  name in the nodes' certificates; default: the host in the address
//
// An empty variable counts as unset. With any of the last four, an address without a scheme means
// https. All the files can be replaced while the program runs. White space and quotes around a
// value are removed; around a path they are an error.
//
// An error names the variable, and never contains a secret.
func ConfigFromEnv() (Config, error) {
	const noFlag = ""
	addresses, err := clientenv.Addresses(noFlag)
	if err != nil {
		return Config{}, err
	}
	token, err := clientenv.Token(clientenv.TokenFlags{})
	if err != nil {
		return Config{}, err
	}
	author, err := clientenv.Author()
	if err != nil {
		return Config{}, err
	}
	secure, err := clientenv.TLS(clientenv.TLSFlags{})
	if err != nil {
		return Config{}, err
	}
	return Config{
		Addresses: addresses, Author: author, TLS: secure, CAFile: clientenv.CAFile(noFlag),
		Token: token.Token, TokenFile: token.TokenFile, LoginRule: token.LoginRule, JWTFile: token.JWTFile,
	}, nil
}
