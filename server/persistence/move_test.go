package persistence_test

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/persistence"
	"github.com/neogan74/konsul/server/servertest"
)

var moveSeed = flag.Uint64("seed", rand.Uint64(), "the seed of TestDataMovesBetweenEnginesAndNodes")

// The test waits for the end of each briefTTL, and ends long before a longTTL.
const (
	briefTTL = time.Second
	longTTL  = time.Hour
)

// storedKey is the expected state of a key.
type storedKey struct {
	value   string
	hasTTL  bool
	session string
}

// mover has the stores between which the data moves, and a model of that data.
type mover struct {
	t      *testing.T
	random *rand.Rand
	file   string // the newest backup
	dir    string // of the engine on disk
	nodes  []*servertest.Server

	keys     map[string]storedKey
	services map[string]string
	writes   int
}

// Only nodes can create TTLs of keys, sessions and locks. Engines must keep them consistent when
// they change these keys: a node checks all records of a backup.
func TestDataMovesBetweenEnginesAndNodes(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	t.Logf("-seed %d", *moveSeed)
	m := &mover{
		t: t, random: rand.New(rand.NewPCG(*moveSeed, 0)),
		file: filepath.Join(t.TempDir(), "backup.snap"), dir: t.TempDir(),
		nodes: append(slices.Clone(servertest.NewCluster(t).Nodes()), servertest.New(t)),
		keys:  map[string]storedKey{}, services: map[string]string{},
	}
	require.NoError(t, openMemory(t).Backup(m.file))
	for range testkit.Size(3, 20) {
		m.visitNode()
		for range 1 + m.random.IntN(2) {
			m.visitEngine()
		}
	}
	m.visitNode()
}

func (m *mover) sometimes() bool { return m.random.IntN(2) == 0 }

func (m *mover) key() string { return fmt.Sprint("key/", m.random.IntN(16)) }

// value returns a new value. Some are large, because the engine stores those in another way.
func (m *mover) value() string {
	m.writes++
	return fmt.Sprintf("%*d", m.random.IntN(6000), m.writes)
}

// visitEngine restores the backup in an embedded store, changes the data, and saves it again.
func (m *mover) visitEngine() {
	t := m.t
	cfg := persistence.Config{Enabled: m.random.IntN(3) > 0, SyncWrites: m.sometimes(), WALEnabled: true}
	if cfg.Enabled {
		cfg.Type, cfg.DataDir = "badger", m.dir
	}
	e := open(t, cfg)
	require.NoError(t, e.Restore(m.file))
	for range 3 {
		if cfg.Enabled && m.sometimes() {
			require.NoError(t, e.Close())
			e = open(t, cfg)
		}
		m.check(e)
		for range 4 {
			m.changeInEngine(e)
		}
	}
	require.NoError(t, e.SetService("brief", []byte("x"), briefTTL/5))
	require.NoError(t, e.Backup(m.file))
	require.NoError(t, e.Close())
}

func (m *mover) changeInEngine(e persistence.Engine) {
	key, value := m.key(), m.value()
	service := fmt.Sprint("service-", m.random.IntN(4))
	switch m.random.IntN(5) {
	case 0, 1: // removes the TTL, and keeps the lock
		require.NoError(m.t, e.Set(key, []byte(value)))
		m.keys[key] = storedKey{value: value, session: m.keys[key].session}
	case 2:
		other := m.key()
		require.NoError(m.t, e.BatchDelete([]string{key, other}))
		delete(m.keys, key)
		delete(m.keys, other)
	case 3:
		require.NoError(m.t, e.SetService(service, []byte(value), longTTL*time.Duration(m.random.IntN(2))))
		m.services[service] = value
	case 4:
		require.NoError(m.t, e.DeleteService(service))
		delete(m.services, service)
	}
}

// visitNode is visitEngine for a node, through its HTTP API.
func (m *mover) visitNode() {
	t := m.t
	ctx := testkit.Context(t)
	node := m.nodes[m.random.IntN(len(m.nodes))]
	c := node.Client()
	in, err := os.Open(m.file)
	require.NoError(t, err)
	defer in.Close()
	_, err = c.Backups().RestoreFrom(ctx, in, client.RestoreOptions{})
	require.NoError(t, err)
	if m.sometimes() {
		node.Stop()
		node.Start()
	}
	m.check(node.Engine())
	for entry, err := range c.List(ctx, client.ListOptions{}) {
		require.NoError(t, err)
		require.Equal(t, m.keys[entry.Key],
			storedKey{string(entry.Value), entry.ExpiresIn > 0, entry.Session}, entry.Key)
	}
	for range 16 {
		m.changeInNode(c)
	}

	// These two keys expire in the next engine.
	_, err = c.Put(ctx, "brief/key", nil, client.TTL(briefTTL))
	require.NoError(t, err)
	_, err = c.Acquire(ctx, "brief/lock", nil, m.newSession(c, briefTTL))
	if !errors.Is(err, client.ErrNotFound) { // on a busy machine, the session may have ended
		require.NoError(t, err)
	}

	out, err := os.Create(m.file)
	require.NoError(t, err)
	defer out.Close()
	require.NoError(t, c.Backups().Download(ctx, out, client.BackupOptions{}))
}

func (m *mover) newSession(c *client.Client, ttl time.Duration) string {
	s, err := c.CreateSession(m.t.Context(), client.SessionSpec{TTL: ttl, Behavior: client.DeleteKeys, LockDelay: -1})
	require.NoError(m.t, err)
	return s.ID
}

func (m *mover) changeInNode(c *client.Client) {
	ctx := m.t.Context()
	key, value := m.key(), m.value()
	holder := m.keys[key].session
	withTTL := m.sometimes()
	var err error
	switch {
	case withTTL:
		_, err = c.Put(ctx, key, []byte(value), client.TTL(longTTL))
		m.keys[key] = storedKey{value: value, hasTTL: true, session: holder}
	case holder == "":
		session := m.newSession(c, longTTL)
		_, err = c.Acquire(ctx, key, []byte(value), session)
		m.keys[key] = storedKey{value: value, session: session}
	default:
		err = c.DestroySession(ctx, holder)
		delete(m.keys, key)
	}
	require.NoError(m.t, err)
}

// check waits until the brief records have expired, and compares the others with the model.
func (m *mover) check(e persistence.Engine) {
	t := m.t
	testkit.Until(t, "the end of the brief TTLs", func() bool {
		brief, listErr := e.List("brief/")
		services, servicesErr := e.ListServices()
		return listErr == nil && servicesErr == nil && len(brief) == 0 && !slices.Contains(services, "brief")
	})
	wantList(t, e, "", slices.Sorted(maps.Keys(m.keys))...)
	for key, want := range m.keys {
		wantValue(t, e, key, want.value)
	}
	wantServices(t, e, slices.Sorted(maps.Keys(m.services))...)
	for name, data := range m.services {
		wantService(t, e, name, data)
	}
}
