// Package tokens has the operations on tokens and policies. internal/security/acl decides what they
// allow, and docs/tokens.md is the contract.
//
// This package is not meant for other modules: its API may change in any release.
package tokens

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/login"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Tokens has the operations on tokens and policies. They need a token even while tokens are off.
// Reads are linearizable, and a change is durable on a majority when its operation returns.
//
// An operation that creates a secret returns it once, and refuses an idempotency key.
type Tokens struct {
	backend *request.Backend
	node    Node
	consul  Language

	verifier login.Verifier
	// verifying and proposing bound the logins in these two steps. Sign-outs also use proposing.
	verifying, proposing *fair.Pool
}

// Node has the methods of a node that Tokens uses.
type Node interface {
	// Format returns the format of the log.
	Format() uint32
	ClusterTime() int64
}

// New returns the operations on the tokens of a node's cluster. consul may be nil.
func New(b *request.Backend, node Node, consul Language) *Tokens {
	return &Tokens{
		backend: b, node: node, consul: consul, verifier: login.Verifier{Log: b.Config().Logger},
		verifying: fair.NewPool(1), proposing: fair.NewPool(maxLogins),
	}
}

// mayBootstrap admits only a caller that could also read the node's files.
func mayBootstrap(ctx context.Context, c *request.Caller) error {
	refuse := func(to string) error {
		return apierror.New("forbidden", "the first token is only given to %s; "+
			"acl.bootstrap_token_file sets it without a request", to)
	}
	if !c.Origin().FromThisMachine() {
		return refuse("a client on the node's machine, over a loopback address and without a proxy or http.local_proxy")
	}
	switch uid, err := admission.PeerUser(ctx); {
	case err != nil:
		return refuse(fmt.Sprintf("root or the node's user, and the client's user is unknown (%v)", err))
	case uid != 0 && uid != os.Geteuid():
		return refuse(fmt.Sprintf("root or the node's user %d, not to user %d", os.Geteuid(), uid))
	}
	return nil
}

// Bootstrap creates the first management token. It needs no token, so the caller must be root or
// the node's user on the node's machine. The error is acl_bootstrapped if the cluster has had a
// first token.
func (t *Tokens) Bootstrap(ctx context.Context, c *request.Caller) (wire.Token, error) {
	if err := mayBootstrap(ctx, c); err != nil {
		return wire.Token{}, err
	}
	token, err := t.create(ctx, c, &command.Acl{
		Step:        command.Acl_BOOTSTRAP,
		Id:          newTokenID(),
		Description: "first token",
	})
	token.Policies = []string{acl.Management} // the step implies the policy
	return token, err
}

// Create creates a token. It needs acl: write. Errors: exists, policy_not_found, limit_reached.
func (t *Tokens) Create(ctx context.Context, c *request.Caller, in wire.TokenRequest) (wire.Token, error) {
	if err := request.RequireToken(ctx, t.backend, c, permission.On(acl.ACL, acl.Write)); err != nil {
		return wire.Token{}, err
	}
	id := cmp.Or(in.ID, newTokenID())
	ttl, err := parseLifetime(in.ExpiresIn)
	hash, hashErr := parseHash(in.SecretSHA256)
	if err := cmp.Or(apierror.CheckName("id", id), err, hashErr); err != nil {
		return wire.Token{}, err
	}
	return t.create(ctx, c, &command.Acl{
		Step:        command.Acl_CREATE_TOKEN,
		Id:          id,
		Name:        in.Name,
		Description: in.Description,
		Policies:    in.Policies,
		Ttl:         int64(ttl),
		Sha256:      hash,
		GivenSecret: hash != nil,
	})
}

// parseHash returns nil for "".
func parseHash(text string) ([]byte, error) {
	if text == "" {
		return nil, nil
	}
	hash, err := hex.DecodeString(text)
	if err != nil || len(hash) != sha256.Size {
		return nil, apierror.BadRequest("secret_sha256 must be the SHA-256 of the secret, in 64 hexadecimal digits")
	}
	return hash, nil
}

