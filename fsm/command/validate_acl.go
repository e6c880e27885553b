package command

import (
	"cmp"
	"crypto/sha256"
	"fmt"

	"github.com/neogan74/konsul/internal/security/acl"
)

func (m *Acl) validate() error {
	if err := checkPlainID("id", m.Id); err != nil {
		return err
	}
	if err := checkText("description", m.Description, MaxDescriptionLen); err != nil {
		return err
	}
	switch m.Step {
	case Acl_SET_POLICY:
		return m.validatePolicy()
	case Acl_DELETE_POLICY:
		return m.checkChangeable()
	case Acl_CREATE_TOKEN:
		return cmp.Or(m.checkPolicies(), checkTTL("ttl", m.Ttl), m.checkSecret())
	case Acl_UPDATE_TOKEN:
		return m.checkPolicies()
	case Acl_ROTATE_TOKEN, Acl_BOOTSTRAP:
		return m.checkSecret()
	case Acl_DELETE_TOKEN, Acl_RESET:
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

// checkChangeable refuses changes of built-in policies.
func (m *Acl) checkChangeable() error {
	if _, builtIn := acl.BuiltIn(m.Id); builtIn {
		return &InvalidError{Field: "policy", Problem: fmt.Sprintf("%q is built in and cannot be changed", m.Id)}
	}
	return nil
}

func (m *Acl) checkPolicies() error {
	if n := len(m.Policies); n > MaxTokenPolicies {
		return &LimitError{What: "policies", Limit: MaxTokenPolicies, Got: n}
	}
	for i, name := range m.Policies {
		if err := checkPlainID("", name); err != nil {
			return inList(err, "policies", i)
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
