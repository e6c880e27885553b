package hosts

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

// The settings for Consul and all timers are the defaults, except for register_service. pg_rewind
// lets a former primary return as a replica.
const patroniConfig = `
scope: pg
name: $NAME
consul:
  register_service: true
restapi:
  listen: $IP:8008
  connect_address: $IP:8008
bootstrap:
  dcs:
    postgresql: {use_pg_rewind: true}
  initdb: [data-checksums]
postgresql:
  listen: $IP:5432
  connect_address: $IP:5432
  bin_dir: $BIN
  data_dir: /var/lib/postgresql/data
  parameters: {unix_socket_directories: /var/lib/postgresql}
  pg_hba: [local all all trust, host all all samenet trust, host replication all samenet trust]
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
`

// patroniTTL is the default life of the leader's lock.
const patroniTTL = 30 * time.Second

// The primary stays when the leader of the servers is killed. A replica takes over when the
// primary's host is cut off, and again when the next primary's host is killed. Writers try all
// members all the time, also the one that is cut off, and never find two primaries.
func TestPatroniFailsOverWithoutTwoPrimaries(t *testing.T) {
	programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	require.NotEmpty(t, programs, "the test needs Debian's postgresql")
	bin := filepath.Dir(programs[len(programs)-1])
	f := startFleet(t, "/var/lib/postgresql")
	for _, h := range f.hosts {
		const file = "/var/lib/postgresql/patroni.yml"
		h.write("postgres", file, strings.NewReplacer("$NAME", h.name, "$IP", h.ip, "$BIN", bin).Replace(patroniConfig))
		h.start("patroni", as("postgres", "patroni", file)...)
	}
	w := startWriters(t, bin, f.hosts)
	first := w.awaitPrimary(1)
	awaitTags(t, first, without(f.hosts, first))

	refused := w.refusals(first)
	f.servers.Leader().Kill9()
	harness.Hold(t.Context(), patroniTTL+5*time.Second)
	require.Equal(t, refused, w.refusals(first), "writes that the primary refused after the kill of a server")
	w.requirePrimaries(first)
	awaitTags(t, first, without(f.hosts, first))

	f.network.Isolate(first.index)
	second := w.awaitPrimary(2)
	awaitTags(t, second, without(f.hosts, first, second))
	await(t, first.name+" to demote itself while it is cut off", func() error {
		got, err := w.query(t.Context(), first, "SELECT pg_is_in_recovery()")
		return errors.Join(err, same([]string{got}, []string{"t"}))
	})
	w.requirePrimaries(first, second)
	f.network.Heal()
	awaitTags(t, second, without(f.hosts, second))
	w.awaitReplication(second, without(f.hosts, second))

	second.kill()
	third := w.awaitPrimary(3)
	awaitTags(t, third, without(f.hosts, second, third))
	w.awaitReplication(third, without(f.hosts, second, third))
	w.requirePrimaries(first, second, third)
}

func without(hosts []*host, not ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return slices.Contains(not, h) })
}

// awaitTags waits until the DNS of a replica's agent has exactly these members under each tag.
func awaitTags(t *testing.T, primary *host, replicas []*host) {
	t.Helper()
	for tag, hosts := range map[string][]*host{"primary": {primary}, "replica": replicas} {
		var want []string
		for _, h := range hosts {
			want = append(want, h.ip)
		}
		name := tag + ".pg.service.consul"
		await(t, fmt.Sprint(name, " to be ", want), func() error {
			got, err := replicas[0].run("dig", "+short", "@127.0.0.1", "-p", "8600", name)
			return errors.Join(err, same(strings.Fields(got), want))
		})
	}
}

// writers has one writer for each member.
type writers struct {
	t    *testing.T
	psql string

	mu        sync.Mutex
	primaries []*host       // in the order of their writes; two at the same time alternate here
	since     time.Time     // when the last of them acknowledged its first write
	latest    time.Time     // when it acknowledged its latest write
	refused   map[*host]int // the number of failed writes
}

func startWriters(t *testing.T, bin string, hosts []*host) *writers {
	t.Helper()
	w := &writers{t: t, psql: filepath.Join(bin, "psql"), refused: map[*host]int{}}
	var wg sync.WaitGroup
	for _, h := range hosts {
		wg.Go(func() {
			for ctx := t.Context(); ctx.Err() == nil; harness.Hold(ctx, 250*time.Millisecond) {
				sent := time.Now()
				_, err := w.query(ctx, h,
					"CREATE TABLE IF NOT EXISTS writes (at timestamptz); INSERT INTO writes VALUES (now())")
				w.record(h, sent, err)
			}
		})
	}
	t.Cleanup(wg.Wait)
	return w
}

func (w *writers) query(ctx context.Context, h *host, sql string) (string, error) {
	return output(ctx, w.psql, "-XAtq", "-h", h.ip, "-U", "postgres", "-c", sql)
}

func (w *writers) record(h *host, sent time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch n := len(w.primaries); {
	case err != nil:
		w.refused[h]++
	case n > 0 && w.primaries[n-1] == h:
		w.latest = time.Now()
	case sent.After(w.since): // an earlier write may have ended before the last primary began
		if n > 0 {
			w.t.Logf("%s accepts a write %.1f s after %s",
				h.name, time.Since(w.latest).Seconds(), w.primaries[n-1].name)
		}
		w.primaries, w.since, w.latest = append(w.primaries, h), time.Now(), time.Now()
	}
}

func (w *writers) refusals(h *host) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.refused[h]
}

func (w *writers) history() []*host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.primaries)
}

// awaitPrimary returns the nth member that accepts writes.
func (w *writers) awaitPrimary(n int) *host {
	w.t.Helper()
	await(w.t, fmt.Sprint("primary number ", n), func() error {
		if len(w.history()) < n {
			return errors.New("no further member has accepted a write")
		}
		return nil
	})
	return w.history()[n-1]
}

// requirePrimaries fails the test unless these members accepted writes, strictly one after another.
func (w *writers) requirePrimaries(want ...*host) {
	w.t.Helper()
	names := func(hosts []*host) (names []string) {
		for _, h := range hosts {
			names = append(names, h.name)
		}
		return names
	}
	require.Equal(w.t, names(want), names(w.history()), "the members that accepted writes, in order")
}

// awaitReplication waits until the replicas have a write that the primary accepts from now on.
func (w *writers) awaitReplication(primary *host, replicas []*host) {
	w.t.Helper()
	now, err := w.query(w.t.Context(), primary, "SELECT now()")
	require.NoError(w.t, err)
	for _, h := range replicas {
		await(w.t, h.name+" to follow "+primary.name, func() error {
			got, err := w.query(w.t.Context(), h, "SELECT max(at) > '"+now+"' FROM writes")
			return errors.Join(err, same([]string{got}, []string{"t"}))
		})
	}
}
