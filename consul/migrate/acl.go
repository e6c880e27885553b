package migrate

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
)

// The ACLs are read (aclread.go), translated (aclplan.go), and then written here. As for keys, a
// pass copies what has changed in Consul since the last one, and undoes no change made in Konsul.
// For example, a token that an operator has deleted here does not return.

// A label and a name or an id identify a policy or a token in the report and in the state file.
const (
	policyLabel = "policy "
	tokenLabel  = "token "
)

// Konsul's limits for a description, in bytes, and for the lifetime of a token.
const (
	maxDescription = 1024
	maxLifetime    = 10 * 365 * 24 * time.Hour
)

// copiedACL is the record of a policy or a token. It has nothing about the secret.
type copiedACL struct {
	// Sum is the checksum of the rules of a policy, or of the policies of a token.
	Sum string `json:"sum"`
	// Created is the create index of a token in Consul. A new one means another secret.
	Created uint64 `json:"created,omitempty"`
}

// aclCopier writes an aclPlan. Its maps are by label and name.
type aclCopier struct {
	*copier
	// records begin as those of the last pass, and end as those of this one.
	records map[string]copiedACL
	// here has the checksums of the policies and tokens in Konsul.
	here map[string]string
	// inConsul has the policies and tokens of the plan.
	inConsul map[string]bool
	// usable has the policies that copied tokens may have.
	usable map[string]bool
}

// acl copies the policies and tokens, and updates their records also if it fails.
func (c *copier) acl(ctx context.Context, records map[string]copiedACL) error {
	if !c.origin.hasACL {
		return errors.New("the ACLs of this Consul are off: import without --with-acl")
	}
	a := &aclCopier{
		copier:   c,
		records:  records,
		here:     map[string]string{},
		inConsul: map[string]bool{},
		usable:   map[string]bool{},
	}
	if err := a.readKonsul(ctx); err != nil {
		return fmt.Errorf("reading the tokens and policies of Konsul: %w", err)
	}
	plan, err := planACL(ctx, c.from, &c.report)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(plan.policies)) {
		if err := a.copyPolicy(ctx, name, plan.policies[name]); err != nil {
			return err
		}
	}
	for _, token := range plan.tokens {
		if err := a.copyToken(ctx, token); err != nil {
			return err
		}
	}
	if c.o.DryRun { // otherwise Konsul has refused each one that is too many
		a.reportLimit("policies", policyLabel, acl.MaxPolicies)
		a.reportLimit("tokens", tokenLabel, acl.MaxTokens)
	}
	a.reportUnrecorded()
	a.reportDNS(plan.policies[acl.Anonymous])
	for _, warning := range plan.warnings { // last, because each host can have one
		c.report.Differences.add(warning.Key, warning.Reason)
	}
	c.surveyList(ctx, "auth methods", "/v1/acl/auth-methods", func(l listed) string { return l.Name })
	if err := a.removeGone(ctx, tokenLabel, &c.report.Tokens, c.to.ACL().DeleteToken); err != nil {
		return err
	}
	return a.removeGone(ctx, policyLabel, &c.report.Policies, c.to.ACL().DeletePolicy)
}

func (a *aclCopier) readKonsul(ctx context.Context) error {
	policies, err := a.to.ACL().Policies(ctx)
	if err != nil {
		return err
	}
	for _, p := range policies {
		if !p.BuiltIn {
			a.here[policyLabel+p.Name] = sumOfJSON(p.Rules)
		}
	}
	tokens, err := a.to.ACL().Tokens(ctx)
	for _, t := range tokens {
		a.here[tokenLabel+t.ID] = sumOfPolicies(t.Policies)
	}
	return err
}

// reportLimit reports if Konsul would have more policies or tokens than it can store.
func (a *aclCopier) reportLimit(plural, kind string, limit int) {
	count := 0
	for label := range a.here {
		if strings.HasPrefix(label, kind) {
			count++
		}
	}
	if count > limit {
		a.report.Refused.add(plural,
			fmt.Sprintf("Konsul would have %d, and stores at most %d: delete some first", count, limit))
	}
}

