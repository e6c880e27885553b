package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/config"
)

func TestWhatIsRefused(t *testing.T) {
	for _, c := range []struct {
		name string
		yaml string
		args []string
		want []string // parts of the message; the first is the key
	}{
		{"unknown section", "htp: {port: 1}", nil, []string{"htp (file", "did you mean http?"}},
		{"key outside its section", "bind_addr: 'x:1'", nil, []string{"bind_addr", "did you mean raft.bind_addr?"}},
		{"a key in both forms", "http.port: 1\nhttp: {port: 1}", nil, []string{"http.port", "given twice"}},
		{"a star without quotes", "http.allowed_hosts: *", nil, []string{"put quotes around"}},
		{"a dash without quotes", "audit.file: -", nil, []string{"put quotes around"}},
		{"section as a value", "http: 8500", nil, []string{"http (file", "is a section"}},
		{"value as a section", "http: {port: {a: 1}}", nil, []string{"http.port (file", "is a value"}},
		{"not YAML", "http: [", nil, []string{"--config", "not valid YAML"}},
		{"two documents", "log: {level: info}\n---\nacl: {enabled: true}", nil, []string{"line 2: a second document"}},
		{"less indentation", "  log: {level: info}\nacl: {enabled: true}", nil, []string{"not valid YAML"}},
		{"the key null", "null: {enabled: true}", nil, []string{"unknown key"}},
		{"a tag", "log: {level: !env info}", nil, []string{"line 1: tags are not supported"}},
		{"duplicate key", "log: {level: info}\nlog: {level: warn}", nil, []string{"not valid YAML"}},
		{"number for text", "raft: {node_id: 007}", nil, []string{"raft.node_id", "put it in quotes"}},
		{
			"yes for true", "persistence: {sync_writes: yes}", nil,
			[]string{"persistence.sync_writes", "not true or false"},
		},
		{
			"encryption without a key", "persistence: {encryption: {enabled: true}}", nil,
			[]string{"persistence.encryption.enabled", "konsul keygen"},
		},
		{
			"a key without encryption", "persistence: {encryption: {enabled: false, key_file: k}}", nil,
			[]string{"persistence.encryption.enabled", "remove key_file"},
		},
		{
			"number without a unit", "raft: {snapshot_interval: 30}", nil,
			[]string{"raft.snapshot_interval", "a duration with a unit"},
		},
		{"list for a scalar", "http: {port: [1]}", nil, []string{"http.port", "not a whole number"}},
		{"scalar for a list", "raft: {join: 7}", nil, []string{"raft.join", "not a list"}},
		{"flag twice", "", []string{"--port=1", "--http-port=2"}, []string{"http.port", "given twice"}},
		{"port out of range", "", []string{"--port=65536"}, []string{"http.port", "not a port"}},
		{"a datacenter that is no label", "", []string{"--datacenter=dc.1"}, []string{"datacenter", "must be"}},
		{"a node's name with a slash", "", []string{"--node-name=a/b"}, []string{"node.name", "without a slash"}},
		{"metadata without a value", "", []string{"--node-meta=rack"}, []string{"node.meta", "must be key=value"}},
		{
			"metadata that the node sets", "", []string{"--node-meta=consul-version=2"},
			[]string{"node.meta", "set by the node itself"},
		},
		{"metadata twice", "", []string{"--node-meta=a=1,a=2"}, []string{"node.meta", "twice"}},
		{"a long drain", "", []string{"--drain-delay=1h"}, []string{"drain_delay", "5m"}},
		{
			"a link without a node", "", []string{"--http-console-links=http://a:1"},
			[]string{"http.console_links", "NODE-ID="},
		},
		{
			"a short least TTL", "", []string{"--session-ttl-min=1ms"},
			[]string{"session_ttl_min", "less than the minimum of 1s"},
		},
		{"a DNS address without a port", "", []string{"--dns-addr=127.0.0.1"}, []string{"dns.addr", "not host:port"}},
		{"a datacenter in upper case", "", []string{"--datacenter=DC1"}, []string{"datacenter", "must be"}},
		{
			"a long datacenter", "", []string{"--datacenter=" + strings.Repeat("d", 64)},
			[]string{"datacenter", "must be"},
		},
		{
			"a long node id", "", []string{"--raft-node-id=" + strings.Repeat("n", 129)},
			[]string{"raft.node_id", "must be"},
		},
		{
			"a long metadata key", "", []string{"--node-meta=" + strings.Repeat("k", 129) + "=v"},
			[]string{"node.meta", "must be"},
		},
		{"a DNS domain with five labels", "dns: {domain: a.b.c.d.e}", nil, []string{"dns.domain", "not a domain"}},
		{"a DNS domain with an empty label", "dns: {domain: a..}", nil, []string{"dns.domain", "not a domain"}},
		{
			"a DNS domain with a long label", "", []string{"--dns-domain=a." + strings.Repeat("b", 64)},
			[]string{"dns.domain", "not a domain"},
		},
		{"a DNS domain with a space", "dns: {domain: 'a b'}", nil, []string{"dns.domain", "not a domain"}},
		{
			"a recursor by name", "", []string{"--dns-recursors=192.0.2.1,dns.example:53"},
			[]string{"dns.recursors", "dns.example:53", "not an IP address"},
		},
		{
			"itself as recursor", "", []string{"--dns-recursors=127.0.0.1:8600"},
			[]string{"dns.recursors", "is this node"},
		},
		{
			"a negative TTL of answers", "", []string{"--dns-ttl=-1s"},
			[]string{"dns.ttl", "must not be negative"},
		},
		{"no host", "http: {host: ''}", nil, []string{"http.host", "0.0.0.0"}},
		{
			"everywhere without an address for others", "", []string{"--host=0.0.0.0", "--join=a:1"},
			[]string{"http.advertise_addr", "must be set"},
		},
		{
			"advertise everywhere", "", []string{"--http-advertise-addr=0.0.0.0:1"},
			[]string{"http.advertise_addr", "not an address"},
		},
		{
			"advertise port 0", "", []string{"--raft-advertise-addr=h:0"},
			[]string{"raft.advertise_addr", "port other than 0"},
		},
		{
			"raft advertises everywhere", "", []string{"--raft-advertise-addr=[::]:7000"},
			[]string{"raft.advertise_addr", "not an address"},
		},
		{
			"raft everywhere without an address for others", "", []string{"--raft-bind-addr=0.0.0.0:7000"},
			[]string{"raft.advertise_addr", "must be set"},
		},
		{
			"raft address without a port", "", []string{"--raft-bind-addr=localhost"},
			[]string{"raft.bind_addr", "not host:port"},
		},
		{
			"one port for both", "", []string{"--raft-bind-addr=127.0.0.1:8500"},
			[]string{"raft.bind_addr", "already used by the API"},
		},
		{
			"backups among the data", "", []string{"--data-dir=./d", "--persistence-backup-dir=d/"},
			[]string{"persistence.backup_dir (flag", "is persistence.data_dir (./d)"},
		},
		{
			"a destination among the data", "", []string{"--data-dir=./d", "--backup-destination=d"},
			[]string{"backup.destination (flag", "is persistence.data_dir"},
		},
		{
			"a destination of another kind", "", []string{"--backup-destination=gs://bucket"},
			[]string{"backup.destination", "s3://BUCKET/PREFIX"},
		},
		{
			"increments alone", "", []string{"--backup-increment-interval=10s", "--backup-schedule=0s"},
			[]string{"backup.schedule", "need full backups"},
		},
		{
			"data below the backups", "", []string{"--data-dir=/srv/a/data", "--persistence-backup-dir=/srv"},
			[]string{"persistence.backup_dir", "contains persistence.data_dir"},
		},
		{
			"data below the root", "", []string{"--persistence-backup-dir=/"},
			[]string{"persistence.backup_dir", "contains persistence.data_dir"},
		},
		{
			"backups below the data", "", []string{"--data-dir=.", "--persistence-backup-dir=./raft/b"},
			[]string{
				"persistence.backup_dir (flag", "./raft/b is among the node's own files in persistence.data_dir (.)",
			},
		},
		{"unknown type", "", []string{"--persistence-type=rocks"}, []string{"persistence.type", "badger, memory"}},
		{
			"no write-ahead log", "", []string{"--persistence-wal-enabled=false"},
			[]string{"persistence.wal_enabled", "Raft log is the write-ahead log"},
		},
		{
			"memory that joins", "", []string{"--persistence-type=memory", "--join=a:1"},
			[]string{"persistence.type", "raft.join"},
		},
		{
			"memory among three", "", []string{"--persistence-enabled=false", "--bootstrap-expect=3"},
			[]string{"persistence.enabled", "raft.bootstrap_expect"},
		},
		{
			"small memtable", "", []string{"--persistence-badger-memtable-size=7MB"},
			[]string{"persistence.badger.memtable_size", "less than the minimum of 8MB"},
		},
		{"three without join", "", []string{"--bootstrap-expect=3"}, []string{"raft.bootstrap_expect", "raft.join"}},
		{
			"a cluster of its own beside one to join", "", []string{"--bootstrap-expect=1", "--join=a:1"},
			[]string{"raft.bootstrap_expect", "leave it out"},
		},
		{"negative expect", "", []string{"--bootstrap-expect=-1"}, []string{"raft.bootstrap_expect", "negative"}},
		{"join with a path", "", []string{"--join=http://a:1/kv"}, []string{"raft.join", "not host:port"}},
		{"join with a password", "", []string{"--join=http://u:p@a:1"}, []string{"raft.join"}},
		{
			"allowed host with a port", "", []string{"--http-allowed-hosts=konsul.example:8500"},
			[]string{"http.allowed_hosts", "leave out the scheme and the port"},
		},
		{
			"excluded pattern", "", []string{"--persistence-history-exclude=a/,secret/*"},
			[]string{"persistence.history_exclude", "no wildcards"},
		},
		{
			"console link for a pattern", "", []string{"--http-console-links=*=http://lb:8500"},
			[]string{"http.console_links", "NODE-ID"},
		},
		{"log level", "", []string{"--log-level=loud"}, []string{"log.level", "trace, debug"}},
		{
			"Raft open to others", "", []string{"--raft-bind-addr=10.0.0.1:7000"},
			[]string{"raft.bind_addr", "konsul keygen --cluster", "tls.cluster_key_file", "permissive"},
		},
		{
			"a certificate without its key", "", []string{"--tls-peer-cert-file=c", "--tls-peer-ca-file=a"},
			[]string{"tls.peer.key_file", "must be set"},
		},
		{
			"a secret and certificates", "",
			[]string{
				"--tls-cluster-key-file=s", "--tls-peer-cert-file=c", "--tls-peer-key-file=k", "--tls-peer-ca-file=a",
			}, []string{"tls.cluster_key_file", "together"},
		},
		{
			"permissive without a secret", "", []string{"--tls-peer-mode=permissive"},
			[]string{"tls.peer.mode", "tls.cluster_key_file"},
		},
		{"unknown mode", "", []string{"--tls-peer-mode=lax"}, []string{"tls.peer.mode", "strict, permissive"}},
		{"a certificate without its key", "", []string{"--tls-cert-file=c"}, []string{"tls.cert_file", "tls.key_file"}},
		{"a key without its certificate", "", []string{"--tls-key-file=k"}, []string{"tls.key_file", "tls.cert_file"}},
		{
			"client certificates without HTTPS", "", []string{"--tls-client-ca-file=a"},
			[]string{"tls.client_ca_file", "tls.cert_file"},
		},
		{
			"optional client certificates of nobody", "", []string{"--tls-client-auth=optional"},
			[]string{"tls.client_auth", "tls.client_ca_file"},
		},
		{
			"tokens without a secret for nodes", "", []string{"--acl-enabled"},
			[]string{"acl.enabled", "konsul keygen --cluster cluster.key", "tls.cluster_key_file"},
		},
		{
			"tokens beside an open port", "",
			[]string{"--acl-enabled", "--raft-bind-addr=10.0.0.1:7000", "--tls-insecure"},
			[]string{"acl.enabled", "tls.cluster_key_file"},
		},
		{
			"tokens during the change to TLS", "",
			[]string{"--acl-enabled", "--tls-cluster-key-file=s", "--tls-peer-mode=permissive"},
			[]string{"acl.enabled", "strict"},
		},
		{
			"a first token for nothing", "", []string{"--acl-bootstrap-token-file=t"},
			[]string{"acl.bootstrap_token_file", "acl.enabled"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := load(t, c.yaml, nil, c.args...)
			require.ErrorIs(t, err, config.ErrInvalid)
			for _, want := range c.want {
				require.ErrorContains(t, err, want)
			}
		})
	}
}

