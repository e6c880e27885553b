package compare

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/test/harness"
)

type konsul struct {
	processes
	access
	binary    string
	about     string
	addresses []string
	leader    string
	kind      string // a key of konsuls
	// management is the token for profiles.
	management string
	// padding follows keyPrefix in the keys.
	padding string
}

// konsuls are the kinds of Konsul clusters.
var konsuls = map[string]struct {
	// number is for hostsOf.
	number int
	// before selects the other binary.
	before bool
	// single sends each operation as one HTTP request, without the Go client.
	single bool
	api    loadgen.API
}{
	"konsul":             {number: 1},
	"konsul-v1":          {number: 5, single: true, api: loadgen.ConsulAPI},
	"konsul-before-v1":   {number: 31, before: true, single: true, api: loadgen.ConsulAPI},
	"konsul-before":      {number: 6, before: true},
	withBackup:           {number: 9, single: true},
	"konsul-http":        {number: 10, single: true},
	"konsul-before-http": {number: 11, before: true, single: true},
	withNonVoters:        {number: 14},
	withIncrements:       {number: 20},
	afterBackup:          {number: 21},
	fullHistory:          {number: 24},
}

// startKonsul starts the nodes. secure: with HTTPS, tokens, and TLS between them. extra
// is added to their environment.
func startKonsul(ctx context.Context, cfg *config, dir, kind string, secure bool, extra ...string) (*konsul, error) {
	binary := cfg.binary
	if konsuls[kind].before {
		binary = cfg.before
	}
	binary, err := filepath.Abs(binary)
	if err != nil {
		return nil, err
	}
	k := &konsul{binary: binary, about: output(binary, "version"), kind: kind, padding: cfg.padding()}
	hosts := hostsOf(cfg.network, numberOf(kind), cfg.size(), secure)
	if err := checkFree(hosts, "8500"); err != nil {
		return nil, err
	}
	env := []string{fmt.Sprint("KONSUL_BOOTSTRAP_EXPECT=", len(hosts)), "KONSUL_SYNC_WRITES=true"}
	if len(hosts) > 1 {
		env = append(env, "KONSUL_JOIN="+strings.Join(hosts, ":8500,")+":8500")
	}
	if cfg.joins != nil {
		join := strings.ReplaceAll(strings.Join(cfg.joins.members(0), ","), k.scheme(), "")
		env = append(env, "KONSUL_BOOTSTRAP_EXPECT=0", "KONSUL_JOIN="+join, "KONSUL_RAFT_NODE_ID="+hosts[0])
	}
	env = append(env, extra...)
	if secure {
		settings, err := k.secure(dir, hosts)
		if err != nil {
			return nil, err
		}
		env = append(env, settings...)
	}
	peers, err := k.peerAddresses(hosts, 7000, cfg.roundTrip)
	if err != nil {
		k.stop()
		return nil, err
	}
	for i, host := range hosts {
		k.addresses = append(k.addresses, k.scheme()+host+":8500")
		own := append([]string{"KONSUL_HOST=" + host, "KONSUL_RAFT_BIND_ADDR=" + host + ":7000"}, env...)
		own = append(own, "KONSUL_RAFT_ADVERTISE_ADDR="+peers[i])
		home := filepath.Join(dir, fmt.Sprint(i+1))
		if cfg.backup != "" {
			err = runTool(ctx, home, own, binary, "backup", "restore", cfg.backup, "--data-dir", "data")
		}
		if err == nil {
			err = k.add(home, own, cfg.command(i, binary, "agent")...)
		}
		if err != nil {
			k.stop()
			return nil, err
		}
	}
	_, err = k.findLeader(ctx)
	if err == nil && secure {
		err = k.restrict(ctx)
	}
	if err != nil {
		k.stop()
		return nil, fmt.Errorf("starting %s: %w", k.name(), err)
	}
	return k, nil
}

// secure creates certificates, the cluster's secret and the first token, and returns the settings
// that use them.
func (k *konsul) secure(dir string, hosts []string) ([]string, error) {
	a, err := newAccess(dir, hosts)
	if err != nil {
		return nil, err
	}
	k.access = *a
	secret := filepath.Join(dir, "cluster.key")
	token := filepath.Join(dir, "token")
	k.token = strings.TrimSpace(harness.NewSecret())
	k.management = k.token
	err = errors.Join(
		os.WriteFile(secret, []byte(harness.NewSecret()), 0o600),
		os.WriteFile(token, []byte(k.token), 0o600),
	)
	if err != nil {
		return nil, err
	}
	return []string{
		"KONSUL_TLS_CERT_FILE=" + k.cert, "KONSUL_TLS_KEY_FILE=" + k.key, "KONSUL_TLS_CLUSTER_KEY_FILE=" + secret,
		"KONSUL_ACL_ENABLED=true", "KONSUL_ACL_BOOTSTRAP_TOKEN_FILE=" + token,
	}, nil
}

