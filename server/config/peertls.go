package config

import (
	"net"
	"strings"
)

// PeerSecured reports whether nodes authenticate each other.
func (c *Config) PeerSecured() bool { return c.TLS.ClusterKeyFile != "" || c.TLS.Peer.CertFile != "" }

// PeerOpen reports whether other machines can connect to this node as a peer without
// authentication.
func (c *Config) PeerOpen() bool {
	host, _, err := net.SplitHostPort(c.Raft.BindAddr)
	reachable := err == nil && !Loopback(host) && !c.InMemory() // an in-memory node has no Raft port
	acceptsPlainText := !c.PeerSecured() || c.TLS.Peer.Mode == PeerPermissive
	return reachable && acceptsPlainText
}

func (r *Result) checkPeerTLS(report reportFunc) {
	files := []struct{ key, value string }{
		{"tls.peer.cert_file", r.TLS.Peer.CertFile},
		{"tls.peer.key_file", r.TLS.Peer.KeyFile},
		{"tls.peer.ca_file", r.TLS.Peer.CAFile},
	}
	given := 0
	for _, f := range files {
		if f.value != "" {
			given++
		}
	}
	for _, f := range files {
		if given > 0 && f.value == "" {
			report(f.key, "must be set: the certificate, its key and the CA file are all required")
		}
	}
	if given > 0 && r.TLS.ClusterKeyFile != "" {
		report("tls.cluster_key_file",
			"cannot be used together with tls.peer.cert_file: choose the secret or certificates of your own")
	}
	oneOf(report, "tls.peer.mode", r.TLS.Peer.Mode, PeerStrict, PeerPermissive)
	if r.TLS.Peer.Mode == PeerPermissive && !r.PeerSecured() {
		report("tls.peer.mode",
			"permissive needs tls.cluster_key_file, or tls.peer.cert_file: it is for the change from plain text to TLS")
	}
	if r.PeerOpen() && !r.PeerSecured() && !r.TLS.Insecure {
		report("raft.bind_addr", "other machines could change everything through %s, because nodes have no secret: "+
			"run `konsul keygen --cluster cluster.key`, copy the file to every node and set "+
			"tls.cluster_key_file to it. If the other nodes run without TLS, "+
			"also set tls.peer.mode to permissive until every node has the file", r.Raft.BindAddr)
	}
}

// Loopback reports whether only this machine can connect to a listener on host.
func Loopback(host string) bool {
	return host == "localhost" || net.ParseIP(strings.Trim(host, "[]")).IsLoopback()
}
