package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// ACL has the calls that manage tokens and policies. [Client.ACL] returns it.
type ACL struct{ client *Client }

// ACL returns the operators' calls for tokens and policies.
func (c *Client) ACL() ACL { return ACL{c} }

// The types of policies and of access checks.
type (
	// Level is how much a rule allows. Each level includes those before it.
	Level = wire.Level
	// Rules say what a policy allows. [wire.Rules] describes the fields.
	Rules = wire.Rules
	// Policy is a named set of rules.
	Policy = wire.Policy
	// LastChange has the time and the author of a policy, a token or a login rule. Only reads
	// return it.
	LastChange = wire.LastChange
	// AccessCheck describes a token and a permission for ACL.Check.
	AccessCheck = wire.AccessCheck
	// AccessDecision is the result of ACL.Check.
	AccessDecision = wire.AccessDecision
)

// The levels.
const (
	LevelDeny  Level = "deny"
	LevelList  Level = "list"  // names without values
	LevelRead  Level = "read"  // values
	LevelWrite Level = "write" // changes
)

// Token grants permissions to the requests that carry its secret.
type Token struct {
	ID, Description string
	// Name is the author of the token's changes and the owner of its sessions.
	Name string
	// Secret goes into Config.Token. Only CreateToken, RotateToken, Login and Bootstrap set it: the
	// cluster does not store it.
	Secret   string
	Policies []string
	// ExpiresIn is how long it is valid; 0 = until it is deleted.
	ExpiresIn                time.Duration
	CreateIndex, ModifyIndex uint64
	LastChange
}

// MarshalJSON writes the token as the HTTP API does.
func (t Token) MarshalJSON() ([]byte, error) { return marshalPlain(t.wire()) }

func (t Token) wire() wire.Token {
	w := wire.Token{
		ID: t.ID, Name: t.Name, Secret: t.Secret, Description: t.Description, Policies: t.Policies,
		CreateIndex: t.CreateIndex, ModifyIndex: t.ModifyIndex, LastChange: t.LastChange,
	}
	if t.ExpiresIn != 0 {
		w.ExpiresIn = (*wire.Duration)(&t.ExpiresIn)
	}
	return w
}

// UnmarshalJSON reads what MarshalJSON writes.
func (t *Token) UnmarshalJSON(b []byte) error {
	var w wire.Token
	err := json.Unmarshal(b, &w)
	*t = tokenOf(w)
	return err
}

func tokenOf(w wire.Token) Token {
	t := Token{
		ID: w.ID, Name: w.Name, Secret: w.Secret, Description: w.Description, Policies: w.Policies,
		CreateIndex: w.CreateIndex, ModifyIndex: w.ModifyIndex, LastChange: w.LastChange,
	}
	if w.ExpiresIn != nil {
		t.ExpiresIn = time.Duration(*w.ExpiresIn)
	}
	return t
}

// TokenSpec is a token to create.
type TokenSpec struct {
	// ID is shown in logs; "" = a random one.
	ID, Description string
	// Name says who uses the token; "" = the id. It has no slash, and cannot be changed. A token
	// that replaces another needs the same name.
	Name     string
	Policies []string
	// ExpiresIn is how long the token is valid; 0 = until it is deleted.
	ExpiresIn time.Duration
	// Secret is a secret that programs have already, such as that of a token of Consul. It must be
	// random. Only its hash is sent. "" = the cluster makes one.
	Secret string
}

// Permissions describes the client's own token and its rules.
type Permissions struct {
	Token Token
	// Rules are those of the token's policies, by the name of the policy.
	Rules map[string]Rules
}

// Bootstrap creates the first management token of a cluster. It works once, and only for a
// client that runs on a node's machine, as root or as the node's user.
func (a ACL) Bootstrap(ctx context.Context) (Token, error) {
	return a.client.fetch[Token](ctx, &request{Method: http.MethodPost, Path: "/acl/bootstrap"})
}

// Self returns the permissions of the client's own token.
func (a ACL) Self(ctx context.Context) (Permissions, error) {
	return a.client.fetch[Permissions](ctx, getRequest("/acl/self"))
}

// MarshalJSON writes the fields of the token, and its rules beside them, as the HTTP API does.
func (p Permissions) MarshalJSON() ([]byte, error) {
	return marshalPlain(wire.Self{Token: p.Token.wire(), Rules: p.Rules})
}

// UnmarshalJSON reads what MarshalJSON writes.
func (p *Permissions) UnmarshalJSON(b []byte) error {
	var self wire.Self
	err := json.Unmarshal(b, &self)
	*p = Permissions{Token: tokenOf(self.Token), Rules: self.Rules}
	return err
}

// Check reports whether a token may do something, and which rule decides.
func (a ACL) Check(ctx context.Context, check AccessCheck) (AccessDecision, error) {
	req := &request{Method: http.MethodPost, Path: "/acl/check", Document: check, Read: true}
	return a.client.fetch[AccessDecision](ctx, req)
}

