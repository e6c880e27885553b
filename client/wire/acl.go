package wire

import (
	"errors"
	"time"
)

// Level is how much a rule allows: deny, list, read or write. Each level includes those before it.
type Level string

// UnmarshalText refuses an empty level, which Rules would take for a missing rule.
func (l *Level) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		return errors.New("the level is empty: use deny, list, read or write")
	}
	*l = Level(text)
	return nil
}

// Rules say what a policy allows. Everything without a rule is denied. A name that ends in "/", or
// is empty, is a prefix, and so is one after "prefix:". Any other name is exact, and so is one
// after "key:". The most specific rule decides. There are no wildcards.
type Rules struct {
	Keys     map[string]Level `json:"keys,omitempty"`
	Services map[string]Level `json:"services,omitempty"`
	Events   map[string]Level `json:"events,omitempty"`
	Agents   map[string]Level `json:"agents,omitempty"` // read: /v1/agent/self; write: reload, leave
	Nodes    map[string]Level `json:"nodes,omitempty"`  // limits discovery to these nodes
	Hosts    map[string]Level `json:"hosts,omitempty"`  // write: running the host agent
	Sessions Level            `json:"sessions,omitempty"`
	Checks   Level            `json:"checks,omitempty"`  // nodes, and checks of any address
	Cluster  Level            `json:"cluster,omitempty"` // members and maintenance
	Data     Level            `json:"data,omitempty"`    // backup, restore, snapshot, import
	ACL      Level            `json:"acl,omitempty"`     // tokens, policies and login rules
	// NodeSessions is Sessions for the sessions of single nodes.
	NodeSessions map[string]Level `json:"node_sessions,omitempty"`
}

// LastChange says when a policy, a token or a login rule was last written, and by whom. It is zero
// for a built-in policy, and in the response to a write.
type LastChange struct {
	// Time is by the leader's clock.
	Time time.Time `json:"time,omitzero"`
	// Author is the name of the writer's token. A token from a login or a bootstrap is its own
	// first author.
	Author string `json:"author,omitzero"`
}

// Policy is a named set of rules.
type Policy struct {
	Name        string `json:"name"`
	Description string `json:"description,omitzero"`
	Rules       Rules  `json:"rules"`
	// BuiltIn is set for a policy that always exists and cannot be changed.
	BuiltIn     bool   `json:"built_in,omitzero"`
	ModifyIndex uint64 `json:"modify_index"`
	LastChange
	// Warnings name the ConsulRules that allow less than in Consul. They are not stored.
	Warnings []string `json:"warnings,omitempty"`
}

// PolicyRequest is the body of PUT /acl/policies/{name}.
type PolicyRequest struct {
	Description string `json:"description,omitzero"`
	// Either Rules or ConsulRules must be set.
	Rules *Rules `json:"rules,omitzero"`
	// ConsulRules is the text of a policy of Consul, in HCL or JSON. Its translation is stored.
	ConsulRules string `json:"consul_rules,omitzero"`
}

// PolicyList is the response to GET /acl/policies.
type PolicyList struct {
	Policies []Policy `json:"policies"`
}

// Token is a token in a response.
type Token struct {
	ID string `json:"id"`
	// Name is the author of the token's changes and the owner of its sessions. Several tokens may
	// have the same name.
	Name string `json:"name"`
	// Secret is only in the response to the request that creates it. The cluster stores its hash.
	Secret      string   `json:"secret,omitzero"`
	Description string   `json:"description,omitzero"`
	Policies    []string `json:"policies"`
	// ExpiresIn is the remaining lifetime; nil = unlimited, 0 = expired.
	ExpiresIn   *Duration `json:"expires_in,omitzero"`
	CreateIndex uint64    `json:"create_index,omitzero"`
	ModifyIndex uint64    `json:"modify_index,omitzero"`
	LastChange
}

// TokenRequest is the body of POST /acl/tokens.
type TokenRequest struct {
	// ID is shown in logs; "" = a random one.
	ID string `json:"id,omitzero"`
	// Name says who uses the token, such as "shop" or "alice@example.com"; "" = the id. It has no
	// slash, and cannot be changed. A token that replaces another needs the same name.
	Name        string   `json:"name,omitzero"`
	Description string   `json:"description,omitzero"`
	Policies    []string `json:"policies,omitzero"`
	// ExpiresIn is the lifetime, such as "24h"; "" = unlimited.
	ExpiresIn string `json:"expires_in,omitzero"`
	// SecretSHA256 is the hash of an existing secret, in hexadecimal; "" = the node makes a secret.
	SecretSHA256 string `json:"secret_sha256,omitzero"`
}

// TokenUpdate is the body of PUT /acl/tokens/{id}.
type TokenUpdate struct {
	Description string `json:"description,omitzero"`
	// Policies must not be nil.
	Policies []string `json:"policies"`
}

// TokenList is the response to GET /acl/tokens.
type TokenList struct {
	Tokens []Token `json:"tokens"`
}

// Self is the response to GET /acl/self.
type Self struct {
	Token
	// Rules has the rules of the token's policies, by the name of the policy.
	Rules map[string]Rules `json:"rules,omitempty"`
}

// ACLDeleted is the response to the deletion of a token, a policy or a login rule.
type ACLDeleted struct {
	Message string `json:"message"`
	ID      string `json:"id"`
}

// AccessCheck is the body of POST /acl/check, which reports whether a token has a permission.
type AccessCheck struct {
	// Token is the id of a token; "" = the request's own.
	Token string `json:"token,omitzero"`
	// Resource is the JSON name of a field of Rules. Name is for those that are maps.
	Resource string `json:"resource"`
	Name     string `json:"name,omitzero"`
	Level    Level  `json:"level"`
}

// AccessDecision is the response to an AccessCheck.
type AccessDecision struct {
	Allowed bool `json:"allowed"`
	// Because names the rule that decides.
	Because string `json:"because"`
}

// Access is the response to GET /acl/rules.
type Access struct {
	// Enabled is set if the node requires tokens.
	Enabled bool `json:"enabled"`
	// Token is the id of the request's token; "" = it has none, or the cluster needs none.
	Token string `json:"token,omitzero"`
	// Name is the name of that token.
	Name string `json:"name,omitzero"`
	// ExpiresIn is the remaining lifetime of that token; nil = unlimited.
	ExpiresIn *Duration `json:"expires_in,omitzero"`
	// Rules are those of all policies that apply to the request.
	Rules []Rules `json:"rules"`
}
