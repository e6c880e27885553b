package client

import (
	"github.com/neogan74/konsul/internal/clientenv"
)

// NewFromEnv returns a client with the configuration of [ConfigFromEnv]. It sends no request.
func NewFromEnv() (*Client, error) {
	cfg, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// ConfigFromEnv returns a configuration whose Addresses, Token and TLS come from the environment
// variables of the konsul command, by the same rules:
//
//	KONSUL_HTTP_ADDR        addresses, separated by commas; default: 127.0.0.1:8500
//	KONSUL_TOKEN_FILE       file with the secret of a token
//	KONSUL_TOKEN            the secret itself; KONSUL_TOKEN_FILE overrides it
//	KONSUL_CACERT           PEM file with the authorities to trust; default: the system's
//	KONSUL_CLIENT_CERT      PEM file with a client certificate
//	KONSUL_CLIENT_KEY       PEM file with its private key
//	KONSUL_TLS_SERVER_NAME  name in the nodes' certificates; default: the host in the address
//
// An empty variable counts as unset. With any of the last four, an address without a scheme means
// https. The token and the authorities are read once. The client certificate is read for each new
// connection, so it can be renewed while the program runs.
//
// An error names the variable, and never contains a secret.
func ConfigFromEnv() (Config, error) {
	const noFlag = ""
	addresses, err := clientenv.Addresses(noFlag)
	if err != nil {
		return Config{}, err
	}
	token, err := clientenv.Token(noFlag)
	if err != nil {
		return Config{}, err
	}
	secure, err := clientenv.TLS(clientenv.TLSFlags{})
	if err != nil {
		return Config{}, err
	}
	return Config{Addresses: addresses, Token: token, TLS: secure}, nil
}
