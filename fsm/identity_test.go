package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// loginOf makes a login with the present version of its rule. The secret of the token is its id.
func loginOf(m *Machine, id, name string, replaces ...string) *command.Acl {
	state, _ := m.ACL()
	rule := state.LoginRule(acl.LoginRuleOf(name))
	c := tokenOf(id, time.Hour, rule.Policies...)
	c.Step, c.Name, c.RuleIndex, c.Replaces = command.Acl_LOGIN, name, rule.ModifyIndex, replaces
	return c
}

// signed returns a command that a token has authorized.
func signed(m *Machine, token string, t command.Type, message proto.Message) Command {
	state, _ := m.ACL()
	return Command{Type: t, Message: message, Token: token, TokenVersion: state.Of(token).Version}
}

// revokedAt returns the index in the marker of an owner; 0 if there is none.
func revokedAt(t *testing.T, m *Machine, owner string) uint64 {
	t.Helper()
	view, err := m.DB.View()
	require.NoError(t, err)
	defer view.Close()
	var marker record.Lease
	_, err = keys.Read(view, keys.RevokedKey(owner), &marker)
	require.NoError(t, err)
	return marker.RevokedAt
}

func TestOnlyTheOwnerAndOperatorsUseASession(t *testing.T) {
	m := New(t)
	access(m, 1, LoginRule("ci", "a", acl.ReadOnly))
	access(m, 1, loginOf(m, "old", "ci/shop"))
	access(m, 1, loginOf(m, "new", "ci/shop"))
	access(m, 1, tokenOf("shop", 0))
	same := acquire("k", "s")
	same.UnlessSame = true
	uses := []Command{
		{Type: command.Type_TYPE_SESSION_RENEW, Message: &command.SessionRenew{Id: "s"}},
		{Type: command.Type_TYPE_TXN, Message: &command.Txn{Then: []*command.Op{acquire("k", "s")}}},
		{Type: command.Type_TYPE_TXN, Message: &command.Txn{Then: []*command.Op{same}}},
		{
			Type: command.Type_TYPE_BATCH,
			Message: &command.Batch{
				Parts: []*command.Part{{Txn: &command.Txn{Then: []*command.Op{release("k", "s")}}}},
			},
		},
		{Type: command.Type_TYPE_SESSION_DESTROY, Message: &command.SessionDestroy{Id: "s"}},
	}
	for token, isOperator := range map[string]bool{"new": false, "shop": true} {
		m.Do(signed(m, "old", command.Type_TYPE_SESSION_CREATE, &command.SessionCreate{Id: "s"}))
		for _, use := range uses {
			require.Equal(t, command.Result_NOT_OWNER, m.Do(signed(m, "shop", use.Type, use.Message)).Code, "%v",
				use.Message)
			allowed := signed(m, token, use.Type, use.Message)
			allowed.Operator = isOperator
			require.Equal(t, command.Result_OK, m.Do(allowed).Code, "%v by %s", use.Message, token)
		}
	}
}

// The model has the stored records. This test has the decoded tokens, which requests use.
func TestLoginsReplaceTokensAndEndWithTheirRule(t *testing.T) {
	m := New(t)
	access(m, 1, LoginRule("ci", "a", acl.ReadOnly))
	access(m, 1, tokenOf("ci", 0, acl.ReadOnly))
	access(m, 1, loginOf(m, "first", "ci/shop"))
	refused := loginOf(m, "second", "ci/mail", "first")
	refused.Policies = []string{"none"}
	mustCode(t, access(m, 1, refused), command.Result_ACL_NOT_FOUND, "none")
	mustAllow(t, m, 1, "first", "k", acl.Read, true)

	access(m, 1, loginOf(m, "second", "ci/mail", "first"))
	access(m, 1, LoginRule("ci", "a", acl.ReadOnly))
	mustAllow(t, m, 1, "first", "k", acl.Read, false)
	mustAllow(t, m, 1, "second", "k", acl.Read, true)
	require.Zero(t, revokedAt(t, m, "ci/shop"), "a replacement")
	require.Zero(t, revokedAt(t, m, "ci/"), "an equal rule")

	late := loginOf(m, "late", "ci/shop")
	change := access(m, 1, LoginRule("ci", "b", acl.ReadOnly))
	require.Equal(t, change.Index, revokedAt(t, m, "ci/"))
	mustCode(t, access(m, 1, late), command.Result_ACL_NOT_FOUND, "ci")
	mustAllow(t, m, 1, "second", "k", acl.Read, false)
	mustAllow(t, m, 1, "ci", "k", acl.Read, true)
}

func TestTheLimitOfLoginRules(t *testing.T) {
	m := New(t)
	results := applyAll(m, acl.MaxLoginRules+1, func(i int) *command.Acl {
		return LoginRule(fmt.Sprint(i), "a", acl.ReadOnly)
	})
	mustCode(t, results[acl.MaxLoginRules-1], command.Result_OK, "")
	mustCode(t, results[acl.MaxLoginRules], command.Result_LIMIT, "")
	mustCode(t, access(m, 1, LoginRule("0", "b", acl.ReadOnly)), command.Result_OK, "")
}

