package fsm_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// access applies a change of policies and tokens at a cluster time.
func access(m *Machine, now time.Duration, c *command.Acl) *command.Result {
	return m.At(now, command.Type_TYPE_ACL, c)
}

func policyOf(name, rules string) *command.Acl {
	return &command.Acl{Step: command.Acl_SET_POLICY, Id: name, Rules: rules}
}

// tokenOf makes a token whose secret is its id.
func tokenOf(id string, ttl time.Duration, policies ...string) *command.Acl {
	hash := sha256.Sum256([]byte(id))
	return &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: id, Sha256: hash[:], Ttl: int64(ttl), Policies: policies}
}

func mustCode(t *testing.T, res *command.Result, code command.Result_Code, name string) {
	t.Helper()
	if res.Code != code || res.Name != name || res.Succeeded != (code == command.Result_OK) {
		t.Errorf("answered %v, want %v %q", res, code, name)
	}
}

// mustAllow checks what the token with a secret may do with a key.
func mustAllow(t *testing.T, m *Machine, now time.Duration, secret, key string, want acl.Level, allowed bool) {
	t.Helper()
	state, _ := m.ACL()
	id, err := state.Authenticate(secret, int64(now))
	if got := err == nil && id.AllowsName(acl.Keys, []byte(key), want); got != allowed {
		t.Errorf("at %v %q may %v %q: %v (%v)", now, secret, want, key, got, err)
	}
}

// A request that waits for an index asks for the tokens as soon as it is woken.
func TestTheTokensAreNotOlderThanThePublishedIndex(t *testing.T) {
	m := New(t)
	const all = 300
	base := m.DB.Published() // every entry from here on makes a policy
	checked := make(chan error)
	go func() {
		for n := uint64(0); n < all; {
			n = m.DB.Published() - base
			if state, _ := m.ACL(); uint64(len(slices.Collect(state.Policies()))) < n {
				checked <- fmt.Errorf("%d policies after %d entries", len(slices.Collect(state.Policies())), n)
				return
			}
		}
		checked <- nil
	}()
	for i := range all {
		access(m, 1, policyOf(fmt.Sprint("p", i), `{}`))
	}
	if err := <-checked; err != nil {
		t.Error(err)
	}
}

// readerFunc is a function as an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// mustHaveTokens fails if a request would have to wait for the tokens.
func mustHaveTokens(t *testing.T, m *Machine, when string) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		m.ACL()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(time.Second):
		t.Errorf("requests wait for the tokens %s", when)
	}
}

// A leader sends a snapshot again if the follower's response was lost. The installation may take
// minutes, and the follower's tokens are current meanwhile.
func TestTokensAreAvailableWhileAKnownSnapshotIsInstalled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := New(t)
		m.Txn(Set("k", strings.Repeat("v", 2*snapshot.MaxHeaderBytes)))
		snap := snapshotOf(t, m).Reader()
		require.NoError(t, m.Restore(io.NopCloser(readerFunc(func(p []byte) (int, error) {
			mustHaveTokens(t, m, "during the installation")
			return snap.Read(p)
		}))))
	})
}

// A node that stops cancels the installation. Its last requests must end.
func TestTokensAreAvailableAfterACancelledInstallation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := New(t), Open(t, mvcc.Options{Dir: t.TempDir()})
		leader.Txn(Set("k", "v"))
		follower.StopSnapshots()
		require.ErrorIs(t, follower.Restore(snapshotOf(t, leader).Reader()), context.Canceled)
		follower.DB.Publish(leader.DB.Published()) // as for a change of members from the log
		mustHaveTokens(t, follower, "after the installation has failed")
	})
}

// Permissions follow each change at once, and a change wakes who waits for it.
func TestPermissionsFollowPoliciesAndTokens(t *testing.T) {
	m := New(t)
	_, before := m.ACL()
	mustCode(t, access(m, 1, policyOf("app", `{"keys":{"app/":"write"}}`)), command.Result_OK, "")
	select {
	case <-before:
	default:
		t.Error("a new policy is no change")
	}
	mustCode(t, access(m, 1, tokenOf("t", 0, "app", "none")), command.Result_ACL_NOT_FOUND, "none")
	mustCode(t, access(m, 1, tokenOf("t", 0, "app")), command.Result_OK, "")
	mustAllow(t, m, 1, "t", "app/x", acl.Write, true)
	mustAllow(t, m, 1, "t", "x", acl.Read, false)
	mustCode(t, access(m, 1, policyOf("app", `{"keys":{"app/":"read"}}`)), command.Result_OK, "")
	mustAllow(t, m, 1, "t", "app/x", acl.Write, false)
	mustCode(t, access(m, 1, &command.Acl{Step: command.Acl_DELETE_POLICY, Id: "app"}), command.Result_ACL_IN_USE, "t")
	other := sha256.Sum256([]byte("other"))
	mustCode(t, access(m, 1, &command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: "t", Sha256: other[:]}),
		command.Result_OK, "")
	mustAllow(t, m, 1, "t", "app/x", acl.Read, false)
	mustAllow(t, m, 1, "other", "app/x", acl.Read, true)
	mustAllow(t, m, 1, "", "app/x", acl.Read, false)
	mustCode(t, access(m, 1, policyOf(acl.Anonymous, `{"keys":{"app/":"read"}}`)), command.Result_OK, "")
	mustAllow(t, m, 1, "", "app/x", acl.Read, true)

	_, before = m.ACL()
	m.Txn(Set("k", "v"))
	select {
	case <-before:
		t.Error("a key is a change of policies or tokens")
	default:
	}
	mustCode(t, access(m, 1, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "t"}), command.Result_OK, "")
	mustAllow(t, m, 1, "other", "app/x", acl.Read, false)
	mustCode(t, access(m, 1, &command.Acl{Step: command.Acl_DELETE_POLICY, Id: "app"}), command.Result_OK, "")
}

