// Package config combines a YAML file, the environment and flags into one checked [Config].
//
// Every option has one field, one default and three names; see [Options] for the rule. No other
// package reads the environment or a configuration file.
package config

import (
	"net"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Config has all options of a node. No field contains a secret: such options name a file, so a
// Config may be printed and logged.
//
// Tags: koanf is the YAML key inside its section, env the environment variable, alias an
// optional short flag name besides the derived one, doc the help text.
type Config struct {
	HTTP             HTTP        `koanf:"http"`
	Persistence      Persistence `koanf:"persistence"`
	Raft             Raft        `koanf:"raft"`
	LeaveOnTerminate bool        `koanf:"leave_on_terminate" env:"KONSUL_LEAVE_ON_TERMINATE" doc:"on SIGTERM also leave the cluster, not only stop"`
	TLS              TLS         `koanf:"tls"`
	ACL              ACL         `koanf:"acl"`
	Metrics          Metrics     `koanf:"metrics"`
	Log              Log         `koanf:"log"`
	Backup           Backup      `koanf:"backup"`
	Audit            Audit       `koanf:"audit"`

	Datacenter    string        `koanf:"datacenter" env:"KONSUL_DATACENTER" doc:"name of the datacenter for programs written for Consul"`
	Node          Node          `koanf:"node"`
	SessionTTLMin time.Duration `koanf:"session_ttl_min" env:"KONSUL_SESSION_TTL_MIN" doc:"least TTL of sessions made through /v1; 1s to 24h"`
	DNS           DNS           `koanf:"dns"`
}

// DNS configures the answers to DNS queries for services and nodes.
type DNS struct {
	Addr        string        `koanf:"addr" env:"KONSUL_DNS_ADDR" doc:"host:port for DNS queries for services and nodes, over UDP and TCP; empty is none"`
	Domain      string        `koanf:"domain" env:"KONSUL_DNS_DOMAIN" doc:"end of the DNS names of services and nodes"`
	Recursors   []string      `koanf:"recursors" env:"KONSUL_DNS_RECURSORS" doc:"IP addresses, with or without a port, of the DNS servers to ask for names outside dns.domain"`
	TTL         time.Duration `koanf:"ttl" env:"KONSUL_DNS_TTL" doc:"how long clients may keep a DNS answer"`
	OnlyPassing bool          `koanf:"only_passing" env:"KONSUL_DNS_ONLY_PASSING" doc:"leave instances with a check in the state warning out of DNS answers, too"`
}

// Servers returns the recursors as ip:port.
func (d DNS) Servers() []string {
	all := make([]string, len(d.Recursors))
	for i, addr := range d.Recursors {
		if all[i] = addr; net.ParseIP(addr) != nil {
			all[i] = net.JoinHostPort(addr, "53")
		}
	}
	return all
}

// Node is how programs written for Consul see this node.
type Node struct {
	Name string   `koanf:"name" env:"KONSUL_NODE_NAME" doc:"name of this node in the catalog (default: the host's name)"`
	Meta []string `koanf:"meta" env:"KONSUL_NODE_META" doc:"metadata of this node in the catalog, as key=value, comma separated"`
}

// MetaPairs returns the node's metadata as a map.
func (n Node) MetaPairs() map[string]string {
	pairs := make(map[string]string, len(n.Meta))
	for _, text := range n.Meta {
		key, value, _ := strings.Cut(text, "=")
		pairs[key] = value
	}
	return pairs
}

// HTTP is the API listener.
type HTTP struct {
	Host          string `koanf:"host" env:"KONSUL_HOST" alias:"host" doc:"address the API listens on"`
	Port          int    `koanf:"port" env:"KONSUL_PORT" alias:"port" doc:"port the API listens on; 0 picks a free one"`
	AdvertiseAddr string `koanf:"advertise_addr" env:"KONSUL_HTTP_ADVERTISE_ADDR" doc:"host:port under which others reach this API (default: from host and port)"`
	// AllowedHosts are additional names; those in Host and AdvertiseAddr are always allowed.
	AllowedHosts []string `koanf:"allowed_hosts" env:"KONSUL_HTTP_ALLOWED_HOSTS" doc:"more names by which requests may call the node on a loopback address"`
	ClientShare  int      `koanf:"client_share" env:"KONSUL_HTTP_CLIENT_SHARE" doc:"percent of the node's requests in progress, and of its watches, that one client address or one token may use"`
	ClientRate   int      `koanf:"client_rate" env:"KONSUL_HTTP_CLIENT_RATE" doc:"requests a second that one client address or one token may send; 0 is no limit"`
}

// Persistence configures where and how durably the node stores its data.
type Persistence struct {
	Enabled      bool          `koanf:"enabled" env:"KONSUL_PERSISTENCE_ENABLED" doc:"false keeps everything in memory: single node only, gone on exit"`
	Type         string        `koanf:"type" env:"KONSUL_PERSISTENCE_TYPE" doc:"badger or memory"`
	DataDir      string        `koanf:"data_dir" env:"KONSUL_DATA_DIR" alias:"data-dir" doc:"directory of the engine, the Raft log, snapshots and the node id"`
	BackupDir    string        `koanf:"backup_dir" env:"KONSUL_BACKUP_DIR" doc:"the only directory backups are written to and read from; not data_dir, nor above it"`
	SyncWrites   bool          `koanf:"sync_writes" env:"KONSUL_SYNC_WRITES" doc:"fsync the Raft log before a write is acknowledged"`
	WALEnabled   bool          `koanf:"wal_enabled" env:"KONSUL_WAL_ENABLED" doc:"must stay true with type badger: the Raft log is the write-ahead log"`
	Maintenance  time.Duration `koanf:"maintenance_interval" env:"KONSUL_MAINTENANCE_INTERVAL" doc:"how often garbage is collected and, when it is worth it and the node is quiet, the engine compacted; 0 only on request"`
	MinFreeSpace Size          `koanf:"min_free_space" env:"KONSUL_MIN_FREE_SPACE" doc:"with less free disk than this, the node refuses new data, but not deletions, and hands leadership over; 0 turns it off"`
	HistoryShare int           `koanf:"history_share" env:"KONSUL_HISTORY_SHARE" doc:"percent of the disk that may be history: the last 10 minutes, and what changed since the newest backups, for increments; less if that left little free"`
	Badger       Badger        `koanf:"badger"`
	Encryption   Encryption    `koanf:"encryption"`
}

// Badger tunes the storage engine.
type Badger struct {
	MemTableSize  Size `koanf:"memtable_size" env:"BADGER_MEMTABLE_SIZE" doc:"size of one memtable; at least 8MB"`
	NumMemtables  int  `koanf:"num_memtables" env:"BADGER_NUM_MEMTABLES" doc:"memtables kept in memory before writes wait for the disk"`
	L0Tables      int  `koanf:"l0_tables" env:"BADGER_L0_TABLES" doc:"level 0 tables before compaction starts"`
	VlogSize      Size `koanf:"vlog_size" env:"BADGER_VLOG_SIZE" doc:"size of one value log file"`
	BlockCache    Size `koanf:"block_cache" env:"BADGER_BLOCK_CACHE" doc:"cache of table blocks, which are then compressed (snappy); 0 = neither"`
	PrefetchCount int  `koanf:"prefetch_size" env:"BADGER_PREFETCH_SIZE" doc:"values an iterator reads ahead"`
}

// Encryption configures encryption at rest.
type Encryption struct {
	KeyFile string `koanf:"key_file" env:"KONSUL_ENCRYPTION_KEY_FILE" doc:"file with the keys for encryption at rest, the one in use first (konsul keygen makes one); from a node's first start on, or never"`
}

// Raft configures the node's role in the cluster and the timing of the protocol.
type Raft struct {
	NodeID             string        `koanf:"node_id" env:"KONSUL_RAFT_NODE_ID" alias:"node-id" doc:"name of this node (default: random, kept in the data directory)"`
	BindAddr           string        `koanf:"bind_addr" env:"KONSUL_RAFT_BIND_ADDR" doc:"host:port the cluster's own protocol listens on"`
	AdvertiseAddr      string        `koanf:"advertise_addr" env:"KONSUL_RAFT_ADVERTISE_ADDR" doc:"host:port under which other nodes reach bind_addr; host names are kept, not resolved (default: bind_addr)"`
	BootstrapExpect    int           `koanf:"bootstrap_expect" env:"KONSUL_BOOTSTRAP_EXPECT" alias:"bootstrap-expect" doc:"nodes to wait for before the first election (default: 1 without join, 0 with)"`
	Join               []string      `koanf:"join" env:"KONSUL_JOIN" alias:"join" doc:"API addresses of the cluster's nodes, comma separated; its own may be among them"`
	SnapshotThreshold  uint64        `koanf:"snapshot_threshold" env:"KONSUL_RAFT_SNAPSHOT_THRESHOLD" doc:"log entries since the last snapshot that make the next one due; from 256 MiB of data on, a quarter of that written does"`
	SnapshotInterval   time.Duration `koanf:"snapshot_interval" env:"KONSUL_RAFT_SNAPSHOT_INTERVAL" doc:"how often to look whether a snapshot is due"`
	TrailingLogs       uint64        `koanf:"trailing_logs" env:"KONSUL_RAFT_TRAILING_LOGS" doc:"log entries kept after a snapshot, for followers that are a little behind"`
	HeartbeatTimeout   time.Duration `koanf:"heartbeat_timeout" env:"KONSUL_RAFT_HEARTBEAT_TIMEOUT" doc:"silence of the leader after which a follower stands for election"`
	ElectionTimeout    time.Duration `koanf:"election_timeout" env:"KONSUL_RAFT_ELECTION_TIMEOUT" doc:"how long a candidate waits for votes before it tries again"`
	LeaderLeaseTimeout time.Duration `koanf:"leader_lease_timeout" env:"KONSUL_RAFT_LEADER_LEASE_TIMEOUT" doc:"how long a leader keeps leading without hearing from a majority"`
	CommitTimeout      time.Duration `koanf:"commit_timeout" env:"KONSUL_RAFT_COMMIT_TIMEOUT" doc:"idle time after which followers are told the newest commit index"`
	MaxAppendEntries   int           `koanf:"max_append_entries" env:"KONSUL_RAFT_MAX_APPEND_ENTRIES" doc:"most log entries in one message to a follower"`
	SnapshotRetention  int           `koanf:"snapshot_retention" env:"KONSUL_RAFT_SNAPSHOT_RETENTION" doc:"Raft snapshots kept on disk"`
}

// TLS is encryption on the wire.
type TLS struct {
	CertFile     string `koanf:"cert_file" env:"KONSUL_TLS_CERT_FILE" doc:"certificate of the API, which then speaks HTTPS; read again when it changes"`
	KeyFile      string `koanf:"key_file" env:"KONSUL_TLS_KEY_FILE" doc:"private key of the API's certificate"`
	ClientCAFile string `koanf:"client_ca_file" env:"KONSUL_TLS_CLIENT_CA_FILE" doc:"authorities whose client certificates the API accepts"`
	ClientAuth   string `koanf:"client_auth" env:"KONSUL_TLS_CLIENT_AUTH" doc:"with client_ca_file: require a client certificate, or optional"`
	// ClusterKeyFile, or Peer, secures what nodes say to each other.
	ClusterKeyFile string  `koanf:"cluster_key_file" env:"KONSUL_TLS_CLUSTER_KEY_FILE" doc:"file with the cluster's secret, the same on every node (konsul keygen --cluster makes one); read again on SIGHUP"`
	Insecure       bool    `koanf:"insecure" env:"KONSUL_TLS_INSECURE" doc:"allow plain text between nodes on any address: whoever reaches raft.bind_addr can then change everything"`
	Peer           PeerTLS `koanf:"peer"`
}

// PeerTLS configures mutual TLS between nodes with certificates of the operator's own
// authority.
type PeerTLS struct {
	CertFile string `koanf:"cert_file" env:"KONSUL_TLS_PEER_CERT_FILE" doc:"instead of a secret: this node's certificate for other nodes, with the name node.konsul and the node id as common name"`
	KeyFile  string `koanf:"key_file" env:"KONSUL_TLS_PEER_KEY_FILE" doc:"private key of that certificate"`
	CAFile   string `koanf:"ca_file" env:"KONSUL_TLS_PEER_CA_FILE" doc:"authorities that sign the nodes' certificates"`
	Mode     string `koanf:"mode" env:"KONSUL_TLS_PEER_MODE" doc:"strict, or permissive while a cluster changes from plain text to TLS"`
}

// Values of tls.peer.mode.
const (
	PeerStrict     = "strict"
	PeerPermissive = "permissive"
)

// ACL configures access control by token.
type ACL struct {
	Enabled            bool   `koanf:"enabled" env:"KONSUL_ACL_ENABLED" doc:"every request needs a token that allows it, except what the policy anonymous allows"`
	BootstrapTokenFile string `koanf:"bootstrap_token_file" env:"KONSUL_ACL_BOOTSTRAP_TOKEN_FILE" doc:"file with a secret that becomes the first management token, if the cluster has no tokens yet; instead of konsul acl bootstrap"`
}

// Metrics configures who may read the node's health and metrics.
type Metrics struct {
	Public bool `koanf:"public" env:"KONSUL_METRICS_PUBLIC" doc:"with acl.enabled: /metrics and /health need no token"`
}

// Backup configures the schedule of backups into persistence.backup_dir.
type Backup struct {
	Schedule time.Duration `koanf:"schedule" env:"KONSUL_BACKUP_SCHEDULE" doc:"how often a full backup is saved in backup_dir; 0 is never"`
	Keep     int           `koanf:"keep" env:"KONSUL_BACKUP_KEEP" doc:"scheduled backups kept; 0 keeps all"`
	Node     string        `koanf:"node" env:"KONSUL_BACKUP_NODE" doc:"id of the node that saves them; leader is whichever leads"`
}

// Audit configures the log of writes and refusals.
type Audit struct {
	File     string `koanf:"file" env:"KONSUL_AUDIT_FILE" doc:"file that gets a JSON line for every write and every refused request; - is standard output"`
	Required bool   `koanf:"required" env:"KONSUL_AUDIT_REQUIRED" doc:"refuse writes while audit.file takes no lines"`
}

// Log configures what the node writes to standard error.
type Log struct {
	Level  string `koanf:"level" env:"KONSUL_LOG_LEVEL" doc:"trace, debug, info, warn or error; read again on SIGHUP"`
	Format string `koanf:"format" env:"KONSUL_LOG_FORMAT" doc:"text for people, json for machines"`
}

// Values of persistence.type.
const (
	TypeBadger = "badger"
	TypeMemory = "memory"
)

// Values of tls.client_auth.
const (
	ClientAuthRequire  = "require"
	ClientAuthOptional = "optional"
)

// BackupByLeader is the value of backup.node that selects the current leader.
const BackupByLeader = "leader"

// Default returns the configuration without any settings: a durable single node on the loopback
// interface. All defaults are here, except that of bootstrap_expect, which depends on join; see
// [Load].
func Default() Config {
	engine := mvcc.DefaultBadgerOptions()
	return Config{
		HTTP: HTTP{Host: "127.0.0.1", Port: 8500, ClientShare: 75},
		Persistence: Persistence{
			Enabled:      true,
			Type:         TypeBadger,
			DataDir:      "./data",
			BackupDir:    "./backups",
			SyncWrites:   true,
			WALEnabled:   true,
			Maintenance:  5 * time.Minute,
			MinFreeSpace: 256 << 20,
			HistoryShare: 5,
			Badger: Badger{
				MemTableSize:  Size(engine.MemTableSize),
				NumMemtables:  engine.NumMemtables,
				L0Tables:      engine.NumLevelZeroTables,
				VlogSize:      Size(engine.ValueLogFileSize),
				BlockCache:    Size(engine.BlockCacheSize),
				PrefetchCount: engine.PrefetchSize,
			},
		},
		Raft: Raft{
			BindAddr:        "127.0.0.1:7000",
			BootstrapExpect: 1,
			// A snapshot writes the whole state. Checking only every SnapshotInterval keeps it
			// from running continuously under load.
			SnapshotThreshold: 8192,
			SnapshotInterval:  30 * time.Second,
			TrailingLogs:      10240,
			// A dead leader is detected after 0.5 to 1 s (Raft picks a random time between one
			// and two timeouts), so even a split vote is over well within 3 s. Heartbeats are
			// sent every tenth of the timeout and do not use the disk: a slow fsync does not
			// cost the leader its leadership.
			HeartbeatTimeout:   500 * time.Millisecond,
			ElectionTimeout:    500 * time.Millisecond,
			LeaderLeaseTimeout: 500 * time.Millisecond,
			CommitTimeout:      50 * time.Millisecond,
			MaxAppendEntries:   512,
			SnapshotRetention:  2,
		},
		TLS:    TLS{ClientAuth: ClientAuthRequire, Peer: PeerTLS{Mode: PeerStrict}},
		Log:    Log{Level: "info", Format: "text"},
		Backup: Backup{Keep: 7, Node: BackupByLeader},

		Datacenter:    "dc1",
		SessionTTLMin: 10 * time.Second,
		DNS:           DNS{Addr: "127.0.0.1:8600", Domain: "consul", OnlyPassing: true},
	}
}

// InMemory reports whether the node loses its data when it stops, because persistence is off or
// the memory engine is selected.
func (c *Config) InMemory() bool {
	return !c.Persistence.Enabled || c.Persistence.Type == TypeMemory
}

// EngineOptions converts the options for the engine.
func (b Badger) EngineOptions() mvcc.BadgerOptions {
	return mvcc.BadgerOptions{
		MemTableSize: int64(b.MemTableSize), NumMemtables: b.NumMemtables, NumLevelZeroTables: b.L0Tables,
		ValueLogFileSize: int64(b.VlogSize), BlockCacheSize: int64(b.BlockCache), PrefetchSize: b.PrefetchCount,
	}
}

// Headroom returns the free disk space that the engine needs, with these options, to finish its
// work in progress. With a smaller min_free_space the node accepts writes for which the engine
// then has to wait.
func (c *Config) Headroom() Size { return Size(c.Persistence.Badger.EngineOptions().Headroom()) }
