package keys

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

// ACLKey returns the stored key of the common record of all policies and tokens. It is a prefix of
// the stored keys of policies and tokens.
func ACLKey() []byte { return []byte(aclKey) }

// ACLPolicyKey returns the stored key of a policy, or with "" the prefix of all.
func ACLPolicyKey(name string) []byte { return join(aclPolicyPrefix, []byte(name)) }

// ACLTokenKey returns the stored key of a token, or with "" the prefix of all.
func ACLTokenKey(id string) []byte { return join(aclTokenPrefix, []byte(id)) }

// ACLLoginRuleKey returns the stored key of a login rule, or with "" the prefix of all.
func ACLLoginRuleKey(name string) []byte { return join(aclLoginPrefix, []byte(name)) }

// RevocationsOf returns the stored key with the past revocations of an owner of sessions, and the
// hash that stands for the owner there. The owners form 256 groups, so that each record is small.
// An acl.LoginPrefix stands for all names of its rule.
func RevocationsOf(owner string) (stored []byte, hash uint64) {
	sum := sha256.Sum256([]byte(owner))
	return hex.AppendEncode([]byte(aclRevokedPrefix), sum[:1]), binary.BigEndian.Uint64(sum[1:])
}

// OfACL reports whether a stored key belongs to the policies and tokens: it is that of one of their
// records, or of a token's entry in the index of deadlines.
func OfACL(stored []byte) bool {
	if _, subject, ok := DueAt(stored); ok {
		return bytes.HasPrefix(subject, []byte(aclTokenPrefix))
	}
	return bytes.HasPrefix(stored, []byte(aclKey))
}
