package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/internal/security/acl"
)

// globalManagement is the id of Consul's policy that allows everything.
const globalManagement = "00000000-0000-0000-0000-000000000001"

// globalReadOnly is the name of Consul's policy that allows all reads.
const globalReadOnly = "builtin/global-read-only"

// aclPlan has the ACLs of Consul in Konsul's terms. Konsul has no roles, so a token gets the
// policies of its roles. Identities become built-in policies.
type aclPlan struct {
	// policies are by name. The value is nil for one that cannot be translated.
	policies map[string]*plannedPolicy
	tokens   []plannedToken
	// warnings name the rules that may need action.
	warnings []Key
}

type plannedPolicy struct {
	description string
	rules       acl.Rules
}

type plannedToken struct {
	consulToken
	policyNames []string // sorted
}

// aclPlanner makes an aclPlan, and reports what it cannot express.
type aclPlanner struct {
	aclPlan
	from   *Source
	report *Report
	agent  agentSelf
	// byID has the names of the policies that each role and each policy of Consul stands for.
	byID map[string][]string
}

func planACL(ctx context.Context, from *Source, report *Report) (*aclPlan, error) {
	all, err := from.readACL(ctx)
	if err != nil {
		return nil, err
	}
	p := &aclPlanner{from: from, report: report, agent: all.agent, byID: map[string][]string{}}
	p.policies = map[string]*plannedPolicy{}
	p.reportSettings()
	for _, policy := range all.policies {
		p.addPolicy(policy)
	}
	for _, role := range all.roles {
		p.byID[role.ID], err = p.policiesOf(ctx, role.grants)
		if err != nil {
			return nil, err
		}
	}
	for _, token := range all.tokens {
		if err := p.addToken(ctx, token); err != nil {
			return nil, err
		}
	}
	return &p.aclPlan, nil
}

func (p *aclPlanner) reportSettings() {
	settings := p.agent.DebugConfig
	if cmp.Or(settings.ACLResolverSettings.ACLDefaultPolicy, settings.ACLDefaultPolicy) == "allow" {
		p.report.Differences.add(`default_policy = "allow"`,
			"Konsul denies whatever no rule allows, also without a token")
	}
	if settings.ACLEnableKeyListPolicy {
		p.report.Differences.add("enable_key_list_policy", "in Konsul a token can list all keys that it may read")
	}
}

// appliesHere reports whether a grant for some datacenters counts in the one that is copied.
func (p *aclPlanner) appliesHere(datacenters ...string) bool {
	return len(datacenters) == 0 || slices.Contains(datacenters, p.agent.Config.Datacenter)
}

func (p *aclPlanner) addPolicy(policy consulPolicy) {
	switch {
	case policy.ID == globalManagement:
		p.byID[policy.ID] = []string{acl.Management}
	case !p.appliesHere(policy.Datacenters...):
		p.report.leave("policies for other datacenters", policy.Name)
	default:
		name := policyName(policy.Name)
		p.byID[policy.ID] = []string{name}
		p.translate(name, policy.Description, policy.Rules)
	}
}

// policyName returns the name that a policy of Consul gets. It avoids the names that mean something
// in Konsul: a policy "anonymous" would apply to every request without a token. Consul's names have
// no dots, so no two get the same name.
func policyName(name string) string {
	_, isBuiltIn := acl.BuiltIn(name)
	if isBuiltIn || name == acl.Anonymous || name == acl.DNS || strings.Contains(name, "/") {
		return "consul." + strings.ReplaceAll(name, "/", ".")
	}
	return name
}