// restrict replaces the management token with one for the keys of the load.
func (k *konsul) restrict(ctx context.Context) error {
	rules := map[string]any{"rules": map[string]any{"keys": map[string]string{keyPrefix: "write"}}}
	if err := k.request(ctx, http.MethodPut, k.leader+"/acl/policies/bench", rules, nil); err != nil {
		return err
	}
	var token struct {
		Secret string `json:"secret"`
	}
	body := map[string]any{"policies": []string{"bench"}}
	if err := k.request(ctx, http.MethodPost, k.leader+"/acl/tokens", body, &token); err != nil {
		return err
	}
	k.token = token.Secret
	return nil
}

func (k *konsul) findLeader(ctx context.Context) (int, error) {
	err := k.ready(ctx, func() error { return k.find(ctx) })
	return slices.Index(k.addresses, k.leader), err
}

func (k *konsul) raftTerm(ctx context.Context, address string) (uint64, error) {
	admin := k.access
	admin.token = k.management
	var status harness.Status
	err := admin.request(ctx, http.MethodGet, address+"/cluster/status", nil, &status)
	return status.Term, err
}

// find checks that every node is ready and records the leader.
func (k *konsul) find(ctx context.Context) error {
	for _, a := range k.addresses {
		if err := k.request(ctx, http.MethodGet, a+"/health/ready", nil, nil); err != nil {
			return err
		}
		var leader struct {
			API string `json:"api_address"`
		}
		if err := k.request(ctx, http.MethodGet, a+"/cluster/leader", nil, &leader); err != nil {
			return err
		}
		if leader.API == "" {
			return errors.New("no leader")
		}
		_, host, found := strings.Cut(leader.API, "://")
		if !found {
			host = leader.API
		}
		k.leader = k.scheme() + host
	}
	return nil
}

func (k *konsul) name() string    { return k.kind + k.suffix() }
func (k *konsul) version() string { return k.about }

func (k *konsul) connect(addresses []string, options clientOptions) (Target, error) {
	c, err := client.New(client.Config{Addresses: addresses, TLS: k.tls, Token: k.token,
		AutoIdempotency: options.idempotent})
	if err != nil {
		return nil, err
	}
	t := &loadgen.HTTPTarget{
		Addresses:  addresses,
		Prefix:     keyPrefix + k.padding,
		Stale:      options.stale,
		API:        konsuls[k.kind].api,
		Connection: options.connection,
		TLS:        k.tls,
		Token:      k.token,
	}
	if !konsuls[k.kind].single {
		t.Client = c
	}
	return konsulTarget{t, c}, nil
}

// konsulTarget adds the operations that need the Go client.
type konsulTarget struct {
	*loadgen.HTTPTarget
	// watcher has the watches, also if the load is single requests.
	watcher *client.Client
}

// Close implements Target.
func (t konsulTarget) Close() error {
	t.watcher.CloseIdleConnections()
	return t.HTTPTarget.Close()
}

// Swap implements Target.
func (t konsulTarget) Swap(ctx context.Context, key, index uint64, value []byte) (uint64, error) {
	name := t.KeyName(key)
	unchanged := client.CompareModifyIndex(name, "=", index)
	result, err := t.Client.Txn().If(unchanged).Then(client.OpSet(name, value)).Commit(ctx)
	if err == nil && !result.Succeeded {
		return 0, ErrCompareFailed
	}
	return result.Index, err
}

// WatchKey implements Target.
func (t konsulTarget) WatchKey(ctx context.Context, key uint64, started func(), received func(events int)) error {
	options := client.WatchOptions{Key: t.KeyName(key), OnStart: func(uint64) { started() }}
	for change, err := range t.watcher.Watch(ctx, options) {
		if err != nil {
			return err
		}
		received(len(change.Events))
	}
	return ctx.Err()
}

// HoldLock implements Target.
func (t konsulTarget) HoldLock(ctx context.Context, key string, ttl time.Duration) (func() bool, error) {
	lock, err := t.Client.Lock(ctx, key, client.LockOptions{TTL: ttl})
	if err != nil {
		return nil, err
	}
	return func() bool {
		lost := !lock.Held()
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		_ = lock.Unlock(canceled) // only ends the renewals
		return lost
	}, nil
}

// load describes how the operations are sent.
func (k *konsul) load() string {
	if konsuls[k.kind].single {
		return singleRequests
	}
	return sharedClient
}

func (k *konsul) members(turn int) []string { return turned(k.addresses, k.leader, turn) }

// output returns the first line that a program prints.
func output(argv ...string) string {
	b, _ := exec.Command(argv[0], argv[1:]...).CombinedOutput() // for the report only
	line, _, _ := strings.Cut(string(b), "\n")
	return strings.TrimSpace(line)
}
