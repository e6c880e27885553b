package nodetls

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
)

// ErrUntrusted means that one of the two nodes does not know the authority of the other's
// certificate.
var ErrUntrusted = errors.New("the nodes do not accept each other")

// explain adds a remedy to a TLS error if the credentials of the two nodes do not match. It returns
// any other error as it is.
func (c *Credentials) explain(err error) error {
	switch {
	case !untrusted(err):
		return err
	case c.cfg.ClusterKey != "":
		return fmt.Errorf("%w: different cluster secrets: copy the file of tls.cluster_key_file (here %s) from a "+
			"working node to the other one, and restart that one: %w",
			ErrUntrusted, c.cfg.ClusterKey, err)
	}
	return fmt.Errorf("%w: certificates of different authorities: "+
		"tls.peer.ca_file (here %s) needs both, on both nodes: %w",
		ErrUntrusted, c.cfg.CA, err)
}

// untrusted reports whether this end does not know the authority of the other's certificate, or the
// other end has refused the certificate of this one.
func untrusted(err error) bool {
	var alert *net.OpError
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return true
	}
	if !errors.As(err, &alert) || alert.Op != "remote error" {
		return false
	}
	return strings.Contains(alert.Err.Error(), "bad certificate") ||
		strings.Contains(alert.Err.Error(), "unknown certificate authority")
}