// Login rules go with the tokens. Markers go with the sessions, whose indexes they refer to.
func TestRestoreOfLoginRulesAndRevocations(t *testing.T) {
	revoke := func(m *Machine, now time.Duration, rule string) uint64 {
		access(m, now, LoginRule(rule, "a", acl.ReadOnly))
		return access(m, now, LoginRule(rule, "b", acl.ReadOnly)).Index
	}
	from := New(t)
	index := revoke(from, time.Hour, "backup")
	for withACL, rule := range map[bool]string{false: "cluster", true: "backup"} {
		m := New(t)
		revoke(m, time.Minute, "cluster")
		steps := restoreSteps("r", backupOf(t, from))
		steps[len(steps)-1].WithAcl = withACL
		for _, s := range steps {
			require.Equal(t, command.Result_OK, m.At(time.Minute, command.Type_TYPE_RESTORE, s).Code)
		}
		mustBeSound(t, backupOf(t, m))
		state, _ := m.ACL()
		require.Len(t, slices.Collect(state.LoginRules()), 1)
		require.NotNil(t, state.LoginRule(rule))
		require.Zero(t, revokedAt(t, m, "cluster/"))

		m.Tick(time.Minute + command.RevokedFor - 1)
		require.Equal(t, index, revokedAt(t, m, "backup/"))
		m.Tick(time.Minute + command.RevokedFor)
		require.Zero(t, revokedAt(t, m, "backup/"))
	}
}

func TestAStatedNameCountsOnlyInAnEntryThatNeedsNoToken(t *testing.T) {
	m := New(t)
	access(m, 1, LoginRule("ci", "a", acl.Management))
	access(m, 1, loginOf(m, "signer", "ci/shop"))
	longest := strings.Repeat("n", wire.MaxAuthorLen)
	txn := &command.Txn{Then: []*command.Op{Set("k", "v")}}

	withToken := signed(m, "signer", command.Type_TYPE_TXN, txn)
	withToken.StatedName = longest
	m.Do(withToken)
	require.Equal(t, "ci/shop", m.Txn(Get("k")).Results[0].Author, "a stated name hides a token")

	m.Do(Command{Type: command.Type_TYPE_TXN, Message: txn, StatedName: longest})
	require.Equal(t, longest+wire.UnverifiedSuffix, m.Txn(Get("k")).Results[0].Author)
	mustBeSound(t, backupOf(t, m))
}

func TestARevocationIsInSnapshotsAndIncrements(t *testing.T) {
	m := New(t)
	name := "r/" + strings.Repeat("n", acl.MaxNameLen-2)
	access(m, 1, LoginRule("r", "a", acl.Management))
	access(m, 1, loginOf(m, "signer", name))
	m.Do(signed(m, "signer", command.Type_TYPE_SESSION_CREATE, &command.SessionCreate{Id: "s"}))
	large := Set("large", strings.Repeat("v", command.MaxValueLen))
	m.Do(signed(m, "signer", command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{large, acquire("k", "s")}}))
	require.Equal(t, name, m.Txn(Get("large")).Results[0].Author)
	index := access(m, 1, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "signer"}).Index
	mustBeSound(t, backupOf(t, m))

	follower := New(t)
	require.NoError(t, follower.Restore(snapshotOf(t, m).Reader()))
	require.Equal(t, index, revokedAt(t, follower, name))

	var increment bytes.Buffer
	_, _, err := m.Backup(t.Context(), &increment, index-1, nil)
	require.NoError(t, err)
	mustBeSound(t, increment.Bytes())
	versions := map[string]uint64{}
	for _, r := range ReadFile(t, increment.Bytes()).Records {
		versions[string(r.Key)] = r.Version
	}
	require.Equal(t, index, versions[string(keys.RevokedKey(name))])
}

// manyLogins creates the rule "ci" with n tokens. Their ids are as long as those that nodes choose.
func manyLogins(m *Machine, n int) {
	access(m, 1, LoginRule("ci", "a", acl.ReadOnly))
	applyAll(m, n, func(i int) *command.Acl { return loginOf(m, fmt.Sprintf("%016x", i), fmt.Sprint("ci/pod-", i)) })
}

// Logins get at most half of the tokens.
func BenchmarkRevokeLoginRule(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		m := New(b)
		manyLogins(m, command.MaxTokens/2)
		b.StartTimer()
		access(m, 1, LoginRule("ci", "b", acl.ReadOnly))
		b.StopTimer()
		m.Stop()
		b.StartTimer()
	}
}

func TestAGroupKeepsItsNewestRevocations(t *testing.T) {
	m := New(t)
	m.Do(Raise())
	stored, _ := keys.RevocationsOf("0")
	var want []uint64
	for i := 0; len(want) <= acl.MaxRevocations; i++ {
		name := fmt.Sprint(i)
		if group, hash := keys.RevocationsOf(name); bytes.Equal(group, stored) {
			want = append(want, hash)
			for range 2 {
				access(m, 1, tokenOf(name, 0))
				access(m, 1, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: name})
			}
		}
	}
	mustBeSound(t, backupOf(t, m))
	view, err := m.DB.View()
	require.NoError(t, err)
	defer view.Close()
	var group record.AclRevocations
	_, err = keys.Read(view, stored, &group)
	require.NoError(t, err)
	var got []uint64
	for _, name := range group.Names {
		got = append(got, name.Hash)
	}
	require.Equal(t, want[1:], got)
}
