package raftstore_test

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// firstToken proposes a first token whose secret is its id.
func firstToken(t *testing.T, n *raftstoretest.Node, id string) command.Result_Code {
	t.Helper()
	hash := sha256.Sum256([]byte(id))
	res, err := n.Store.Apply(t.Context(),
		raftstore.Own("test", &command.Acl{Step: command.Acl_BOOTSTRAP, Id: id, Sha256: hash[:]}))
	if err != nil {
		t.Fatal(err)
	}
	return res.Code
}

func mustManage(t *testing.T, n *raftstoretest.Node, secret string) {
	t.Helper()
	testkit.Eventually(t, "the first token", func() error {
		state, _ := n.Store.FSM().ACL()
		id, err := state.Authenticate(secret, 0)
		if err == nil && !id.Allows(acl.ACL, acl.Write) {
			return errors.New("the first token does not allow everything")
		}
		return err
	})
}

// A request in the data directory of a stopped node lets the running cluster accept one more first
// token, once.
func TestResetOfTheFirstToken(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		if code := firstToken(t, c.Nodes[0], "lost"); code != command.Result_OK {
			t.Fatal(code)
		}
		n := c.Nodes[1]
		if err := offline.ResetACL(n.Config, nil); !errors.Is(err, raftstore.ErrLocked) {
			t.Errorf("of a running node: %v", err)
		}
		n.Stop()
		for range 2 {
			if err := offline.ResetACL(n.Config, nil); err != nil {
				t.Fatal(err)
			}
		}
		n.Start()
		testkit.Eventually(t, "the request to be removed", func() error {
			_, err := os.Stat(filepath.Join(n.Config.DataDir, "acl-reset"))
			if errors.Is(err, os.ErrNotExist) {
				return nil
			}
			return errors.Join(errors.New("the request is still there"), err)
		})
		if code := firstToken(t, n, "found"); code != command.Result_OK {
			t.Errorf("after the reset: %v", code)
		}
		n.Stop()
		n.Start() // without a request
		if code := firstToken(t, n, "found-again"); code != command.Result_ACL_BOOTSTRAPPED {
			t.Errorf("after a start without a request: %v", code)
		}
		mustManage(t, c.Nodes[0], "found")
		if err := offline.ResetACL(raftstoretest.Config(t, "none"), nil); !errors.Is(err, raftstore.ErrBadConfig) {
			t.Errorf("without a data directory: %v", err)
		}
	})
}

// Every node of a new cluster may have the first token in its configuration. A ready node has it.
func TestTheFirstTokenOfTheConfiguration(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.BootstrapToken = sha256.Sum256([]byte("configured"))
			cfg.BootstrapSignInKey = acl.SignInKey("configured")
		})
		for _, n := range c.Nodes {
			if err := n.Store.Ready(testkit.Context(t)); err != nil {
				t.Fatal(err)
			}
			if state, _ := n.Store.FSM().ACL(); !state.Bootstrapped {
				t.Errorf("%s is ready without the token", n.ID)
			}
			mustManage(t, n, "configured")
		}
		state, _ := c.Leader().Store.FSM().ACL()
		require.Equal(t, 1, state.TokenCount())
		for token := range state.Tokens() {
			require.Equal(t, acl.SignInKey("configured"), token.SignInKey)
		}
	})
}