// reportUnrecorded names the tokens that may have been copied and then deleted in Consul. Their
// records are missing after a killed pass, a restore, or with a new state file. Consul's ids
// are UUIDs and Konsul's are not, but an operator can choose one, so these tokens are not deleted.
func (a *aclCopier) reportUnrecorded() {
	for _, label := range slices.Sorted(maps.Keys(a.here)) {
		id, isToken := strings.CutPrefix(label, tokenLabel)
		_, isKnown := a.records[label]
		_, err := uuid.Parse(id)
		isUUID := err == nil
		if isToken && isUUID && !isKnown && !a.inConsul[label] {
			a.report.Differences.add(label, "it is valid here, and neither Consul nor the state file has it; "+
				"if it was deleted in Consul, run `konsul acl token delete "+wire.ShellOperand(id)+"`")
		}
	}
}

// reportDNS warns if DNS would find no service. In Consul its token is a setting of each agent,
// which the import cannot read.
func (a *aclCopier) reportDNS(anonymous *plannedPolicy) {
	findsServices := anonymous != nil && acl.Combine(anonymous.rules).FindsInstances()
	if !findsServices && a.here[policyLabel+acl.DNS] == "" {
		a.report.Differences.add("DNS",
			"the anonymous token may read no service or no node, so set the policy of DNS: "+
				`echo '{services: {"": read}, checks: read}' | konsul acl policy set dns -`)
	}
}

func sumOfJSON(v any) string {
	text, _ := json.Marshal(v) // it has only strings
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}

func sumOfPolicies(names []string) string { return sumOfJSON(slices.Sorted(slices.Values(names))) }

func (a *aclCopier) copyPolicy(ctx context.Context, name string, p *plannedPolicy) error {
	label := policyLabel + name
	a.inConsul[label] = true
	if p == nil {
		return nil
	}
	rules := ClientRules(p.rules)
	_, isKnown := a.records[label]
	if name == acl.Anonymous && !isKnown && reflect.ValueOf(rules).IsZero() {
		return nil // Konsul needs no policy to deny everything, and an operator may have set one
	}
	ok, err := a.reconcile(label, copiedACL{Sum: sumOfJSON(rules)}, &a.report.Policies, func() error {
		_, err := a.to.ACL().SetPolicy(ctx, name, clipDescription(p.description), rules)
		return err
	})
	a.usable[label] = ok && a.here[label] != ""
	return err
}

func (a *aclCopier) copyToken(ctx context.Context, t plannedToken) error {
	spec := client.TokenSpec{ID: t.AccessorID, Secret: t.SecretID, Description: clipDescription(t.Description)}
	if !t.ExpirationTime.IsZero() {
		spec.ExpiresIn = min(time.Until(t.ExpirationTime), maxLifetime)
		if spec.ExpiresIn < time.Second {
			return nil
		}
	}
	spec.Policies = a.usablePolicies(t)
	label := tokenLabel + spec.ID
	a.inConsul[label] = true
	if err := a.matchSecret(ctx, spec, t.CreateIndex); err != nil {
		return a.reportRefusal(label, err)
	}
	want := copiedACL{Sum: sumOfPolicies(spec.Policies), Created: t.CreateIndex}
	_, err := a.reconcile(label, want, &a.report.Tokens, func() error { return a.writeToken(ctx, spec) })
	return err
}

// usablePolicies returns the policies of a token, or none if one of them is not copied.
func (a *aclCopier) usablePolicies(t plannedToken) []string {
	label := tokenLabel + t.AccessorID
	if len(t.policyNames) > acl.MaxTokenPolicies {
		a.report.Refused.add(label, fmt.Sprintf(
			"it gets no permissions, because it has more than %d policies and identities", acl.MaxTokenPolicies))
		return nil
	}
	for _, name := range t.policyNames {
		if _, isBuiltIn := acl.BuiltIn(name); !isBuiltIn && !a.usable[policyLabel+name] {
			a.report.Refused.add(label, withoutPolicy(name))
			return nil
		}
	}
	return t.policyNames
}

