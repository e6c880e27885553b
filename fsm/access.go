package fsm

import (
	"crypto/sha256"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// A node authorizes a command with its own copy of the tokens, which may be old. So the header
// names the identity and its version, and the entry is refused if the state has another version.

// authorized reports whether the identity in a header is unchanged in the state before the entry,
// and has not expired at the entry's time. It also returns the name of the token. decoded is nil,
// or has the tokens and policies of exactly that state. It only saves the time to read them.
func authorized(
	h *command.Header, state keys.Getter, decoded *acl.State, now func() (int64, error),
) (name string, ok bool, err error) {
	if !h.DependsOnToken() {
		return "", true, nil
	}
	var who acl.Summary
	if decoded != nil {
		who, ok = decoded.SummaryOf(h.Token)
	} else {
		who, ok, err = readSummary(state, h.Token)
	}
	if err != nil || !ok || who.Version != h.TokenVersion {
		return "", false, err
	}
	if who.Expires == 0 {
		return who.Name, true, nil
	}
	at, err := now()
	return who.Name, at < who.Expires, err
}

// authorOf returns the author of an entry's changes. A node that requires tokens makes each write
// of a client depend on one, or on the policy anonymous. So the header alone decides whether a
// stated name counts, and replicas with different options agree.
//
// A stated name grants nothing. It is stored with record.UnverifiedSuffix, in which no token's name
// may end, so it cannot pass for a token.
func authorOf(h *command.Header, tokenName string) string {
	if h.DependsOnToken() {
		return tokenName
	}
	return record.StatedAuthor(h.GetStatedName())
}

// readSummary is acl.State.SummaryOf for stored records.
func readSummary(state keys.Getter, id string) (who acl.Summary, found bool, err error) {
	t := &record.AclToken{Policies: []string{acl.Anonymous}}
	if id != "" {
		t.Reset()
		if found, err := keys.Read(state, keys.ACLTokenKey(id), t); err != nil || !found {
			return who, false, err
		}
	}
	var sum uint64
	for _, name := range t.Policies {
		p := new(record.AclPolicy) // a built-in policy has no record
		if _, err := keys.Read(state, keys.ACLPolicyKey(name), p); err != nil {
			return who, false, err
		}
		sum += p.ModifyIndex
	}
	var hash [sha256.Size]byte
	copy(hash[:], t.Sha256)
	return acl.Summary{Name: t.Name, Version: acl.Version(hash, t.ModifyIndex, sum), Expires: t.Deadline}, true, nil
}