// CreateToken creates a token. The result has the new secret, which cannot be read again. With
// s.ID and s.Secret the call may be repeated: it succeeds without a change if that token exists.
func (a ACL) CreateToken(ctx context.Context, s TokenSpec) (Token, error) {
	body := wire.TokenRequest{ID: s.ID, Name: s.Name, Description: s.Description, Policies: s.Policies}
	if s.ExpiresIn != 0 {
		body.ExpiresIn = s.ExpiresIn.String()
	}
	if s.Secret != "" {
		hash := sha256.Sum256([]byte(s.Secret))
		body.SecretSHA256 = hex.EncodeToString(hash[:])
	}
	req := &request{
		Method:   http.MethodPost,
		Path:     "/acl/tokens",
		Document: body,
		Harmless: s.ID != "" && s.Secret != "",
	}
	return a.client.fetch[Token](ctx, req)
}

// UpdateToken replaces the description and the policies of a token; ErrNotFound. The token keeps
// its secret and its expiry, so its programs are not interrupted.
func (a ACL) UpdateToken(ctx context.Context, id, description string, policies []string) (Token, error) {
	path, err := aclPath("/acl/tokens/", id)
	if err != nil {
		return Token{}, err
	}
	body := wire.TokenUpdate{Description: description, Policies: append([]string{}, policies...)}
	return a.client.fetch[Token](ctx, &request{Method: http.MethodPut, Path: path, Document: body, Harmless: true})
}

// Tokens lists the tokens.
func (a ACL) Tokens(ctx context.Context) ([]Token, error) {
	var result struct {
		Tokens []Token `json:"tokens"`
	}
	err := a.client.call(ctx, getRequest("/acl/tokens"), &result)
	return result.Tokens, err
}

// Token reads a token by its id; ErrNotFound.
func (a ACL) Token(ctx context.Context, id string) (Token, error) {
	path, err := aclPath("/acl/tokens/", id)
	if err != nil {
		return Token{}, err
	}
	return a.client.fetch[Token](ctx, getRequest(path))
}

// RotateToken gives a token a new secret, which the result has. The old one is invalid from then
// on. All present sessions of the token's name end within about a second, and lose their locks.
func (a ACL) RotateToken(ctx context.Context, id string) (Token, error) {
	path, err := aclPath("/acl/tokens/", id)
	if err != nil {
		return Token{}, err
	}
	return a.client.fetch[Token](ctx, &request{Method: http.MethodPost, Path: path + "/rotate"})
}

// DeleteToken deletes a token. Its watches and waiting reads end. If it is the last token with its
// name, the sessions of that name end, too.
func (a ACL) DeleteToken(ctx context.Context, id string) error {
	path, err := aclPath("/acl/tokens/", id)
	if err != nil {
		return err
	}
	return a.client.call(ctx, &request{Method: http.MethodDelete, Path: path}, nil)
}

// SetPolicy creates or replaces a policy. Its tokens have the new rules at once.
func (a ACL) SetPolicy(ctx context.Context, name, description string, rules Rules) (Policy, error) {
	return a.setPolicy(ctx, name, wire.PolicyRequest{Description: description, Rules: &rules})
}

// SetConsulPolicy is SetPolicy for rules in Consul's language, in HCL or JSON. The result has their
// translation, and a warning for each rule that allows less than in Consul.
func (a ACL) SetConsulPolicy(ctx context.Context, name, description, rules string) (Policy, error) {
	return a.setPolicy(ctx, name, wire.PolicyRequest{Description: description, ConsulRules: rules})
}

func (a ACL) setPolicy(ctx context.Context, name string, body wire.PolicyRequest) (Policy, error) {
	path, err := aclPath("/acl/policies/", name)
	if err != nil {
		return Policy{}, err
	}
	req := &request{Method: http.MethodPut, Path: path, Document: body, Harmless: true}
	return a.client.fetch[Policy](ctx, req)
}

// Policies lists the policies.
func (a ACL) Policies(ctx context.Context) ([]Policy, error) {
	list, err := a.client.fetch[wire.PolicyList](ctx, getRequest("/acl/policies"))
	return list.Policies, err
}

// Policy reads a policy; ErrNotFound.
func (a ACL) Policy(ctx context.Context, name string) (Policy, error) {
	path, err := aclPath("/acl/policies/", name)
	if err != nil {
		return Policy{}, err
	}
	return a.client.fetch[Policy](ctx, getRequest(path))
}

// DeletePolicy deletes a policy that no token has.
func (a ACL) DeletePolicy(ctx context.Context, name string) error {
	path, err := aclPath("/acl/policies/", name)
	if err != nil {
		return err
	}
	return a.client.call(ctx, &request{Method: http.MethodDelete, Path: path}, nil)
}

func aclPath(below, name string) (string, error) {
	if name == "" {
		return "", apicall.BadRequest("the id or name is empty")
	}
	return below + escape(name, false), nil
}