// An expired token is refused before a tick removes it.
func TestTokensExpire(t *testing.T) {
	m := New(t)
	access(m, time.Second, tokenOf("short", time.Minute, acl.Management))
	access(m, time.Second, tokenOf("long", 0, acl.Management))
	mustAllow(t, m, time.Minute, "short", "k", acl.Write, true)
	mustAllow(t, m, time.Minute+time.Second, "short", "k", acl.Write, false)
	if at, ok := m.NextDeadline(); !ok || at != int64(time.Minute+time.Second) {
		t.Errorf("the next tick is for %v, %v", time.Duration(at), ok)
	}
	if ended := m.Tick(time.Hour); ended != 1 {
		t.Errorf("%d records ended", ended)
	}
	if state, _ := m.ACL(); state.TokenCount() != 1 || state.Token("long") == nil {
		t.Errorf("tokens %v", slices.Collect(state.Tokens()))
	}
}

// mustExpireIn waits until a token expires, and checks that this takes exactly the given time.
func mustExpireIn(t *testing.T, m *Machine, secret string, life time.Duration) {
	t.Helper()
	time.Sleep(life - 1)
	mustAllow(t, m, time.Duration(m.ClusterTime()), secret, "k", acl.Read, true)
	time.Sleep(time.Nanosecond)
	stopped, _ := m.Clock()
	mustAllow(t, m, time.Duration(stopped), secret, "k", acl.Read, false)
}

func TestAnOutageDoesNotExtendAToken(t *testing.T) {
	const life, stopped = 10 * time.Second, time.Second
	bubble.Test(t, func(t *testing.T) {
		m := New(t)
		access(m, stopped, tokenOf("t", life, acl.Management))
		mustExpireIn(t, m, "t", life)

		update := &command.Acl{Step: command.Acl_UPDATE_TOKEN, Id: "t", Policies: []string{acl.ReadOnly}}
		mustCode(t, access(m, stopped, update), command.Result_OK, "")
		mustAllow(t, m, stopped, "t", "k", acl.Read, false)
		require.NoError(t, m.Restore(snapshotOf(t, m).Reader()))
		mustAllow(t, m, stopped, "t", "k", acl.Read, false)

		// A new token gets its full life, even with the id and the deadline of the old one.
		access(m, stopped, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "t"})
		access(m, stopped, tokenOf("t", life, acl.Management))
		mustExpireIn(t, m, "t", life)
	})
}

func TestAnOutageDoesNotExtendATokenThatWasAppliedLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := New(t)
		access(m, time.Second, tokenOf("t", time.Minute, acl.Management))
		m.Tick(51 * time.Second)
		mustExpireIn(t, m, "t", 10*time.Second)
	})
}

func TestTheFirstTokenIsCreatedOnce(t *testing.T) {
	m := New(t)
	first := func(id string) *command.Acl {
		c := tokenOf(id, 0)
		c.Step = command.Acl_BOOTSTRAP
		return c
	}
	reset := func(id string) { access(m, 1, &command.Acl{Step: command.Acl_RESET, Id: id}) }
	mustCode(t, access(m, 1, first("a")), command.Result_OK, "")
	mustCode(t, access(m, 1, first("a")), command.Result_OK, "") // the proposer did not get the answer
	mustAllow(t, m, 1, "a", "k", acl.Write, true)
	mustCode(t, access(m, 1, first("b")), command.Result_ACL_BOOTSTRAPPED, "")
	// the last one
	mustCode(t, access(m, 1, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "a"}), command.Result_OK, "")
	mustCode(t, access(m, 1, first("b")), command.Result_ACL_BOOTSTRAPPED, "")
	reset("r")
	mustCode(t, access(m, 1, first("b")), command.Result_OK, "")
	reset("r") // proposed again after a crash
	mustCode(t, access(m, 1, first("c")), command.Result_ACL_BOOTSTRAPPED, "")
	reset("s")
	again := first("c")
	again.Sha256 = first("b").Sha256 // from the same file
	mustCode(t, access(m, 1, again), command.Result_OK, "")
	if state, _ := m.ACL(); state.TokenCount() != 1 || state.Token("c") == nil {
		t.Errorf("tokens %v", slices.Collect(state.Tokens()))
	}
}

