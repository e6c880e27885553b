package reconcile

import (
	"crypto/sha256"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// own creates a token for a minute, and with it a session that holds a key. All three have the id.
func own(t *testing.T, n *raftstoretest.Node, id, name string) {
	t.Helper()
	hash := sha256.Sum256([]byte(id))
	token := &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: id, Name: name, Sha256: hash[:], Ttl: int64(time.Minute)}
	state, _ := n.Store.FSM().ACL()
	if rule := state.LoginRule(acl.LoginRuleOf(name)); rule != nil {
		token.Step, token.RuleIndex = command.Acl_LOGIN, rule.ModifyIndex
	}
	apply(t, n, token)
	state, _ = n.Store.FSM().ACL()
	_, err := n.Store.Apply(t.Context(), raftstore.Proposal{
		Command: &command.SessionCreate{Id: id},
		By:      state.Of(id),
	})
	require.NoError(t, err)
	hold(t, n, id)
}

// hold lets a session acquire the key with its id.
func hold(t *testing.T, n *raftstoretest.Node, id string) {
	t.Helper()
	apply(t, n, &command.Txn{Then: []*command.Op{{Kind: command.Op_ACQUIRE, Key: []byte(id), Session: id}}})
}

func requireAuthor(t *testing.T, n *raftstoretest.Node, key, want string) {
	t.Helper()
	read(t, n, func(v registry.View) {
		kv, err := v.KV([]byte(key))
		require.NoError(t, err)
		require.Equal(t, want, kv.Author)
	})
}

func TestSessionsEndWhenTheirOwnerIsRevoked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		revoke := func(id string) {
			apply(t, n, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
		}
		left := func(want ...string) {
			t.Helper()
			time.Sleep(time.Second)
			require.ElementsMatch(t, want, sessions(t, n))
		}
		apply(t, n, &command.SessionCreate{Id: "open"})
		own(t, n, "before", "shop")
		revoke("before")
		own(t, n, "after", "shop")
		run(t, n, Config{Name: "host"}) // like a new leader, which has not seen the revocation
		left("open", "after")
		requireAuthor(t, n, "before", command.AuthorRevocation)

		own(t, n, "last", "shop")
		revoke("after")
		left("open", "after", "last")
		revoke("last")
		left("open")

		apply(t, n, fsmtest.LoginRule("ci", "a", acl.ReadOnly))
		own(t, n, "hand-made", "ci")
		own(t, n, "expired", "ci/mail")
		time.Sleep(time.Minute)
		own(t, n, "old-rule", "ci/shop")
		left("open", "hand-made", "expired", "old-rule")
		apply(t, n, fsmtest.LoginRule("ci", "b", acl.ReadOnly))
		own(t, n, "new-rule", "ci/shop")
		left("open", "hand-made", "new-rule")
		apply(t, n, &command.Acl{Step: command.Acl_DELETE_LOGIN_RULE, Id: "ci"})
		left("open", "hand-made")
	})
}

func TestARotationAndADenialEndTheSessionsOfOneName(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		run(t, n, Config{Name: "host"})
		rule := fsmtest.LoginRule("ci", "a", acl.ReadOnly)
		apply(t, n, rule)
		own(t, n, "expired", "ci/mail")
		time.Sleep(2 * time.Minute)
		own(t, n, "denied", "ci/shop")
		own(t, n, "other", "ci/shop-2")
		own(t, n, "leaked", "shop")
		own(t, n, "same-name", "shop")

		apply(t, n, &command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: "leaked", Sha256: make([]byte, sha256.Size)})
		own(t, n, "later", "shop")
		time.Sleep(time.Second)
		require.ElementsMatch(t, []string{"expired", "denied", "other", "later"}, sessions(t, n))

		rule.DeniedNames = []string{"ci/mail", "ci/shop"}
		apply(t, n, rule)
		time.Sleep(time.Second)
		require.ElementsMatch(t, []string{"other", "later"}, sessions(t, n))
	})
}

func TestARestoreUndoesNoRevocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		run(t, n, Config{Name: "host"})
		denying := fsmtest.LoginRule("ci", "a", acl.ReadOnly)
		apply(t, n, denying)
		apply(t, n, fsmtest.LoginRule("old", "a", acl.ReadOnly))
		own(t, n, "earlier", "again")
		apply(t, n, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "earlier"})
		for id, name := range map[string]string{
			"deleted": "shop", "rotated": "mail", "denied": "ci/shop", "old-rule": "old/shop",
			"expired": "ci/mail", "destroyed": "cron", "after-revocation": "again",
		} {
			own(t, n, id, name)
		}
		backup := raftstoretest.Save(t, n, 0)

		denying.DeniedNames = []string{"ci/shop"}
		apply(t, n, denying)
		apply(t, n, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "deleted"})
		apply(t, n, &command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: "rotated", Sha256: make([]byte, sha256.Size)})
		apply(t, n, &command.Acl{Step: command.Acl_DELETE_LOGIN_RULE, Id: "old"})
		apply(t, n, &command.SessionDestroy{Id: "destroyed"})
		time.Sleep(command.RevokedFor + time.Minute) // the markers and all tokens expire

		restore := func(withACL bool) []string {
			src, err := raftstoretest.Chain(t, backup).Source(t.Context(), nil)
			require.NoError(t, err)
			options := raftstore.RestoreOptions{By: acl.Unrestricted("test"), WithACL: withACL}
			_, err = n.Store.Restore(t.Context(), src, options)
			require.NoError(t, err)
			time.Sleep(2 * time.Second)
			return sessions(t, n)
		}
		for range 2 {
			require.ElementsMatch(t, []string{"expired", "destroyed", "after-revocation"}, restore(false))
			requireAuthor(t, n, "deleted", command.AuthorRevocation)
		}
		require.Len(t, restore(true), 7, "the tokens are back, too")
	})
}

func TestARunReadsOnlyTheSessionsThatHaveChanged(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		const many = 1000
		n := raftstoretest.New(t, 1).Leader()
		set := func(id string, status record.Status) {
			check := &record.Check{Id: id, Kind: record.Check_PASSIVE}
			apply(t, n, &command.CheckSet{Node: "foo", Check: check})
			apply(t, n, &command.CheckUpdate{Node: "foo", Id: id, Status: status})
		}
		create := func(id, check string) {
			apply(t, n, &command.SessionCreate{Id: id, Node: "foo", NodeChecks: []string{check}})
		}
		runner := newRunner(n.Store, Config{}, hclog.NewNullLogger())
		ender := runner.sessionReconciler()
		allocations := func() int {
			var before, after runtime.MemStats
			synctest.Wait()
			runtime.ReadMemStats(&before)
			_, _, err := runner.runOnce(t.Context(), ender)
			runtime.ReadMemStats(&after)
			require.NoError(t, err)
			return int(after.Mallocs - before.Mallocs)
		}
		set("common", record.Status_PASSING)
		set("rare", record.Status_PASSING)
		for i := range many {
			create(fmt.Sprint(i), "common")
		}
		require.Greater(t, allocations(), many)

		create("new", "rare")
		hold(t, n, "0")
		set("unused", record.Status_CRITICAL)
		require.Less(t, allocations(), many/2)
		require.Len(t, sessions(t, n), many+1)

		set("rare", record.Status_CRITICAL)
		set("rare", record.Status_PASSING)
		allocations()
		require.NotContains(t, sessions(t, n), "new", "its check was learned from the changes")
		allocations()

		create("too late", "unused")
		allocations()
		require.Len(t, sessions(t, n), many)
	})
}
