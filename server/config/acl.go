package config

import "github.com/neogan74/konsul/internal/repository"

// TokensDeclined reports whether the operator has chosen to run without tokens. That takes an
// explicit false, because a missing option may be an oversight.
func (r *Result) TokensDeclined() bool {
	return !r.ACL.Enabled && (r.ACL.Disabled || r.IsSet("acl.enabled"))
}

// TokensUndecided reports whether acl.enabled is missing.
func (r *Result) TokensUndecided() bool { return !r.ACL.Enabled && !r.TokensDeclined() }

func (r *Result) checkACL(report reportFunc) {
	switch {
	case r.ACL.Enabled && r.ACL.Disabled:
		report("acl.enabled", "contradicts ACL.Disabled: set only one of them")
	case r.TokensUndecided() && !Loopback(r.HTTP.Host):
		report("acl.enabled", "must be set, because other machines could read and delete everything through %s "+
			"(http.host): set it to true ("+repository.URL+"docs/tokens.md), "+
			"or to false if you trust everything that reaches "+
			"the port (KONSUL_ACL_ENABLED=false, --acl-enabled=false, or ACL.Disabled in Go)", r.HTTP.Host)
	case !r.ACL.Enabled || r.InMemory(): // an in-memory node has no Raft port
	case !r.PeerSecured():
		report("acl.enabled",
			"needs a secret for the nodes, because anyone who connects as a node gets all data without a token: "+
				"run `konsul keygen --cluster cluster.key`, "+
				"copy the file to every node and set tls.cluster_key_file to it")
	case r.TLS.Peer.Mode == PeerPermissive:
		report("acl.enabled", "needs tls.peer.mode strict, because a permissive node lets others act as nodes "+
			"without the secret: first finish the change to TLS, see "+repository.URL+"docs/tls.md#tls-between-nodes")
	}
	if r.ACL.BootstrapTokenFile != "" && !r.ACL.Enabled {
		report("acl.bootstrap_token_file", "needs acl.enabled")
	}
}