func TestVariablesOfKubernetesServicesAreIgnored(t *testing.T) {
	var env []string
	for _, service := range []string{"KONSUL", "KONSUL_UI", "KONSUL_HTTP", "KONSUL_0_DNS"} {
		for _, variable := range []string{
			"SERVICE_HOST=10.0.0.1", "SERVICE_PORT=80", "SERVICE_PORT_DNS_UDP=53", "PORT=tcp://10.0.0.1:80",
			"PORT=udp://[fd00::1]:53",
			"PORT_80_TCP=tcp://10.0.0.1:80", "PORT_80_TCP_PROTO=tcp", "PORT_53_UDP_PORT=53",
			"PORT_9_SCTP_ADDR=10.0.0.1",
		} {
			env = append(env, service+"_"+variable)
		}
	}
	r, err := load(t, "http: {port: 8510}", env)
	require.NoError(t, err)
	require.Equal(t, 8510, r.HTTP.Port)
	for _, wrong := range []string{
		"KONSUL_HTTP_PORT=8500", "KONSUL_PROT=8500", "KONSUL_PORT=http://a:1", "KONSUL_SERVICE_HOSTS=a",
	} {
		_, err := load(t, "", append(env, wrong))
		name, _, _ := strings.Cut(wrong, "=")
		require.ErrorContains(t, err, name)
	}
}

