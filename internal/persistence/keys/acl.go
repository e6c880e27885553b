package keys

import "bytes"

// ACLKey returns the stored key of the common record of all policies and tokens. It is a prefix of
// the stored keys of policies and tokens.
func ACLKey() []byte { return []byte(aclKey) }

// ACLPolicyKey returns the stored key of a policy, or with "" the prefix of all.
func ACLPolicyKey(name string) []byte { return join(aclPolicyPrefix, []byte(name)) }

// ACLTokenKey returns the stored key of a token, or with "" the prefix of all.
func ACLTokenKey(id string) []byte { return join(aclTokenPrefix, []byte(id)) }

// ACLLoginRuleKey returns the stored key of a login rule, or with "" the prefix of all.
func ACLLoginRuleKey(name string) []byte { return join(aclLoginPrefix, []byte(name)) }

// OfACL reports whether a stored key belongs to the policies and tokens: it is that of one of their
// records, or of a token's entry in the index of deadlines.
func OfACL(stored []byte) bool {
	if _, subject, ok := DueAt(stored); ok {
		return bytes.HasPrefix(subject, []byte(aclTokenPrefix))
	}
	return bytes.HasPrefix(stored, []byte(aclKey))
}
