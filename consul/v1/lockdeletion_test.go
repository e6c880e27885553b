package v1_test

import (
	"fmt"
	"testing"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
)

func TestDeletingALockStartsItsDelay(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	l.Apply0(fsmtest.Raise().Message, command.Type_TYPE_FORMAT_RAISE)
	holder, next := consulSession(t, s, ""), consulSession(t, s, "")
	acquire := func(key, session, want string) {
		t.Helper()
		ask(t, s, "PUT", "/v1/kv/"+key+"?acquire="+session, "", 200, want)
	}
	for key, target := range map[string]string{"a": "/v1/kv/a", "b/1": "/v1/kv/b/?recurse"} {
		acquire(key, holder, "true")
		ask(t, s, "DELETE", target, "", 200, "true")
		acquire(key, next, "false")
	}

	// A semaphore deletes its contender key without naming its session, and acquires it again.
	acquire("a", holder, "true")

	// Consul's Lock.Unlock releases a key that it has lost.
	ask(t, s, "PUT", "/v1/kv/b/1?release="+holder, "", 200, "false")
	acquire("b/1", next, "true")

	const guarded = `[{"KV":{"Verb":"check-session","Key":"a","Session":%q}},{"KV":{"Verb":"delete","Key":"a"}}]`
	s.Do("PUT", "/v1/txn", fmt.Sprintf(guarded, holder)).Want(200)
	acquire("a", next, "true")
}