// matchSecret makes sure that the token with spec's id, if there is one, is a copy of the token
// that Consul has created at an index. Tools change a secret in Consul by deleting the token and
// creating it with the same id.
func (a *aclCopier) matchSecret(ctx context.Context, spec client.TokenSpec, created uint64) error {
	label := tokenLabel + spec.ID
	last, isKnown := a.records[label]
	exists := a.here[label] != "" && !a.o.DryRun
	if !isKnown && exists {
		// This changes nothing, and fails if the token has another secret.
		_, err := a.to.ACL().CreateToken(ctx, spec)
		return err
	}
	if !isKnown || last.Created == created {
		return nil
	}
	if exists {
		if err := a.to.ACL().DeleteToken(ctx, spec.ID); err != nil {
			return err
		}
	}
	delete(a.here, label)
	delete(a.records, label)
	return nil
}

func (a *aclCopier) writeToken(ctx context.Context, spec client.TokenSpec) (err error) {
	if a.here[tokenLabel+spec.ID] == "" {
		_, err = a.to.ACL().CreateToken(ctx, spec)
	} else {
		_, err = a.to.ACL().UpdateToken(ctx, spec.ID, spec.Description, spec.Policies)
	}
	return err
}

// reconcile compares a policy or a token in Consul, in Konsul and in the last pass, and calls write
// if it is to be copied. ok is false if it is reported as refused.
func (a *aclCopier) reconcile(label string, want copiedACL, count *Counts, write func() error) (ok bool, err error) {
	last, isKnown := a.records[label]
	changedHere := a.here[label] != last.Sum && a.o.OnConflict != client.Overwrite
	switch {
	case want.Sum == a.here[label]:
		a.records[label] = want
		count.Unchanged++
		return true, nil
	case want.Sum == last.Sum:
		a.report.Differences.add(label, "it was changed or deleted here, by an operator or a restore, and stays so")
		return true, nil
	case changedHere && isKnown:
		a.report.Kept.add(label, "")
		return true, nil
	case changedHere:
		a.report.Refused.add(label, "Konsul has it with other permissions; --on-conflict overwrite replaces them")
		return false, nil
	}
	if !a.o.DryRun {
		if err := write(); err != nil {
			return false, a.reportRefusal(label, err)
		}
	}
	a.records[label] = want
	a.here[label] = want.Sum
	count.Copied++
	return true, nil
}

// removeGone handles the records of one kind that Consul no longer has.
func (a *aclCopier) removeGone(
	ctx context.Context, kind string, count *Counts, remove func(context.Context, string) error,
) error {
	for _, label := range slices.Sorted(maps.Keys(a.records)) {
		name, isKind := strings.CutPrefix(label, kind)
		switch {
		case !isKind || a.inConsul[label]:
		case a.here[label] == "":
			delete(a.records, label)
		case !a.o.Delete:
			count.Gone++
		case a.o.DryRun:
			count.Deleted++
		default:
			err := remove(ctx, name)
			switch {
			case err == nil, errors.Is(err, client.ErrNotFound):
				delete(a.records, label)
				count.Deleted++
			case isRefusal(err): // a token of Konsul has the policy
				a.report.Kept.add(label, err.Error())
			default:
				return fmt.Errorf("deleting %s: %w", label, err)
			}
		}
	}
	return nil
}

// isRefusal reports whether an error concerns only one policy or token, so the copy can continue.
func isRefusal(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	statuses := []int{http.StatusBadRequest, http.StatusNotFound, http.StatusConflict, http.StatusRequestEntityTooLarge}
	return ok && slices.Contains(statuses, failed.Status)
}

// reportRefusal adds a refusal to the report, and returns any other error.
func (a *aclCopier) reportRefusal(label string, err error) error {
	if !isRefusal(err) {
		return fmt.Errorf("copying %s: %w", label, err)
	}
	a.report.Refused.add(label, err.Error())
	return nil
}

func clipDescription(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxDescription)], "")
}