// applyAll applies many commands in one batch.
func applyAll(m *Machine, n int, c func(i int) *command.Acl) []*command.Result {
	var logs []*raft.Log
	for i := range n {
		logs = append(logs, m.Entry(Command{Type: command.Type_TYPE_ACL, Message: c(i), Stamp: 1}))
	}
	return m.ApplyIn(logs, func() int { return n })
}

func TestLimitsOfPoliciesAndTokens(t *testing.T) {
	m := New(t)
	policies := applyAll(m, command.MaxPolicies+1, func(i int) *command.Acl { return policyOf(fmt.Sprint(i), "{}") })
	tokens := applyAll(m, command.MaxTokens+1, func(i int) *command.Acl { return tokenOf(fmt.Sprint(i), 0) })
	for i, last := range []*command.Result{policies[command.MaxPolicies], tokens[command.MaxTokens]} {
		if last.Code != command.Result_LIMIT || last.Limit != []uint64{command.MaxPolicies, command.MaxTokens}[i] {
			t.Errorf("one too many: %v", last)
		}
	}
	if policies[command.MaxPolicies-1].Code != command.Result_OK ||
		tokens[command.MaxTokens-1].Code != command.Result_OK {
		t.Error("the last one within the limit was refused")
	}
	mustCode(t, access(m, 1, policyOf("0", `{"acl":"read"}`)), command.Result_OK, "") // replaced
	first := tokenOf("first", 0)
	first.Step = command.Acl_BOOTSTRAP
	mustCode(t, access(m, 1, first), command.Result_OK, "")
}

func backupOf(t *testing.T, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, _, err := m.Backup(t.Context(), &b, 0, nil); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// mustBeSound checks that the records of a backup are consistent.
func mustBeSound(t *testing.T, file []byte) {
	t.Helper()
	r, err := snapshot.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	src := statecheck.Backup(r)
	for err == nil {
		_, err = src.Next()
	}
	if !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// A restore keeps the policies and tokens of the cluster, so that it gives nobody rights. With
// with_acl they are the backup's.
func TestRestoreAndTokens(t *testing.T) {
	from := New(t)
	access(from, time.Hour, policyOf("backup", `{"keys":{"":"read"}}`))
	access(from, time.Hour, tokenOf("in-the-backup", time.Hour, "backup"))
	from.Txn(Set("k", "v"))
	from.Tick(90 * time.Minute) // nothing is due there until then
	file := backupOf(t, from)
	for _, withACL := range []bool{false, true} {
		m := New(t)
		access(m, time.Minute, policyOf("cluster", `{"keys":{"":"read"}}`))
		access(m, time.Minute, tokenOf("short", 2*time.Hour, "cluster"))
		access(m, time.Minute, tokenOf("expired", time.Minute, "cluster"))
		access(m, time.Minute, tokenOf("forever", 0, "cluster"))
		_, before := m.ACL()
		steps := restoreSteps("r", file)
		steps[len(steps)-1].WithAcl = withACL
		for _, s := range steps {
			if res := m.At(time.Minute, command.Type_TYPE_RESTORE, s); res.Code != command.Result_OK {
				t.Fatalf("with_acl %v: %v", withACL, res)
			}
		}
		select {
		case <-before:
		default:
			t.Error("the restore is no change")
		}
		now := 30 * time.Minute
		mustAllow(t, m, now, "in-the-backup", "k", acl.Read, withACL)
		mustAllow(t, m, now, "short", "k", acl.Read, !withACL)
		mustAllow(t, m, now, "forever", "k", acl.Read, !withACL)
		mustAllow(t, m, now, "expired", "k", acl.Read, false)

		mustBeSound(t, backupOf(t, m))
		want := map[bool]int{false: 1, true: 0}[withACL] // tokens that never expire
		m.Tick(5 * time.Hour)
		if state, _ := m.ACL(); state.TokenCount() != want || len(slices.Collect(state.Policies())) != 1 {
			t.Errorf("with_acl %v: after all have expired there are %d tokens and %d policies",
				withACL, state.TokenCount(), len(slices.Collect(state.Policies())))
		}
	}
}

// A follower that gets a snapshot has the leader's tokens, and a replay of old entries never brings
// back a deleted one.
func TestTokensInSnapshotsAndReplays(t *testing.T) {
	m := New(t)
	access(m, 1, tokenOf("kept", 0, acl.ReadOnly))
	access(m, 1, tokenOf("deleted", 0, acl.ReadOnly))
	access(m, 1, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "deleted"})
	for _, l := range m.Log {
		m.ApplyBatch([]*raft.Log{l})
		mustAllow(t, m, 1, "deleted", "k", acl.Read, false)
		mustAllow(t, m, 1, "kept", "k", acl.Read, true)
	}
	follower := New(t)
	access(follower, 1, tokenOf("old", 0, acl.ReadOnly))
	if err := follower.Restore(io.NopCloser(bytes.NewReader(backupOf(t, m)))); err != nil {
		t.Fatal(err)
	}
	mustAllow(t, follower, 1, "old", "k", acl.Read, false)
	mustAllow(t, follower, 1, "kept", "k", acl.Read, true)
	if index := m.DB.Published(); follower.MustDigest(index) != m.MustDigest(index) {
		t.Error("the follower has another state")
	}
}
