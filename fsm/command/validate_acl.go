package command

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

func (m *Acl) validate() error {
	if m.Step == Acl_LIMIT_TOKENS {
		return m.checkLimits()
	}
	if err := checkPlainID("id", m.Id); err != nil {
		return err
	}
	if err := checkText("description", m.Description, MaxDescriptionLen); err != nil {
		return err
	}
	hasKey := len(m.SignInKey) > 0 || m.Step == Acl_SET_SIGN_IN_KEY
	if hasKey && len(m.SignInKey) != ed25519.PublicKeySize {
		return &InvalidError{Field: "sign_in_key", Problem: "is not a public key of Ed25519"}
	}
	switch m.Step {
	case Acl_SET_POLICY:
		return m.validatePolicy()
	case Acl_DELETE_POLICY:
		return m.checkChangeable()
	case Acl_CREATE_TOKEN:
		return cmp.Or(optional(checkSegment, "name", m.Name), m.checkNewToken())
	case Acl_LOGIN:
		return cmp.Or(m.validateLogin(), m.checkNewToken())
	case Acl_SET_LOGIN_RULE:
		return cmp.Or(m.validateLoginRule(), m.checkDeniedNames(), m.checkPolicies())
	case Acl_UPDATE_TOKEN:
		return m.checkPolicies()
	case Acl_ROTATE_TOKEN, Acl_BOOTSTRAP, Acl_SET_SIGN_IN_KEY:
		return m.checkSecret()
	case Acl_SIGN_OUT:
		if m.SignIn <= 0 {
			return &InvalidError{Field: "sign_in", Problem: "is missing"}
		}
		return nil
	case Acl_DELETE_TOKEN, Acl_DELETE_LOGIN_RULE, Acl_RESET:
		return nil
	default:
		return &InvalidError{Field: "step", Problem: "is missing or unknown"}
	}
}

func (m *Acl) validatePolicy() error {
	if err := m.checkChangeable(); err != nil {
		return err
	}
	if len(m.Rules) > MaxRulesBytes {
		return &LimitError{What: "rules", Limit: MaxRulesBytes, Got: len(m.Rules)}
	}
	if _, err := acl.Parse([]byte(m.Rules)); err != nil {
		return &InvalidError{Field: "rules", Problem: "are invalid: " + err.Error()}
	}
	return nil
}

func (m *Acl) validateLoginRule() error {
	if strings.EqualFold(m.Id, clusterName) {
		return &InvalidError{
			Field:   "rule name",
			Problem: "is reserved for the cluster's own changes: choose another one",
		}
	}
	if len(m.Rules) > MaxRulesBytes {
		return &LimitError{What: "login rule", Limit: MaxRulesBytes, Got: len(m.Rules)}
	}
	rule, err := acl.ParseLoginRule(m.Rules)
	if err != nil {
		return &InvalidError{Field: "login rule", Problem: "is invalid: " + err.Error()}
	}
	if !slices.Equal(rule.Policies, m.Policies) {
		return &InvalidError{Field: "policies", Problem: "are not those of the login rule"}
	}
	return nil
}

// checkDeniedNames refuses a name that the rule cannot give, because denying it has no effect.
func (m *Acl) checkDeniedNames() error {
	if len(m.DeniedNames) > acl.MaxDenied {
		return &LimitError{What: "denied_names", Limit: acl.MaxDenied, Got: len(m.DeniedNames)}
	}
	prefix := acl.LoginPrefix(m.Id)
	for i, name := range m.DeniedNames {
		if err := CheckTokenName(name); err != nil {
			return inList(err, "denied_names", i)
		}
		if !strings.HasPrefix(name, prefix) || name == prefix {
			return &InvalidError{
				Field:   "denied_names",
				Problem: fmt.Sprintf("has %q: write the whole name of the token, as %sVALUE", name, prefix),
			}
		}
	}
	return nil
}

// MaxTokenLimits bounds the tokens of one LIMIT_TOKENS.
const MaxTokenLimits = 512

func (m *Acl) checkLimits() error {
	if len(m.Limits) > MaxTokenLimits {
		return &LimitError{What: "limits", Limit: MaxTokenLimits, Got: len(m.Limits)}
	}
	for i, l := range m.Limits {
		if err := cmp.Or(checkPlainID("id", l.GetId()), checkTTL("ttl", l.GetTtl())); err != nil {
			return inList(err, "limits", i)
		}
	}
	return nil
}

func (m *Acl) validateLogin() error {
	return cmp.Or(checkPlainIDs("replaces", m.Replaces, acl.MaxReplaced),
		checkPlainID("login rule", acl.LoginRuleOf(m.Name)))
}

func (m *Acl) checkNewToken() error {
	return cmp.Or(CheckTokenName(m.TokenName()), m.checkPolicies(), checkTTL("ttl", m.Ttl), m.checkSecret())
}

// TokenName returns the name of the token that the command creates.
func (m *Acl) TokenName() string {
	if m.Step == Acl_BOOTSTRAP {
		return acl.BootstrapName
	}
	return cmp.Or(m.Name, m.Id)
}

// CheckTokenName checks the name of a token, whether it is hand-made or from a login.
func CheckTokenName(name string) error {
	if len(name) > acl.MaxNameLen {
		return &LimitError{What: "name", Limit: acl.MaxNameLen, Got: len(name)}
	}
	if name != strings.TrimSpace(name) { // it would look like another name
		return &InvalidError{Field: "name", Problem: "may not begin or end with a space"}
	}
	if strings.HasSuffix(name, record.UnverifiedSuffix) {
		return &InvalidError{
			Field:   "name",
			Problem: fmt.Sprintf("may not end with %q, which marks authors without a token", record.UnverifiedSuffix),
		}
	}
	// In denied_names a * would pass for a pattern. No token may have one either, so that every
	// name can be denied.
	if strings.Contains(name, "*") {
		return &InvalidError{
			Field:   "name",
			Problem: "may not contain *: there are no wildcards, so write each name in full",
		}
	}
	return checkID("name", name)
}

// checkChangeable refuses changes of built-in policies.
func (m *Acl) checkChangeable() error {
	if _, builtIn := acl.BuiltIn(m.Id); builtIn {
		return &InvalidError{Field: "policy", Problem: fmt.Sprintf("%q is built in and cannot be changed", m.Id)}
	}
	return nil
}

func (m *Acl) checkPolicies() error {
	return checkPlainIDs("policies", m.Policies, MaxTokenPolicies)
}

func checkPlainIDs(field string, ids []string, limit int) error {
	if len(ids) > limit {
		return &LimitError{What: field, Limit: limit, Got: len(ids)}
	}
	for i, id := range ids {
		if err := checkPlainID("", id); err != nil {
			return inList(err, field, i)
		}
	}
	return nil
}

func (m *Acl) checkSecret() error {
	if len(m.Sha256) != sha256.Size {
		return &InvalidError{Field: "sha256", Problem: "is not a SHA-256 hash"}
	}
	return nil
}