func (p *aclPlanner) translate(name, description, rules string) {
	// No operator can change this policy. Its blocks only allow reading, so they limit no rule.
	isReadOnly := name == policyName(globalReadOnly)
	translate := aclrules.Translate
	if p.agent.isCommunity() || isReadOnly {
		translate = aclrules.TranslateCommunity
	}
	label := policyLabel + name
	translated, err := translate("rules", rules)
	if err != nil {
		reason := err.Error()
		_, communityErr := aclrules.TranslateCommunity("rules", rules)
		if p.agent.isClient() && communityErr == nil {
			reason += " (an import from one of Consul's servers skips the blocks that its edition ignores)"
		}
		p.policies[name] = nil
		p.report.Refused.add(label, reason)
		return
	}
	p.policies[name] = &plannedPolicy{description, translated.Rules}
	if isReadOnly {
		return
	}
	if translated.Mistake != nil {
		p.warnings = append(p.warnings, Key{label, translated.Mistake.Error() + ", which Consul ignores, too"})
	}
	for _, warning := range translated.Warnings {
		if slices.Contains(translated.Harmless, warning) {
			p.report.Ignored.add(label, warning)
		} else {
			p.warnings = append(p.warnings, Key{label, warning})
		}
	}
}

// policiesOf returns the names of the policies that grants stand for.
func (p *aclPlanner) policiesOf(ctx context.Context, g grants) (names []string, err error) {
	for _, link := range g.Policies {
		names = append(names, p.byID[link.ID]...)
	}
	for _, identity := range g.ServiceIdentities {
		if p.appliesHere(identity.Datacenters...) {
			names = append(names, acl.ServiceIdentity+identity.ServiceName)
		}
	}
	for _, identity := range g.NodeIdentities {
		if p.appliesHere(identity.Datacenter) {
			names = append(names, acl.NodeIdentity+identity.NodeName)
		}
	}
	for _, templated := range g.TemplatedPolicies {
		if !p.appliesHere(templated.Datacenters...) {
			continue
		}
		name, err := p.addTemplated(ctx, templated)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

func (p *aclPlanner) addTemplated(ctx context.Context, t templatedPolicy) (name string, err error) {
	variable := t.TemplateVariables.Name
	switch t.TemplateName {
	case "builtin/service":
		return acl.ServiceIdentity + variable, nil
	case "builtin/node":
		return acl.NodeIdentity + variable, nil
	}
	name = "template." + strings.TrimPrefix(t.TemplateName, "builtin/")
	if variable != "" {
		name += "." + variable
	}
	if _, isPlanned := p.policies[name]; isPlanned {
		return name, nil
	}
	rules, err := p.from.render(ctx, t)
	if err != nil {
		return "", err
	}
	p.translate(name, "Consul's templated policy "+t.TemplateName, rules)
	return name, nil
}

func (p *aclPlanner) addToken(ctx context.Context, t consulToken) error {
	names, err := p.policiesOf(ctx, t.grants)
	if err != nil {
		return err
	}
	for _, link := range t.Roles {
		names = append(names, p.byID[link.ID]...)
	}
	slices.Sort(names)
	switch {
	case t.Legacy:
		p.report.Refused.add(tokenLabel+t.AccessorID, "it is a legacy token: upgrade it in Consul")
	case t.AccessorID == anonymousAccessor:
		p.policies[acl.Anonymous] = &plannedPolicy{"Consul's anonymous token", p.anonymousRules(names)}
	default:
		p.tokens = append(p.tokens, plannedToken{t, slices.Compact(names)})
	}
	return nil
}

// anonymousRules joins the policies of the anonymous token, for which Konsul has one policy.
func (p *aclPlanner) anonymousRules(names []string) (all acl.Rules) {
	for _, name := range names {
		rules, isBuiltIn := acl.BuiltIn(name)
		switch {
		case isBuiltIn:
			all.AddAll(rules)
		case p.policies[name] != nil:
			all.AddAll(p.policies[name].rules)
		default:
			p.report.Refused.add("the anonymous token", withoutPolicy(name))
			return acl.Rules{}
		}
	}
	return all
}

// withoutPolicy is the reason why a token loses all its policies if one of them is not copied. The
// missing policy may have a "deny" that limits the others.
func withoutPolicy(name string) string {
	return fmt.Sprintf("it gets no permissions until its policy %q is copied", name)
}

// ClientRules returns rules as the client sends them.
func ClientRules(rules acl.Rules) (out client.Rules) {
	// The two types have the same JSON, which has only strings.
	text, _ := json.Marshal(rules)
	_ = json.Unmarshal(text, &out)
	return out
}
