package apicall

import (
	"errors"
	"net"
	"strings"
)

// The reasons why a client and a node cannot communicate. An *Error that matches one of them also
// matches ErrUnreachable. In their texts, "it" is the node.
var (
	ErrSpeaksHTTP        = errors.New("it speaks http, and not https")
	ErrSpeaksHTTPS       = errors.New("it speaks https, and not http")
	ErrClientCertificate = errors.New("it does not accept this client's certificate")
	errNotTrusted        = errors.New("its certificate is not trusted")
)

// tlsProblem describes an error of a TLS handshake: one side does not use TLS, or does not trust
// the other. The node has then not processed the request. It returns nil for any other error.
func tlsProblem(err error) error {
	var network *net.OpError
	switch text := err.Error(); {
	case strings.Contains(text, "HTTP response to HTTPS client"):
		return ErrSpeaksHTTP
	case strings.Contains(text, "x509: "):
		return errNotTrusted
	case errors.As(err, &network) && network.Op == "remote error" && strings.Contains(text, "certificate"):
		// With TLS 1.3 the client gets this error after it has sent its request.
		return ErrClientCertificate
	}
	return nil
}
