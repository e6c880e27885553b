package tokens

import (
	"context"
	"encoding/json/v2"
	"fmt"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// Policies returns the built-in policies, and then the others by name. It needs acl: read.
func (t *Tokens) Policies(ctx context.Context, c *request.Caller) ([]wire.Policy, error) {
	state, err := t.newest(ctx, c, acl.Read)
	if err != nil {
		return nil, err
	}
	list := []wire.Policy{describePolicy(state.Policy(acl.Management)), describePolicy(state.Policy(acl.ReadOnly))}
	for p := range state.Policies() {
		list = append(list, describePolicy(p))
	}
	return list, nil
}

// Policy returns one policy. It needs acl: read. Errors: policy_not_found.
func (t *Tokens) Policy(ctx context.Context, c *request.Caller, name string) (wire.Policy, error) {
	if err := apierror.CheckName("policy name", name); err != nil {
		return wire.Policy{}, err
	}
	state, err := t.newest(ctx, c, acl.Read)
	if err != nil {
		return wire.Policy{}, err
	}
	p := state.Policy(name)
	if p == nil {
		return wire.Policy{}, apierror.NoPolicy(name)
	}
	return describePolicy(p), nil
}

// SetPolicy creates or replaces a policy that is not built in. Its tokens get the new rules at
// once. It needs acl: write. Errors: limit_reached, too_large.
func (t *Tokens) SetPolicy(
	ctx context.Context, c *request.Caller, name string, in wire.PolicyRequest,
) (wire.Policy, error) {
	parsed, warnings, err := t.RulesOf(in)
	if err != nil {
		return wire.Policy{}, err
	}
	rules, err := json.Marshal(parsed, json.Deterministic(true)) // the validation of the command checks the levels
	if err != nil {
		return wire.Policy{}, fmt.Errorf("encoding rules: %w", err)
	}
	change := &command.Acl{Step: command.Acl_SET_POLICY, Id: name, Description: in.Description, Rules: string(rules)}
	res, err := t.changeACL(ctx, c, "policy name", change)
	if err != nil {
		return wire.Policy{}, err
	}
	return wire.Policy{
		Name:        name,
		Description: in.Description,
		Rules:       parsed,
		Warnings:    warnings,
		ModifyIndex: res.Index,
	}, nil
}

// RulesOf returns the rules that a request would store, and the warnings of their translation from
// Consul's language.
func (t *Tokens) RulesOf(in wire.PolicyRequest) (rules wire.Rules, warnings []string, err error) {
	switch {
	case in.Rules == nil && in.ConsulRules == "":
		return rules, nil, apierror.BadRequest(`rules are missing, such as {"keys":{"app/":"write"}}`)
	case in.ConsulRules == "":
		return *in.Rules, nil, nil
	case in.Rules != nil:
		return rules, nil, apierror.BadRequest("send either rules or consul_rules, not both")
	case t.consul == nil:
		return rules, nil, apierror.BadRequest("this node does not translate consul_rules: send rules")
	}
	translated, warnings, err := t.consul.Translate(in.ConsulRules)
	if err != nil {
		return rules, nil, apierror.BadRequest("%s", err)
	}
	return describeRules(translated), warnings, nil
}

// Language is another language for the rules of a policy.
type Language interface {
	// Recognize reports whether a text is meant to be in this language.
	Recognize(text string) bool
	// Translate returns rules that allow at most what text allows. The warnings name those that
	// allow less. The text of an error is for the client.
	Translate(text string) (rules acl.Rules, warnings []string, err error)
}

// IsConsulRules reports whether a text belongs in wire.PolicyRequest.ConsulRules.
func (t *Tokens) IsConsulRules(text string) bool { return t.consul != nil && t.consul.Recognize(text) }

// DeletePolicy deletes a policy. It needs acl: write. Errors: policy_not_found, policy_in_use.
func (t *Tokens) DeletePolicy(ctx context.Context, c *request.Caller, name string) error {
	_, err := t.changeACL(ctx, c, "policy name", &command.Acl{Step: command.Acl_DELETE_POLICY, Id: name})
	request.LogChange(c, err, "policy deleted on request", "name", name)
	return err
}

func describePolicy(p *acl.Policy) wire.Policy {
	_, builtIn := acl.BuiltIn(p.Name)
	return wire.Policy{
		Name: p.Name, Description: p.Description, Rules: describeRules(p.Rules), BuiltIn: builtIn,
		ModifyIndex: p.ModifyIndex, LastChange: wire.LastChange(p.LastChange),
	}
}

func describeRules(r acl.Rules) wire.Rules {
	return wire.Rules{
		Keys: describeLevels(r.Keys), Services: describeLevels(r.Services), Events: describeLevels(r.Events),
		Agents: describeLevels(r.Agents), Nodes: describeLevels(r.Nodes), Hosts: describeLevels(r.Hosts),
		Sessions: describeLevel(r.Sessions), Checks: describeLevel(r.Checks), Cluster: describeLevel(r.Cluster),
		Data: describeLevel(r.Data), ACL: describeLevel(r.ACL), NodeSessions: describeLevels(r.NodeSessions),
	}
}

func describeLevels(byName map[string]acl.Level) map[string]wire.Level {
	if len(byName) == 0 {
		return nil
	}
	out := make(map[string]wire.Level, len(byName))
	for name, level := range byName {
		out[name] = describeLevel(&level)
	}
	return out
}

func describeLevel(l *acl.Level) wire.Level {
	if l == nil {
		return ""
	}
	return wire.Level(l.String())
}
