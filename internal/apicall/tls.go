package apicall

import (
	"errors"
	"net"
	"strings"
)

const speaksHTTP = "it speaks http, and not https"

// tlsProblem describes an error of a TLS handshake: one side does not use TLS, or does not trust
// the other. The node has then not processed the request. It returns "" for any other error.
func tlsProblem(err error) string {
	var network *net.OpError
	switch text := err.Error(); {
	case strings.Contains(text, "HTTP response to HTTPS client"):
		return speaksHTTP
	case strings.Contains(text, "x509: "):
		return "its certificate is not trusted"
	case errors.As(err, &network) && network.Op == "remote error" && strings.Contains(text, "certificate"):
		// With TLS 1.3 the client gets this error after it has sent its request.
		return "it does not accept this client's certificate"
	}
	return ""
}
