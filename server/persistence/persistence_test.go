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

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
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
	require.ErrorContains(t, err, cfg.DataDir)
	require.True(t, second == nil)
}

func TestTheEngineOfANode(t *testing.T) {
	testkit.Long(t)
	backups := t.TempDir()
	cluster := servertest.NewCluster(t, servertest.WithConfig(func(c *config.Config) {
		c.Persistence.BackupDir = backups
	}))
	t.Setenv("GOTMPDIR", backups) // the suite saves backups in the TempDir of its subtests
	t.Run("leader", func(t *testing.T) { runSuite(t, emptyEngine(cluster.Leader())) })
	t.Run("follower", func(t *testing.T) { runSuite(t, emptyEngine(cluster.Followers()[0])) })
}

// emptyEngine deletes all data before each test of the suite, which is faster than a new cluster.
func emptyEngine(node *servertest.Server) func(*testing.T) persistence.Engine {
	return func(t *testing.T) persistence.Engine {
		t.Helper()
		e := node.Engine()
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
	}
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

func TestTokensSurviveTheWayThroughAnEmbeddedStore(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	backups := t.TempDir()
	path := filepath.Join(backups, "a.snap")
	s := servertest.New(t, servertest.WithTokens(), servertest.WithConfig(func(c *config.Config) {
		c.Persistence.BackupDir = backups
	}))
	require.NoError(t, s.Engine().Backup(path))
	e := openMemory(t)
	require.NoError(t, e.Restore(path))
	require.NoError(t, e.Backup(path))
	_, err := s.Client().Backups().Restore(t.Context(), []string{path}, client.RestoreOptions{WithACL: true})
	require.NoError(t, err)
	_, err = s.Client().Put(t.Context(), "a", nil)
	require.NoError(t, err)
}

func TestARegisteredInstanceReadsAsJSON(t *testing.T) {
	in := registry.Instance{Service: &record.Service{
		Name:    "web",
		Id:      "web-1",
		Address: "10.0.0.1",
		Port:    80,
		Tags:    []string{"a"},
		Meta:    []*record.Pair{{Key: "k", Value: "v"}},
	}}
	b, err := in.Bytes()
	require.NoError(t, err)
	require.JSONEq(t, `{"name":"web","id":"web-1","address":"10.0.0.1","port":80,"tags":["a"],"meta":{"k":"v"}}`,
		string(b))
}

func TestAnExportKeepsLargeNumbers(t *testing.T) {
	t.Parallel()
	const data = `{"id":9007199254740993}`
	e := openMemory(t).(persistence.Exporter)
	mustSetService(t, e, "web", data, 0)
	exported, err := e.ExportData()
	require.NoError(t, err)
	require.NoError(t, e.ImportData(exported))
	wantService(t, e, "web", data)
}