// Each node may have a revoked secret in its configuration, and may start before it has the reset.
func TestAResetRevivesNoTokenOfTheConfiguration(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		revoked, next := sha256.Sum256([]byte("revoked")), sha256.Sum256([]byte("next"))
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.BootstrapToken = revoked })
		n := c.Nodes[0]
		mustManage(t, n, "revoked")
		state, _ := n.Store.FSM().ACL()
		for token := range state.Tokens() {
			_, err := n.Store.Apply(t.Context(),
				raftstore.Own("test", &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: token.ID}))
			require.NoError(t, err)
		}
		restart := func(n *raftstoretest.Node) *acl.State {
			n.Start()
			testkit.Eventually(t, "a ready node", func() error { return n.Store.Ready(testkit.Context(t)) })
			state, _ := n.Store.FSM().ACL()
			return state
		}
		n.Stop()
		require.NoError(t, offline.ResetACL(n.Config, nil))
		require.Zero(t, restart(n).TokenCount())
		c.Nodes[1].Stop()
		require.Zero(t, restart(c.Nodes[1]).TokenCount())

		n.Stop()
		require.NoError(t, offline.ResetACL(n.Config, next[:]))
		require.Equal(t, 1, restart(n).TokenCount())
		mustManage(t, c.Nodes[2], "next")
	})
}

// The first start from a backup has its tokens; a restore into a running cluster keeps the
// cluster's, unless the backup's are asked for.
func TestRestoresAndTokens(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		old := raftstoretest.New(t, 1)
		raftstoretest.Init(t, old, "old")
		firstToken(t, old.Nodes[0], "of-the-backup")
		full := raftstoretest.Save(t, old.Nodes[0], 0)
		src, err := raftstoretest.Chain(t, full).Source(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		cfg := raftstoretest.Config(t, "new")
		if _, err := offline.Restore(t.Context(), cfg, src, ""); err != nil {
			t.Fatal(err)
		}
		mustManage(t, raftstoretest.Start(t, cfg), "of-the-backup")

		c := raftstoretest.New(t, 3)
		firstToken(t, c.Nodes[0], "of-the-cluster")
		restore(t, c.Nodes[1], full)
		for _, n := range c.Nodes {
			mustManage(t, n, "of-the-cluster")
		}
		src, err = raftstoretest.Chain(t, full).Source(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		withACL := raftstore.RestoreOptions{By: acl.Unrestricted("test"), WithACL: true}
		if _, err := c.Nodes[2].Store.Restore(t.Context(), src, withACL); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			mustManage(t, n, "of-the-backup")
			if state, _ := n.Store.FSM().ACL(); state.TokenCount() != 1 {
				t.Errorf("%s has %d tokens", n.ID, state.TokenCount())
			}
		}
	})
}

func TestAForwardedCommandKeepsItsIdentity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, follower := c.Leader(), c.Followers()[0]
		as := func(id, policy string, m proto.Message) command.Result_Code {
			hash := sha256.Sum256([]byte(id))
			create := &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: id, Sha256: hash[:], Policies: []string{policy}}
			_, err := leader.Store.Apply(t.Context(), raftstore.Own("test", create))
			require.NoError(t, err)
			state, _ := leader.Store.FSM().ACL()
			res, err := follower.Store.Apply(t.Context(),
				raftstore.Proposal{Command: m, By: state.Of(id)})
			require.NoError(t, err)
			return res.Code
		}
		destroy := &command.SessionDestroy{Id: "s"}
		require.Equal(t, command.Result_OK, as("shop", acl.ReadOnly, &command.SessionCreate{Id: "s"}))
		require.Equal(t, command.Result_NOT_OWNER, as("mail", acl.ReadOnly, destroy))
		require.Equal(t, command.Result_OK, as("operator", acl.Management, destroy))
	})
}

func TestAProposalWithoutAnIdentityIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 2)
		leader := c.Leader().Store
		before := leader.CommitIndex()
		for name, by := range map[string]*acl.Identity{
			"nil":              nil,
			"zero":             {},
			"only permissions": {Permissions: acl.Unrestricted("test").Permissions},
			"an empty cause":   acl.Unrestricted(""),
		} {
			for _, n := range c.Nodes {
				_, err := n.Store.Apply(t.Context(), raftstore.Proposal{Command: raftstoretest.Set("k", "v"), By: by})
				require.ErrorIs(t, err, command.ErrNoIdentity, name)
			}
		}
		require.Equal(t, before, leader.CommitIndex())
	})
}
