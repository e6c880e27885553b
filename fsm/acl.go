package fsm

import (
	"bytes"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Policies and tokens are records of the cluster. A token names policies that exist: a policy that
// a token has cannot be deleted, because that could give the token more rights (without the
// policy's "deny"), and a later policy of the same name would change it again.

// applyACL changes policies or tokens.
func applyACL(tx *entryTx, m *command.Acl) (*command.Result, error) {
	tx.access = true
	all := new(record.Acl)
	if _, err := tx.read(keys.ACLKey(), all); err != nil {
		return nil, err
	}
	switch m.Step {
	case command.Acl_SET_POLICY:
		return setPolicy(tx, all, m)
	case command.Acl_DELETE_POLICY:
		return deletePolicy(tx, all, m.Id)
	case command.Acl_CREATE_TOKEN:
		return createToken(tx, all, m)
	case command.Acl_UPDATE_TOKEN:
		return updateToken(tx, m)
	case command.Acl_ROTATE_TOKEN:
		return rotateToken(tx, m)
	case command.Acl_DELETE_TOKEN:
		return deleteToken(tx, all, m.Id)
	case command.Acl_SET_LOGIN_RULE:
		return setLoginRule(tx, all, m)
	case command.Acl_DELETE_LOGIN_RULE:
		return deleteLoginRule(tx, all, m.Id)
	case command.Acl_LOGIN:
		return login(tx, all, m)
	case command.Acl_SET_SIGN_IN_KEY:
		return setSignInKey(tx, m)
	case command.Acl_SIGN_OUT:
		return signOut(tx, m)
	case command.Acl_LIMIT_TOKENS:
		return limitTokens(tx, m.Limits)
	case command.Acl_BOOTSTRAP:
		return bootstrapACL(tx, all, m)
	case command.Acl_RESET:
		return resetACL(tx, all, m.Id)
	default:
		return nil, fmt.Errorf("%w: step %d of policies and tokens", command.ErrUndecodable, m.Step)
	}
}

// refuseACL returns the result of a change that a policy or token does not allow.
func refuseACL(tx *entryTx, code command.Result_Code, name string) (*command.Result, error) {
	res := resultOf(tx, code)
	res.Name = name
	return res, nil
}

func setPolicy(tx *entryTx, all *record.Acl, m *command.Acl) (*command.Result, error) {
	stored, p := keys.ACLPolicyKey(m.Id), new(record.AclPolicy)
	found, err := tx.read(stored, p)
	if err != nil {
		return nil, err
	}
	if !found {
		if all.Policies >= command.MaxPolicies {
			return limited(tx, command.MaxPolicies), nil
		}
		p.CreateIndex = tx.Index()
		all.Policies++
		if err := setRecord(tx, keys.ACLKey(), all); err != nil {
			return nil, err
		}
	}
	p.Description = m.Description
	p.Rules = m.Rules
	p.ModifyIndex = tx.Index()
	p.Time, p.Author = tx.stamp.Wall, tx.author
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = p.CreateIndex
	return res, setRecord(tx, stored, p)
}

func limited(tx *entryTx, limit uint64) *command.Result {
	res := resultOf(tx, command.Result_LIMIT)
	res.Limit = limit
	return res
}

func deletePolicy(tx *entryTx, all *record.Acl, name string) (*command.Result, error) {
	stored := keys.ACLPolicyKey(name)
	if _, found, err := tx.Get(stored); err != nil {
		return nil, fmt.Errorf("reading policy %q: %w", name, err)
	} else if !found {
		return refuseACL(tx, command.Result_ACL_NOT_FOUND, name)
	}
	rule, err := ruleWithPolicy(tx, name)
	if err != nil {
		return nil, err
	}
	if rule != "" {
		return refuseACL(tx, command.Result_ACL_IN_RULE, rule)
	}
	user, err := findToken(tx, withPolicy(name))
	if err != nil {
		return nil, err
	}
	if user != "" {
		return refuseACL(tx, command.Result_ACL_IN_USE, user)
	}
	tx.Delete(stored)
	all.Policies--
	return resultOf(tx, command.Result_OK), setRecord(tx, keys.ACLKey(), all)
}

// missingPolicy returns the refusal of a command that names a policy that does not exist, or nil.
func missingPolicy(tx *entryTx, m *command.Acl) (*command.Result, error) {
	for _, name := range m.Policies {
		if _, builtIn := acl.BuiltIn(name); builtIn {
			continue
		}
		if _, found, err := tx.Get(keys.ACLPolicyKey(name)); err != nil {
			return nil, fmt.Errorf("reading policy %q: %w", name, err)
		} else if !found {
			return refuseACL(tx, command.Result_ACL_NOT_FOUND, name)
		}
	}
	return nil, nil
}

func createToken(tx *entryTx, all *record.Acl, m *command.Acl) (*command.Result, error) {
	if res, err := takenToken(tx, m); res != nil || err != nil {
		return res, err
	}
	if all.Tokens >= command.MaxTokens {
		return limited(tx, command.MaxTokens), nil
	}
	// If two tokens had the same secret, nodes could disagree on its permissions, and deleting one
	// token would not end them.
	if m.GivenSecret {
		same, err := findToken(tx, withSecret(m.Sha256))
		if err != nil {
			return nil, err
		}
		if same != "" {
			return refuseACL(tx, command.Result_ACL_EXISTS, same)
		}
	}
	if res, err := missingPolicy(tx, m); res != nil || err != nil {
		return res, err
	}
	t := &record.AclToken{
		Name: m.TokenName(), Description: m.Description, Sha256: m.Sha256, Policies: m.Policies,
		JwtHash: m.JwtHash, ClaimsHash: m.ClaimsHash,
	}
	if m.Ttl > 0 {
		if err := limitToken(tx, keys.ACLTokenKey(m.Id), t, m.Ttl); err != nil {
			return nil, err
		}
	}
	return addToken(tx, all, m, t)
}

// takenToken returns the result of a command that creates a token, if there is one with its id: OK
// for the same command again, because the proposer repeats it if the outcome is unknown.
func takenToken(tx *entryTx, m *command.Acl) (*command.Result, error) {
	t := new(record.AclToken)
	found, err := tx.read(keys.ACLTokenKey(m.Id), t)
	switch {
	case err != nil || !found:
		return nil, err
	case !bytes.Equal(t.Sha256, m.Sha256):
		return refuseACL(tx, command.Result_ACL_EXISTS, m.Id)
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = t.CreateIndex
	return res, nil
}

func addToken(tx *entryTx, all *record.Acl, m *command.Acl, t *record.AclToken) (*command.Result, error) {
	tx.tokens.noteWrite(m.Id)
	t.SignInKey = m.SignInKey
	t.CreateIndex, t.ModifyIndex = tx.Index(), tx.Index()
	t.Time, t.Author = tx.stamp.Wall, tx.author
	if m.Step != command.Acl_CREATE_TOKEN {
		t.Author = t.Name // the caller of a login or a bootstrap gets its name from this token
	}
	all.Tokens++
	if err := setRecord(tx, keys.ACLKey(), all); err != nil {
		return nil, err
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = t.CreateIndex
	return res, setRecord(tx, keys.ACLTokenKey(m.Id), t)
}

// updateToken keeps the secret, so it cannot undo a concurrent rotation.
func updateToken(tx *entryTx, m *command.Acl) (*command.Result, error) {
	if res, err := missingPolicy(tx, m); res != nil || err != nil {
		return res, err
	}
	return changeToken(tx, m.Id, func(t *record.AclToken) {
		t.Description = m.Description
		t.Policies = m.Policies
	})
}

// rotateToken replaces a secret that may have leaked. That secret could use every session of its
// name, so they all end, even if the name has other tokens. It changes no other field, so it cannot
// undo a concurrent update.
func rotateToken(tx *entryTx, m *command.Acl) (*command.Result, error) {
	var name string
	res, err := changeToken(tx, m.Id, func(t *record.AclToken) {
		t.Sha256, t.SignInKey = m.Sha256, m.SignInKey
		name = t.Name
	})
	if err != nil || res.Code != command.Result_OK {
		return res, err
	}
	return res, markRevoked(tx, name)
}

func changeToken(tx *entryTx, id string, change func(*record.AclToken)) (*command.Result, error) {
	stored, t := keys.ACLTokenKey(id), new(record.AclToken)
	found, err := tx.read(stored, t)
	if err != nil {
		return nil, err
	}
	if !found {
		return refuseACL(tx, command.Result_ACL_NOT_FOUND, id)
	}
	change(t)
	tx.tokens.noteWrite(id)
	t.ModifyIndex = tx.Index()
	t.Time, t.Author = tx.stamp.Wall, tx.author
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = t.CreateIndex
	return res, setRecord(tx, stored, t)
}

// setSignInKey keeps the modify index, as signOut does.
func setSignInKey(tx *entryTx, m *command.Acl) (*command.Result, error) {
	stored, t := keys.ACLTokenKey(m.Id), new(record.AclToken)
	if _, err := tx.read(stored, t); err != nil {
		return nil, err
	}
	if !bytes.Equal(t.Sha256, m.Sha256) {
		return refuseACL(tx, command.Result_ACL_NOT_FOUND, m.Id)
	}
	t.SignInKey = m.SignInKey
	return resultOf(tx, command.Result_OK), setRecord(tx, stored, t)
}

// signOut keeps the modify index, on which the writes of the token's other users depend.
func signOut(tx *entryTx, m *command.Acl) (*command.Result, error) {
	stored, t := keys.ACLTokenKey(m.Id), new(record.AclToken)
	found, err := tx.read(stored, t)
	if err != nil {
		return nil, err
	}
	if !found {
		return resultOf(tx, command.Result_OK), nil
	}
	t.SignedOut = acl.AddSignOut(t.SignedOut, acl.SignIn(m.SignIn))
	return resultOf(tx, command.Result_OK), setRecord(tx, stored, t)
}

func deleteToken(tx *entryTx, all *record.Acl, id string) (*command.Result, error) {
	removed, err := removeToken(tx, all, id)
	if err != nil {
		return nil, err
	}
	if removed == nil {
		return refuseACL(tx, command.Result_ACL_NOT_FOUND, id)
	}
	other, err := findToken(tx, withName(removed.Name))
	if err == nil && other == "" {
		err = markRevoked(tx, removed.Name)
	}
	return resultOf(tx, command.Result_OK), err
}

// removeToken removes a token with its entry in the index of deadlines, and returns it; nil if
// there is none.
func removeToken(tx *entryTx, all *record.Acl, id string) (*record.AclToken, error) {
	stored, t := keys.ACLTokenKey(id), new(record.AclToken)
	if found, err := tx.read(stored, t); err != nil || !found {
		return nil, err
	}
	if t.Deadline != 0 {
		tx.DropDue(t.Deadline, stored)
	}
	tx.Delete(stored)
	all.Tokens--
	return t, setRecord(tx, keys.ACLKey(), all)
}

// endDueToken removes a token whose deadline has passed. A token is never renewed.
//
// Unlike a revocation, an expiry ends no session. A client that cannot get a new token in time
// still relies on its locks until the TTL of its session ends.
func endDueToken(tx *entryTx, due mvcc.Due, id string) (cost int, ended bool, err error) {
	all, t := new(record.Acl), new(record.AclToken)
	found, err := tx.read(due.Subject, t)
	if err != nil {
		return 0, false, err
	}
	if !found || t.Deadline != due.Deadline {
		tx.DropDue(due.Deadline, due.Subject) // removed earlier in this tick
		return 1, false, nil
	}
	if _, err := tx.read(keys.ACLKey(), all); err != nil {
		return 0, false, err
	}
	tx.access = true
	_, err = removeToken(tx, all, id)
	return 1, true, err
}

// bootstrapACL creates the first management token. The limit of tokens does not apply: the token
// may be the only way to delete others. It replaces a token with the same secret, which is usual if
// the secret is from a file and the cluster was reset.
func bootstrapACL(tx *entryTx, all *record.Acl, m *command.Acl) (*command.Result, error) {
	if res, err := takenToken(tx, m); res != nil || err != nil {
		return res, err
	}
	if all.Bootstrapped {
		return resultOf(tx, command.Result_ACL_BOOTSTRAPPED), nil
	}
	same, err := findToken(tx, withSecret(m.Sha256))
	if err != nil {
		return nil, err
	}
	if same != "" {
		if _, err := removeToken(tx, all, same); err != nil {
			return nil, err
		}
	}
	all.Bootstrapped = true
	return addToken(tx, all, m, &record.AclToken{
		Name:        m.TokenName(),
		Description: m.Description,
		Sha256:      m.Sha256,
		Policies:    []string{acl.Management},
	})
}

// resetACL allows one more bootstrap. The id makes a repeated reset harmless.
func resetACL(tx *entryTx, all *record.Acl, id string) (*command.Result, error) {
	res := resultOf(tx, command.Result_OK)
	if all.LastReset == id {
		return res, nil
	}
	all.Bootstrapped, all.LastReset = false, id
	return res, setRecord(tx, keys.ACLKey(), all)
}