func TestWhatIsTaken(t *testing.T) {
	for name, args := range map[string][]string{
		"memory alone":         {"--persistence-type=memory"},
		"memory without a log": {"--persistence-enabled=false", "--persistence-wal-enabled=false"},
		"tokens in memory":     {"--acl-enabled", "--persistence-type=memory"},
		"tokens and certificates": {
			"--acl-enabled", "--tls-peer-cert-file=c", "--tls-peer-key-file=k", "--tls-peer-ca-file=a",
		},
		"everywhere, advertised": {
			"--host=0.0.0.0", "--acl-enabled=false", "--join=a:1", "--http-advertise-addr=me:8500",
		},
		"tokens and the secret": {
			"--acl-enabled", "--raft-bind-addr=10.0.0.1:7000", "--tls-cluster-key-file=s",
		},
		"everywhere, single node":               {"--host=0.0.0.0", "--acl-enabled=false"},
		"ports picked by the system":            {"--port=0", "--raft-bind-addr=127.0.0.1:0"},
		"Raft open to others, with the secret":  {"--raft-bind-addr=10.0.0.1:7000", "--tls-cluster-key-file=s"},
		"Raft open to others, and so asked for": {"--raft-bind-addr=10.0.0.1:7000", "--tls-insecure"},
		"Raft open to others, in memory":        {"--raft-bind-addr=10.0.0.1:7000", "--persistence-type=memory"},
		"no DNS":                                {"--dns-addr="},
		"no block cache":                        {"--persistence-badger-block-cache=0"},
		"wait to be told to join":               {"--bootstrap-expect=0"},
		"join by URL":                           {"--join=http://a:1/"},
		"join over HTTPS":                       {"--join=https://a:1"},
		"backups beside the data":               {"--data-dir=/srv/data", "--persistence-backup-dir=/srv/data-backups"},
	} {
		t.Run(name, func(t *testing.T) { mustLoad(t, "", nil, args...) })
	}
}

func TestLinksToTheDataAreFound(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "real", "data"), 0o700))
	require.NoError(t, os.Symlink("real", filepath.Join(dir, "link")))
	path := func(name string) string { return filepath.Join(dir, name) }
	for _, c := range []struct{ data, backups, want string }{
		{"real/data", "link/data", "is persistence.data_dir"},
		{"link/data", "real/data/raft/to/come", "in persistence.data_dir"},
		{"link/data", "real/data/to/come", ""},
		{"link/to/come", "real", "contains persistence.data_dir"},
		{"real/to/come", "link/to/come", "is persistence.data_dir"},
		{"link/data", "real/backups", ""},
		{"real/data", "link/data-too", ""},
	} {
		_, err := load(t, "", nil, "--data-dir="+path(c.data), "--persistence-backup-dir="+path(c.backups))
		if c.want == "" {
			require.NoError(t, err, c)
			continue
		}
		require.ErrorIs(t, err, config.ErrInvalid)
		require.ErrorContains(t, err, c.want, c)
	}
}
