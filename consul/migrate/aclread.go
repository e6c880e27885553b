package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// consulACL has the ACLs of Consul, and the settings that their decisions depend on.
type consulACL struct {
	agent    agentSelf
	tokens   []consulToken
	roles    []consulRole
	policies []consulPolicy
}

type agentSelf struct {
	Config struct {
		Datacenter, Version, VersionMetadata string
		Server                               *bool
	}
	DebugConfig struct {
		VersionMetadata        string
		ACLEnableKeyListPolicy bool
		// The default policy has moved into ACLResolverSettings in Consul 1.11.
		ACLDefaultPolicy    string
		ACLResolverSettings struct{ ACLDefaultPolicy string }
	}
}

// isCommunity reports whether the servers are known to run Consul's Community Edition. The version
// of Consul Enterprise has metadata, such as the "ent" of "1.21.4+ent". A client agent can have
// another edition than its servers.
func (a agentSelf) isCommunity() bool {
	hasMetadata := strings.Contains(a.Config.Version, "+") ||
		a.DebugConfig.VersionMetadata != "" ||
		a.Config.VersionMetadata != ""
	return !a.isClient() && a.Config.Version != "" && !hasMetadata
}

func (a agentSelf) isClient() bool { return a.Config.Server != nil && !*a.Config.Server }

// grants are the sources of permissions that both tokens and roles have.
type grants struct {
	Policies          []struct{ ID string }
	ServiceIdentities []struct {
		ServiceName string
		Datacenters []string
	}
	NodeIdentities    []struct{ NodeName, Datacenter string }
	TemplatedPolicies []templatedPolicy
}

type templatedPolicy struct {
	TemplateName      string
	TemplateVariables struct{ Name string }
	Datacenters       []string
}

type consulToken struct {
	AccessorID, SecretID, Description string
	grants
	Roles          []struct{ ID string }
	ExpirationTime time.Time
	CreateIndex    uint64
	// Legacy is set for a token from before Consul 1.4, which has rules in another language.
	Legacy bool
}

type consulRole struct {
	ID string
	grants
}

type consulPolicy struct {
	ID, Name, Description, Rules string
	Datacenters                  []string
}

// hiddenSecret replaces the secrets in a response to a token without acl = "write".
const hiddenSecret = "<hidden>"

var errHiddenSecrets = errors.New(`the secrets of Consul's tokens are hidden: ` +
	`use a token with acl = "write", such as a management token`)

// readACL reads the tokens first and the policies last. So a link to a role or a policy that is
// missing from the result means that it was deleted, and not that it is new and has a "deny".
func (s *Source) readACL(ctx context.Context) (*consulACL, error) {
	all := new(consulACL)
	for _, part := range []struct {
		path string
		into any
	}{
		{"/v1/acl/tokens", &all.tokens},
		{"/v1/acl/roles", &all.roles},
		{"/v1/acl/policies", &all.policies},
		{"/v1/agent/self", &all.agent},
	} {
		if err := s.probe().getJSON(ctx, part.path, part.into); err != nil {
			return nil, fmt.Errorf("reading %s: %w", part.path, err)
		}
	}
	if len(all.tokens) == 0 { // it must have the token of this request
		return nil, errHiddenSecrets
	}
	for i := range all.tokens {
		if err := s.readSecret(ctx, &all.tokens[i]); err != nil {
			return nil, err
		}
	}
	for i := range all.policies {
		policy := &all.policies[i] // the list has no rules
		if err := s.getJSON(ctx, "/v1/acl/policy/"+policy.ID, policy); err != nil {
			return nil, fmt.Errorf("reading policy %q: %w; import again if it was just deleted", policy.Name, err)
		}
	}
	return all, nil
}

// readSecret makes sure that t has its secret, which older versions of Consul omit from the list.
func (s *Source) readSecret(ctx context.Context, t *consulToken) error {
	if t.SecretID == "" {
		var full struct{ SecretID string }
		if err := s.getJSON(ctx, "/v1/acl/token/"+t.AccessorID, &full); err != nil {
			return fmt.Errorf("reading token %s: %w; import again if it was just deleted", t.AccessorID, err)
		}
		t.SecretID = full.SecretID
	}
	if t.SecretID == "" || t.SecretID == hiddenSecret {
		return errHiddenSecrets
	}
	return nil
}

// render asks Consul for the rules of a templated policy, which differ between its versions.
func (s *Source) render(ctx context.Context, t templatedPolicy) (rules string, err error) {
	var policy consulPolicy
	variables, _ := json.Marshal(t.TemplateVariables) // it has only a string
	err = s.do(ctx, http.MethodPost, "/v1/acl/templated-policy/preview/"+t.TemplateName, "", variables,
		func(in io.Reader) error { return newDecoder(in).Decode(&policy) })
	if err != nil {
		return "", fmt.Errorf("reading the templated policy %q: %w", t.TemplateName, err)
	}
	return policy.Rules, nil
}
