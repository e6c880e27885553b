package persistence_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	internal "github.com/neogan74/konsul/internal/persistence"
	"github.com/neogan74/konsul/internal/persistence/enginetest"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/server/persistence"
	"github.com/neogan74/konsul/server/servertest"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestTheExampleOfTheGuide(t *testing.T) {
	t.Parallel()
	cfg := persistence.Config{Enabled: true, Type: "badger", DataDir: t.TempDir()}
	e, err := persistence.NewEngine(cfg, nil)
	require.NoError(t, err)
	defer e.Close()
	require.IsType(t, &persistence.BadgerEngine{}, e)
	require.Implements(t, (*persistence.Exporter)(nil), e)
	second, err := persistence.NewEngine(cfg, nil)
	require.ErrorIs(t, err, persistence.ErrLocked)
	require.True(t, second == nil)
}

func TestTheEngineOfAFollower(t *testing.T) {
	testkit.Long(t)
	backups := t.TempDir()
	cluster := servertest.NewCluster(t, servertest.WithConfig(func(c *config.Config) {
		c.Persistence.BackupDir = backups
	}))
	follower := cluster.Followers()[0]
	t.Setenv("GOTMPDIR", backups) // the suite saves backups in the TempDir of its subtests
	enginetest.Run(t, func(t *testing.T) internal.Engine {
		e := follower.Engine()
		keys, err := e.List("")
		require.NoError(t, err)
		for batch := range slices.Chunk(keys, persistence.MaxOps) {
			require.NoError(t, e.BatchDelete(batch))
		}
		services, err := e.ListServices()
		require.NoError(t, err)
		for _, name := range append(services, "web") { // which may have expired
			require.NoError(t, e.DeleteService(name))
		}
		return e
	})
}

func TestBackupsFollowTheOptionsOfTheNode(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	key := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(key, []byte(encryption.NewKeyLine()), 0o600))
	s := servertest.New(t, servertest.WithConfig(func(c *config.Config) {
		c.Persistence.BackupDir = backups
		c.Persistence.Encryption.KeyFile = key
	}))
	e := s.Engine()
	path := filepath.Join(backups, "a.snap")
	require.NoError(t, e.Set("a", []byte("saved")))
	require.NoError(t, e.Backup(path))
	require.ErrorIs(t, e.Backup(key), persistence.ErrBadPath)
	require.ErrorIs(t, e.Backup("scheduled/konsul-1.snap"), persistence.ErrBadPath)

	withoutKey := persistence.NewMemoryEngine()
	defer withoutKey.Close()
	require.ErrorContains(t, withoutKey.Restore(path), "encrypted")

	require.NoError(t, e.Delete("a"))
	require.NoError(t, e.Restore(path))
	entry, err := s.Client().Get(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "saved", string(entry.Value))
}

func TestAnEngineClosesWithItsNode(t *testing.T) {
	t.Parallel()
	s := servertest.New(t)
	require.NoError(t, s.Engine().Close(), "does not affect the next engine")
	e := s.Engine()
	var wg sync.WaitGroup
	for _, call := range []func() error{
		func() error { return e.Set("a", nil) },
		func() error { return e.Backup("a.snap") },
		func() error { _, err := e.List(""); return err },
		func() error { _, err := e.BeginTx(); return err },
	} {
		require.NoError(t, call())
		wg.Go(func() {
			err := call()
			for err == nil {
				err = call()
			}
			if !errors.Is(err, persistence.ErrOutcomeUnknown) {
				assert.ErrorIs(t, err, persistence.ErrClosed)
			}
			assert.ErrorIs(t, call(), persistence.ErrClosed)
		})
	}
	s.Stop()
	wg.Wait()
}

func TestAnEngineWithoutAMajorityIsUnavailable(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	cluster := servertest.NewCluster(t)
	for _, s := range cluster.Nodes() {
		s.Stop()
	}
	alone := cluster.Nodes()[0]
	alone.Start()
	var wg sync.WaitGroup
	wg.Go(func() { assert.ErrorIs(t, alone.Engine().Set("a", nil), persistence.ErrUnavailable) })
	_, err := alone.Engine().Get("a")
	assert.ErrorIs(t, err, persistence.ErrUnavailable)
	wg.Wait()
}
