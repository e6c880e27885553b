package wire

// LoginRequest is the body of POST /acl/login. The response is a Token with its secret.
type LoginRequest struct {
	// Rule is the name of a login rule.
	Rule string `json:"rule"`
	JWT  string `json:"jwt"`
}

// LoginRule says which JWTs a cluster exchanges for tokens, and what these tokens allow. It is the
// body of PUT /acl/login-rules/{name}.
type LoginRule struct {
	// Issuer must equal the claim "iss". Without Keys it must be an HTTPS URL, below which the
	// nodes find the issuer's keys by OpenID Connect discovery.
	Issuer string `json:"issuer"`
	// Keys has the issuer's public keys, as a JSON Web Key Set or in PEM; "" = use discovery.
	Keys string `json:"keys,omitzero"`
	// CA has the certificate authorities for discovery, in PEM; "" = those of the node's system.
	CA string `json:"ca,omitzero"`
	// Audience must be in the claim "aud".
	Audience string `json:"audience"`
	// Claims has the exact values of further claims, and must not be empty. A name that begins with
	// a slash is a JSON pointer to a nested claim, such as "/kubernetes.io/namespace". A claim that
	// is a list matches if it contains the value. For a shared issuer such as GitHub, one claim
	// must name an owner or a repository.
	Claims map[string]string `json:"claims"`
	// NameClaim is the claim that names the caller; "" = "sub". The name of a token is the name of
	// the rule, a slash, and the value of this claim.
	NameClaim string `json:"name_claim,omitzero"`
	// DeniedNames has up to 100 names that get no token, each as RULE/VALUE. Adding a name revokes
	// its tokens and ends its sessions, and does not affect the rule's other names.
	DeniedNames []string `json:"denied_names,omitempty"`
	// Policies are those of each token.
	Policies []string `json:"policies"`
	// Lifetime is how long each token is valid; 0 = one hour.
	Lifetime Duration `json:"lifetime,omitzero"`
}

// NamedLoginRule is a login rule in a response. It has the defaults filled in.
type NamedLoginRule struct {
	Name string `json:"name"`
	LoginRule
	// ModifyIndex is the index of the last change. Setting the same rule again is no change.
	ModifyIndex uint64 `json:"modify_index"`
	LastChange
}

// LoginRuleList is the response to GET /acl/login-rules.
type LoginRuleList struct {
	Rules []NamedLoginRule `json:"rules"`
}
