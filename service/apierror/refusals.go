package apierror

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/registry"
)

// OfResult returns the error for a command that was applied without effect.
func OfResult(m proto.Message, res *command.Result) error {
	switch res.Code {
	case command.Result_CAS_CONFLICT:
		txn, _ := m.(*command.Txn)
		return casConflict(txn, res)
	case command.Result_NOT_INTEGER:
		return New("not_integer", "nothing was changed: the key's value is not a signed 64-bit decimal integer; "+
			"set it to one, or delete the key")
	case command.Result_OVERFLOW:
		return New("overflow", "nothing was changed: the sum is outside the range of a signed 64-bit integer")
	case command.Result_KEY_REUSED:
		return BadRequest("this Idempotency-Key was used for another request")
	case command.Result_IDEMPOTENCY_FULL:
		return errIdempotencyFull
	case command.Result_RESULT_TOO_LARGE:
		if res.Limit > 0 {
			return TooLarge("the stored values and locks that this transaction reads are", int(res.Limit))
		}
		return TooLarge("the values this transaction would return are", command.MaxResultBytes)
	}
	if change, ok := m.(*command.Acl); ok {
		return refusedACL(change, res)
	}
	return refusedByRegistry(res)
}

func casConflict(txn *command.Txn, res *command.Result) *Error {
	f := &Error{Code: "cas_conflict", ModifyIndex: new(res.ModifyIndex)}
	ops := txn.Branch(res)
	var want uint64
	if int(res.FailedOp) < len(ops) {
		want = ops[res.FailedOp].GetCas()
	}
	switch {
	case want == 0:
		f.Code, f.Text = "exists", fmt.Sprintf("the key exists, with modify_index %d", res.ModifyIndex)
	case !res.Exists:
		f.Text = "the key does not exist"
	default:
		f.Text = fmt.Sprintf("the key has modify_index %d, not %d", res.ModifyIndex, want)
	}
	return f
}

// QuotaAdvice tells an operator what to do about a full registry.
const QuotaAdvice = "deregister instances, or raise the option registry_quota on all nodes"

// refusedByRegistry is OfResult for commands of services, checks, sessions and locks.
func refusedByRegistry(res *command.Result) error {
	switch res.Code {
	case command.Result_LOCK_HELD:
		return lockFailure("lock_held", res, fmt.Sprintf("the key is held by session %s", res.Session))
	case command.Result_LOCK_DELAY:
		return lockDelay(res)
	case command.Result_NOT_HOLDER:
		text := "the key is not held by any session"
		if res.Session != "" {
			text = fmt.Sprintf("the key is held by session %s", res.Session)
		}
		return lockFailure("not_holder", res, text)
	case command.Result_NOT_OWNER:
		return New("forbidden",
			"the session has another owner: use a token with the name of the token that created it, "+
				"or an operator's token, which has sessions: write and cluster: write")
	case command.Result_SESSION_NOT_FOUND:
		return registry.ErrSessionNotFound
	case command.Result_SERVICE_NOT_FOUND:
		return registry.ErrServiceNotFound
	case command.Result_SERVICE_EXPIRED:
		return registry.ErrServiceExpired
	case command.Result_CHECK_NOT_FOUND:
		return ErrCheckNotFound
	case command.Result_REGISTRY_FULL:
		return &Error{
			Code: "registry_full",
			Text: fmt.Sprintf("the registry is full: the registration would take it beyond its quota of %d bytes, "+
				"and the reserve has no space for this service or node; %s", res.Limit, QuotaAdvice),
			Limit: new(res.Limit),
		}
	case command.Result_EXISTS:
		return &Error{Code: "exists", Text: "there is a session with this id"}
	case command.Result_LIMIT:
		return &Error{
			Code:  "limit_reached",
			Text:  fmt.Sprintf("the session holds %d keys, which is the limit", res.Limit),
			Limit: new(res.Limit),
		}
	}
	return fmt.Errorf("result code %v", res.Code)
}

func lockFailure(code string, res *command.Result, text string) *Error {
	return &Error{
		Code: code, Text: text, Session: res.Session,
		ModifyIndex: new(res.ModifyIndex),
	}
}

// lockDelay refuses an acquisition because the former holder may not know yet that its session has
// expired.
func lockDelay(res *command.Result) *Error {
	wait := (time.Duration(res.Wait) + time.Millisecond - 1).Truncate(time.Millisecond)
	text := fmt.Sprintf("the session that held the key has ended: "+
		"the key cannot be acquired for %v more (lock delay)", wait)
	f := lockFailure("lock_delay", res, text)
	f.Wait = wait
	f.RetryAfter = max(1, int((wait+time.Second-1)/time.Second))
	return f
}

// refusedACL returns the error for a change that was applied without effect.
func refusedACL(change *command.Acl, res *command.Result) error {
	switch res.Code {
	case command.Result_ACL_EXISTS:
		if res.Name != change.Id {
			return &Error{Code: "exists", Text: fmt.Sprintf("token %s has this secret already", res.Name)}
		}
		return &Error{Code: "exists", Text: fmt.Sprintf("there is a token %s", res.Name)}
	case command.Result_ACL_NOT_FOUND:
		return missingInACL(change, res.Name)
	case command.Result_ACL_IN_RULE:
		return New("policy_in_use", "login rule %s has this policy: change or delete the rule first", res.Name)
	case command.Result_ACL_IN_USE:
		return &Error{
			Code: "policy_in_use",
			Text: fmt.Sprintf("token %s has this policy: delete the token first", res.Name),
		}
	case command.Result_ACL_BOOTSTRAPPED:
		return &Error{Code: "acl_bootstrapped",
			Text: "the first token was created already; " +
				"if all management tokens are lost, " +
				"`konsul acl bootstrap --reset` on a stopped node allows another one"}
	case command.Result_LIMIT:
		return &Error{Code: "limit_reached",
			Text: fmt.Sprintf("there are %d already, which is the limit", res.Limit), Limit: new(res.Limit)}
	}
	return fmt.Errorf("result code %v", res.Code)
}

func missingInACL(change *command.Acl, name string) error {
	switch {
	case change.Step == command.Acl_LOGIN:
		return &Error{
			Code:       "not_ready",
			RetryAfter: RetrySoon,
			Text:       "the login rule changed during the login; log in again",
		}
	case change.Step == command.Acl_DELETE_LOGIN_RULE:
		return NoLoginRule(name)
	case change.Step == command.Acl_DELETE_POLICY, slices.Contains(change.Policies, name):
		return NoPolicy(name)
	}
	return NoToken(name)
}

// NoLoginRule returns the error for an unknown name of a login rule.
func NoLoginRule(name string) error {
	return New("login_rule_not_found", "there is no login rule %s", name)
}

// NoToken returns the error for an unknown id of a token.
func NoToken(id string) error {
	return &Error{Code: "token_not_found", Text: fmt.Sprintf("there is no token %s", id)}
}

// NoPolicy returns the error for an unknown name of a policy.
func NoPolicy(name string) error {
	return &Error{Code: "policy_not_found", Text: fmt.Sprintf("there is no policy %s", name)}
}
