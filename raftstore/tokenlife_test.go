package raftstore_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// expiringToken returns the command for a token whose secret is its id.
func expiringToken(id string, ttl time.Duration) *command.Acl {
	hash := sha256.Sum256([]byte(id))
	return &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: id, Sha256: hash[:], Ttl: int64(ttl)}
}

// lifeOf returns for how long a node still accepts a token.
func lifeOf(t *testing.T, s *raftstore.Store, id string) time.Duration {
	t.Helper()
	state, _ := s.FSM().ACL()
	if _, err := state.Authenticate(id, s.FSM().ClusterTime()); err != nil {
		return 0
	}
	return state.Token(id).Left(s.FSM().ClusterTime())
}

func TestAnExpiredTokenStaysExpired(t *testing.T) {
	type gap func(t *testing.T, n *raftstoretest.Node, backup snapshot.Source) *raftstoretest.Node
	const outage = 30 * time.Second
	gaps := map[string]gap{
		"restart": func(_ *testing.T, n *raftstoretest.Node, _ snapshot.Source) *raftstoretest.Node {
			n.Stop()
			time.Sleep(outage)
			n.Start()
			return n
		},
		"replay": func(t *testing.T, n *raftstoretest.Node, _ snapshot.Source) *raftstoretest.Node {
			n.Stop()
			require.NoError(t, os.RemoveAll(filepath.Join(n.Config.DataDir, "engine")))
			time.Sleep(outage)
			n.Start()
			return n
		},
		"restore": func(t *testing.T, n *raftstoretest.Node, backup snapshot.Source) *raftstoretest.Node {
			time.Sleep(outage)
			o := raftstore.RestoreOptions{By: acl.Unrestricted("test"), WithACL: true}
			_, err := n.Store.Restore(t.Context(), backup, o)
			require.NoError(t, err)
			return n
		},
		"offline restore": func(t *testing.T, n *raftstoretest.Node, backup snapshot.Source) *raftstoretest.Node {
			n.Stop()
			time.Sleep(outage)
			cfg := raftstoretest.Config(t, "alone")
			_, err := offline.Restore(t.Context(), cfg, backup, "")
			require.NoError(t, err)
			return raftstoretest.Start(t, cfg)
		},
	}
	for name, gap := range gaps {
		for _, format := range []uint32{logformat.First, logformat.V7} {
			t.Run(fmt.Sprint(name, " in format ", format), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					n := raftstoretest.NewInFormat(t, format, 1).Nodes[0]
					apply := func(p raftstore.Proposal) {
						_, err := n.Store.Apply(t.Context(), p)
						require.NoError(t, err)
					}
					end := time.Now().Add(time.Hour)
					apply(raftstore.Own("test", expiringToken("short", 20*time.Second)))
					apply(raftstore.Own("test", expiringToken("long", time.Hour)))
					var file bytes.Buffer
					_, _, err := n.Store.FSM().Backup(t.Context(), &file, 0, nil)
					require.NoError(t, err)
					backup, err := snapshot.NewReader(&file)
					require.NoError(t, err)
					check := func() {
						testkit.Eventually(t, "a ready node", func() error { return n.Store.Ready(t.Context()) })
						require.Zero(t, lifeOf(t, n.Store, "short"))
						require.WithinRange(t, time.Now().Add(lifeOf(t, n.Store, "long")),
							end.Add(-2*time.Second), end.Add(8*time.Second))
					}

					n = gap(t, n, backup)
					check()
					apply(raftstore.Own("test", fsmtest.Raise().Message))
					time.Sleep(5 * time.Second)
					state, _ := n.Store.FSM().ACL()
					require.Nil(t, state.Token("short"))
					gaps["restart"](t, n, nil)
					check()
				})
			})
		}
	}
}

// The leader's clock is behind that of this replica.
func TestSkewDoesNotEndANewToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := fsmtest.New(t)
		m.Do(fsmtest.Raise())
		time.Sleep(time.Hour)
		for id, age := range map[string]time.Duration{"new": 50 * time.Second, "old": 10 * time.Minute} {
			m.Do(fsmtest.Command{
				Type: command.Type_TYPE_ACL, Message: expiringToken(id, 10*time.Second),
				Stamp: 1, Wall: time.Now().Add(-age).UnixMicro(),
			})
		}
		state, _ := m.ACL()
		require.Equal(t, 10*time.Second, state.Token("new").Left(1))
		require.Zero(t, state.Token("old").Left(1))
	})
}