func newTokenID() string {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// parseLifetime returns 0 for "".
func parseLifetime(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := wire.ParseDuration(text)
	if err != nil {
		return 0, apierror.BadRequest("expires_in %v", err)
	}
	if d < command.MinTTL || d > command.MaxTTL {
		return 0, apierror.BadRequest(`expires_in must be a duration from %v to %v, such as "24h"`,
			command.MinTTL, command.MaxTTL)
	}
	return d, nil
}

func (t *Tokens) create(ctx context.Context, c *request.Caller, change *command.Acl) (wire.Token, error) {
	secret, index, err := t.applyWithSecret(ctx, c, change)
	if err != nil {
		return wire.Token{}, err
	}
	token := wire.Token{
		ID:          change.Id,
		Name:        change.TokenName(),
		Secret:      secret,
		Description: change.Description,
		Policies:    change.Policies,
		CreateIndex: index,
		ModifyIndex: index,
	}
	if change.Ttl != 0 {
		token.ExpiresIn = new(wire.Duration(change.Ttl))
	}
	return token, nil
}

// applyWithSecret applies a change. If that has no hash yet, it makes a secret and returns it.
func (t *Tokens) applyWithSecret(
	ctx context.Context, c *request.Caller, change *command.Acl,
) (secret string, index uint64, err error) {
	if c.IdempotencyKey != "" {
		return "", 0, apierror.BadRequest("remove the Idempotency-Key header, because a secret is shown only once; " +
			"if the response is lost, delete the token and create another one")
	}
	if change.Sha256 == nil {
		var hash [sha256.Size]byte
		secret, hash = acl.NewSecret()
		change.Sha256 = hash[:]
		if t.node.Format() >= logformat.V7 { // so that even its first sign-in needs no leader
			change.SignInKey = acl.SignInKey(secret)
		}
	}
	res, err := request.Apply(ctx, t.backend, c, change)
	if err != nil {
		return "", 0, err
	}
	return secret, res.Index, nil
}

// Update replaces the description and the policies of a token. Its secret and its expiry stay. It
// needs acl: write. Errors: token_not_found, policy_not_found.
func (t *Tokens) Update(ctx context.Context, c *request.Caller, id string, in wire.TokenUpdate) (wire.Token, error) {
	token, err := t.find(ctx, c, acl.Write, id)
	if err != nil {
		return wire.Token{}, err
	}
	if in.Policies == nil {
		return wire.Token{}, apierror.BadRequest("policies are missing; send [] to leave the token without any")
	}
	change := &command.Acl{Step: command.Acl_UPDATE_TOKEN, Id: id, Description: in.Description, Policies: in.Policies}
	res, err := request.Apply(ctx, t.backend, c, change)
	if err != nil {
		return wire.Token{}, err
	}
	token.Description = in.Description
	token.Policies = in.Policies
	token.ModifyIndex = res.Index
	token.LastChange = wire.LastChange{} // it describes the previous change
	return token, nil
}

// Rotate replaces the secret of a token. The leader then ends the present sessions of its name. It
// needs acl: write. Errors: token_not_found.
func (t *Tokens) Rotate(ctx context.Context, c *request.Caller, id string) (wire.Token, error) {
	token, err := t.find(ctx, c, acl.Write, id)
	if err != nil {
		return wire.Token{}, err
	}
	token.LastChange = wire.LastChange{} // it describes the previous change
	rotation := &command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: id}
	token.Secret, token.ModifyIndex, err = t.applyWithSecret(ctx, c, rotation)
	return token, err
}

// Get returns a token without its secret. It needs acl: read. Errors: token_not_found.
func (t *Tokens) Get(ctx context.Context, c *request.Caller, id string) (wire.Token, error) {
	return t.find(ctx, c, acl.Read, id)
}

func (t *Tokens) find(ctx context.Context, c *request.Caller, level acl.Level, id string) (wire.Token, error) {
	if err := apierror.CheckName("token id", id); err != nil {
		return wire.Token{}, err
	}
	state, err := t.newest(ctx, c, level)
	if err != nil {
		return wire.Token{}, err
	}
	if state.Token(id) == nil {
		return wire.Token{}, apierror.NoToken(id)
	}
	return t.describe(state.Token(id)), nil
}

// List returns all tokens, sorted by id and without secrets. It needs acl: read.
func (t *Tokens) List(ctx context.Context, c *request.Caller) ([]wire.Token, error) {
	state, err := t.newest(ctx, c, acl.Read)
	if err != nil {
		return nil, err
	}
	var list []wire.Token
	for token := range state.Tokens() {
		list = append(list, t.describe(token))
	}
	return list, nil
}

// Delete deletes a token, and ends its watches and blocking reads. If it is the last token with its
// name, the leader then ends the name's sessions. It needs acl: write. Errors: token_not_found.
func (t *Tokens) Delete(ctx context.Context, c *request.Caller, id string) error {
	_, err := t.changeACL(ctx, c, "token id", &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
	request.LogChange(c, err, "token deleted on request", "id", id)
	return err
}

// DeleteSelf is Delete for the caller's token, whose id it returns. It needs a token from a login,
// whose other users can log in again. Only an operator could replace any other token. Errors:
// forbidden.
func (t *Tokens) DeleteSelf(ctx context.Context, c *request.Caller) (id string, err error) {
	if err := request.RequireToken(ctx, t.backend, c, permission.AnyToken); err != nil {
		return "", err
	}
	id = c.Token().ID
	if acl.LoginRuleOf(c.Name()) == "" {
		return "", apierror.New("forbidden", "token %s is not from a login, so it cannot revoke itself: "+
			"run `konsul acl token delete %s` with a token that has acl: write", id, wire.ShellOperand(id))
	}
	_, err = request.Apply(ctx, t.backend, c, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
	return id, err
}

// changeACL authorizes and applies a change without a secret. field names its id in errors.
func (t *Tokens) changeACL(
	ctx context.Context, c *request.Caller, field string, change *command.Acl,
) (*command.Result, error) {
	if err := request.RequireToken(ctx, t.backend, c, permission.On(acl.ACL, acl.Write)); err != nil {
		return nil, err
	}
	if err := apierror.CheckName(field, change.Id); err != nil {
		return nil, err
	}
	return request.Apply(ctx, t.backend, c, change)
}

// newest requires a level on acl, and returns the tokens and policies with every acknowledged
// change.
func (t *Tokens) newest(ctx context.Context, c *request.Caller, level acl.Level) (*acl.State, error) {
	if err := request.RequireToken(ctx, t.backend, c, permission.On(acl.ACL, level)); err != nil {
		return nil, err
	}
	v, _, err := t.backend.Read(ctx, c, request.ReadOptions{})
	if err != nil {
		return nil, err
	}
	v.Close()
	return request.Tokens(t.backend, c)
}

func (t *Tokens) describe(token *acl.Token) wire.Token {
	out := wire.Token{
		ID: token.ID, Name: token.Name, Description: token.Description, Policies: token.Policies,
		CreateIndex: token.CreateIndex, ModifyIndex: token.ModifyIndex,
		LastChange: wire.LastChange(token.LastChange),
	}
	if token.Expires != 0 {
		left := token.Left(t.node.ClusterTime())
		out.ExpiresIn = new(wire.Duration(left.Truncate(time.Millisecond)))
	}
	return out
}
