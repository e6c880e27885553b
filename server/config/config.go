// Package config defines and checks the options of a node.
//
// [Load] combines a YAML file, the environment and flags. A program that sets the options in code
// changes the fields of [Default] instead. Package server accepts both.
// docs/configuration.md describes each option.
// server/DESIGN.md has the reasons for the rules.
package config

import (
	"net"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/persistence/store"
)

// Config has all options of a node. No field contains a secret: such options name a file, so a
// Config may be printed and logged.
//
// Tags: key is the YAML key inside its section, env the environment variable, alias an
// optional short flag name besides the derived one, doc the help text.
type Config struct {
	HTTP             HTTP          `key:"http"`
	Persistence      Persistence   `key:"persistence"`
	Raft             Raft          `key:"raft"`
	LeaveOnTerminate bool          `key:"leave_on_terminate" env:"KONSUL_LEAVE_ON_TERMINATE" doc:"on SIGTERM also leave the cluster, not only stop"`
	DrainDelay       time.Duration `key:"drain_delay" env:"KONSUL_DRAIN_DELAY" doc:"after SIGTERM, how long the node is not ready but still serves, so that load balancers notice; at most 5m"`
	TLS              TLS           `key:"tls"`
	ACL              ACL           `key:"acl"`
	Metrics          Metrics       `key:"metrics"`
	Log              Log           `key:"log"`
	Backup           Backup        `key:"backup"`
	Audit            Audit         `key:"audit"`

	Datacenter    string        `key:"datacenter" env:"KONSUL_DATACENTER" doc:"name of the datacenter for programs written for Consul"`
	Node          Node          `key:"node"`
	SessionTTLMin time.Duration `key:"session_ttl_min" env:"KONSUL_SESSION_TTL_MIN" doc:"minimum TTL of sessions created through /v1; 1s to 24h"`
	RegistryQuota Size          `key:"registry_quota" env:"KONSUL_REGISTRY_QUOTA" doc:"estimated memory of all instances, checks and nodes above which only small services and nodes may grow; the same on all nodes; at least 1MB"`
	DNS           DNS           `key:"dns"`
}

// DNS configures the answers to DNS queries for services and nodes.
type DNS struct {
	Addr        string        `key:"addr" env:"KONSUL_DNS_ADDR" doc:"host:port for DNS queries for services and nodes, over UDP and TCP; empty disables DNS"`
	Domain      string        `key:"domain" env:"KONSUL_DNS_DOMAIN" doc:"suffix of the DNS names of services and nodes"`
	Recursors   []string      `key:"recursors" env:"KONSUL_DNS_RECURSORS" doc:"IP addresses, with or without a port, of the DNS servers to ask for names outside dns.domain"`
	TTL         time.Duration `key:"ttl" env:"KONSUL_DNS_TTL" doc:"how long clients may cache a DNS answer"`
	OnlyPassing bool          `key:"only_passing" env:"KONSUL_DNS_ONLY_PASSING" doc:"leave instances with a check in the state warning out of DNS answers, too"`

	MaxUDPSize       int `key:"max_udp_size" env:"KONSUL_DNS_MAX_UDP_SIZE" doc:"largest DNS answer over UDP in bytes, for a client that announces as much"`
	MaxPublicUDPSize int `key:"max_public_udp_size" env:"KONSUL_DNS_MAX_PUBLIC_UDP_SIZE" doc:"largest DNS answer over UDP in bytes to a public IP address, which an attacker can forge"`
}

// Servers returns the recursors as ip:port.
func (d DNS) Servers() []string {
	all := make([]string, len(d.Recursors))
	for i, addr := range d.Recursors {
		all[i] = addr
		if net.ParseIP(addr) != nil {
			all[i] = net.JoinHostPort(addr, "53")
		}
	}
	return all
}

// Node describes this node to programs written for Consul.
type Node struct {
	Name string   `key:"name" env:"KONSUL_NODE_NAME" doc:"name of this node in the catalog (default: the host's name)"`
	Meta []string `key:"meta" env:"KONSUL_NODE_META" doc:"metadata of this node in the catalog, as key=value, comma separated"`
}

// MetaPairs returns the node's metadata as a map.
func (n Node) MetaPairs() map[string]string { return pairsOf(n.Meta) }

// Links returns the URLs of ConsoleLinks by node id.
func (h HTTP) Links() map[string]string { return pairsOf(h.ConsoleLinks) }

func pairsOf(list []string) map[string]string {
	pairs := make(map[string]string, len(list))
	for _, text := range list {
		key, value, _ := strings.Cut(text, "=")
		pairs[key] = value
	}
	return pairs
}

// HTTP is the API listener.
type HTTP struct {
	Host          string `key:"host" env:"KONSUL_HOST" alias:"host" doc:"address the API listens on"`
	Port          int    `key:"port" env:"KONSUL_PORT" alias:"port" doc:"port the API listens on; 0 picks a free one"`
	AdvertiseAddr string `key:"advertise_addr" env:"KONSUL_HTTP_ADVERTISE_ADDR" doc:"host:port under which others reach this API (default: from host and port)"`
	// AllowedHosts are names besides those in Host, AdvertiseAddr and Raft.Join.
	AllowedHosts []string `key:"allowed_hosts" env:"KONSUL_HTTP_ALLOWED_HOSTS" doc:"additional host names that requests without TLS may use, such as that of a load balancer"`
	ConsoleLinks []string `key:"console_links" env:"KONSUL_HTTP_CONSOLE_LINKS" doc:"NODE-ID=URL, comma separated: where the console links to for nodes whose advertised address a browser cannot reach"`
	LocalProxy   bool     `key:"local_proxy" env:"KONSUL_HTTP_LOCAL_PROXY" doc:"a proxy on this machine forwards requests: treat all callers as remote, so that their registrations and sessions belong to the cluster and not to this node"`
	ClientRate   int      `key:"client_rate" env:"KONSUL_HTTP_CLIENT_RATE" doc:"requests per second that one address may send with the tokens of each name, and without a token; 0 means no limit"`
}

// Persistence configures where and how durably the node stores its data.
type Persistence struct {
	Enabled          bool          `key:"enabled" env:"KONSUL_PERSISTENCE_ENABLED" doc:"false keeps everything in memory: single node only, lost on exit"`
	Type             string        `key:"type" env:"KONSUL_PERSISTENCE_TYPE" doc:"badger or memory"`
	DataDir          string        `key:"data_dir" env:"KONSUL_DATA_DIR" alias:"data-dir" doc:"directory of the engine, the Raft log, snapshots and the node id"`
	BackupDir        string        `key:"backup_dir" env:"KONSUL_BACKUP_DIR" doc:"the only directory that requests write backups to and read them from; must not be data_dir or a parent of it"`
	SyncWrites       bool          `key:"sync_writes" env:"KONSUL_SYNC_WRITES" doc:"fsync the Raft log before a write is acknowledged"`
	WALEnabled       bool          `key:"wal_enabled" env:"KONSUL_WAL_ENABLED" doc:"must stay true with type badger: the Raft log is the write-ahead log"`
	Maintenance      time.Duration `key:"maintenance_interval" env:"KONSUL_MAINTENANCE_INTERVAL" doc:"how often to collect garbage, and to compact a quiet node if that frees enough space; 0 means only on request"`
	MinFreeSpace     Size          `key:"min_free_space" env:"KONSUL_MIN_FREE_SPACE" doc:"with less free disk than this, the node refuses new data, but not deletions, and transfers leadership; 0 turns it off"`
	HistoryRetention time.Duration `key:"history_retention" env:"KONSUL_HISTORY_RETENTION" doc:"how long changes stay in the history, so that they can be read and undone"`
	HistoryShare     int           `key:"history_share" env:"KONSUL_HISTORY_SHARE" doc:"percent of the disk that the history may use; less when free space is low"`
	HistoryExclude   []string      `key:"history_exclude" env:"KONSUL_HISTORY_EXCLUDE" doc:"prefixes of keys whose old values stay only as long as watches need them, comma separated"`
	Badger           Badger        `key:"badger"`
	Encryption       Encryption    `key:"encryption"`
}

// Badger tunes the storage engine.
type Badger struct {
	MemTableSize  Size `key:"memtable_size" env:"BADGER_MEMTABLE_SIZE" doc:"size of one memtable; at least 8MB"`
	NumMemtables  int  `key:"num_memtables" env:"BADGER_NUM_MEMTABLES" doc:"memtables kept in memory before writes wait for the disk"`
	L0Tables      int  `key:"l0_tables" env:"BADGER_L0_TABLES" doc:"level 0 tables before compaction starts"`
	VlogSize      Size `key:"vlog_size" env:"BADGER_VLOG_SIZE" doc:"size of one value log file"`
	BlockCache    Size `key:"block_cache" env:"BADGER_BLOCK_CACHE" doc:"cache of table blocks, which are then compressed (snappy); 0 = neither"`
	PrefetchCount int  `key:"prefetch_size" env:"BADGER_PREFETCH_SIZE" doc:"values an iterator reads ahead"`
}

// Encryption configures encryption at rest.
type Encryption struct {
	// Enabled only confirms the intent: Load requires it to be true exactly if there is a KeyFile.
	Enabled bool   `key:"enabled" env:"KONSUL_ENCRYPTION_ENABLED" doc:"true requires key_file; the default is true if there is one"`
	KeyFile string `key:"key_file" env:"KONSUL_ENCRYPTION_KEY_FILE" doc:"file with the keys for encryption at rest, active key first (konsul keygen creates one); must be set from the node's first start"`

	AdmitUnencrypted bool `key:"admit_unencrypted" env:"KONSUL_ENCRYPTION_ADMIT_UNENCRYPTED" doc:"let nodes without a key join; set it on all members to turn encryption off"`
}

// Raft configures the node's role in the cluster and the timing of the protocol.
type Raft struct {
	NodeID            string        `key:"node_id" env:"KONSUL_RAFT_NODE_ID" alias:"node-id" doc:"name of this node (default: random, kept in the data directory)"`
	BindAddr          string        `key:"bind_addr" env:"KONSUL_RAFT_BIND_ADDR" doc:"host:port the cluster's own protocol listens on"`
	AdvertiseAddr     string        `key:"advertise_addr" env:"KONSUL_RAFT_ADVERTISE_ADDR" doc:"host:port under which other nodes reach bind_addr; host names are kept, not resolved (default: bind_addr)"`
	BootstrapExpect   int           `key:"bootstrap_expect" env:"KONSUL_BOOTSTRAP_EXPECT" alias:"bootstrap-expect" doc:"nodes to wait for before the first election (default: 1 without join, 0 with)"`
	Join              []string      `key:"join" env:"KONSUL_JOIN" alias:"join" doc:"API addresses of the cluster's nodes, comma separated; may include this node"`
	SnapshotThreshold uint64        `key:"snapshot_threshold" env:"KONSUL_RAFT_SNAPSHOT_THRESHOLD" doc:"a snapshot is due when the log is as large as the data, and has this many entries or 64 MiB"`
	SnapshotInterval  time.Duration `key:"snapshot_interval" env:"KONSUL_RAFT_SNAPSHOT_INTERVAL" doc:"shortest time between two scheduled snapshots"`
	TrailingLogs      uint64        `key:"trailing_logs" env:"KONSUL_RAFT_TRAILING_LOGS" doc:"log entries kept after a snapshot, for followers that are a little behind"`
	HeartbeatTimeout  time.Duration `key:"heartbeat_timeout" env:"KONSUL_RAFT_HEARTBEAT_TIMEOUT" doc:"time without contact after which a follower starts an election and a leader steps down; raise it on a noisy host or a slow network"`
	ElectionTimeout   time.Duration `key:"election_timeout" env:"KONSUL_RAFT_ELECTION_TIMEOUT" doc:"how long a candidate waits for votes before it tries again; a longer heartbeat_timeout raises it"`
	CommitTimeout     time.Duration `key:"commit_timeout" env:"KONSUL_RAFT_COMMIT_TIMEOUT" doc:"idle time after which the leader repeats the newest commit index to followers"`
	MaxAppendEntries  int           `key:"max_append_entries" env:"KONSUL_RAFT_MAX_APPEND_ENTRIES" doc:"maximum number of log entries in one message to a follower"`
	SnapshotRetention int           `key:"snapshot_retention" env:"KONSUL_RAFT_SNAPSHOT_RETENTION" doc:"Raft snapshots kept on disk"`
}

// TLS configures encryption in transit.
type TLS struct {
	CertFile     string `key:"cert_file" env:"KONSUL_TLS_CERT_FILE" doc:"certificate of the API, which then serves HTTPS; reloaded when it changes"`
	KeyFile      string `key:"key_file" env:"KONSUL_TLS_KEY_FILE" doc:"private key of the API's certificate"`
	ClientCAFile string `key:"client_ca_file" env:"KONSUL_TLS_CLIENT_CA_FILE" doc:"CA certificates with which the API verifies client certificates"`
	ClientAuth   string `key:"client_auth" env:"KONSUL_TLS_CLIENT_AUTH" doc:"with client_ca_file: require a client certificate, or optional"`
	// ClusterKeyFile, or Peer, secures the traffic between nodes.
	ClusterKeyFile string  `key:"cluster_key_file" env:"KONSUL_TLS_CLUSTER_KEY_FILE" doc:"file with the cluster's secret, the same on every node (konsul keygen --cluster creates one); reloaded on SIGHUP"`
	Insecure       bool    `key:"insecure" env:"KONSUL_TLS_INSECURE" doc:"allow plain text between nodes on any address: anyone who reaches raft.bind_addr can then change everything"`
	Peer           PeerTLS `key:"peer"`
}

// PeerTLS configures mutual TLS between nodes with certificates of the operator's own
// authority.
type PeerTLS struct {
	CertFile string `key:"cert_file" env:"KONSUL_TLS_PEER_CERT_FILE" doc:"instead of a secret: this node's certificate for other nodes, with the name node.konsul and the node id as common name"`
	KeyFile  string `key:"key_file" env:"KONSUL_TLS_PEER_KEY_FILE" doc:"private key of that certificate"`
	CAFile   string `key:"ca_file" env:"KONSUL_TLS_PEER_CA_FILE" doc:"certificate authorities that sign the nodes' certificates"`
	Mode     string `key:"mode" env:"KONSUL_TLS_PEER_MODE" doc:"strict, or permissive while a cluster changes from plain text to TLS"`
}

// Values of tls.peer.mode.
const (
	PeerStrict     = "strict"
	PeerPermissive = "permissive"
)

// ACL configures access control by token.
type ACL struct {
	Enabled            bool   `key:"enabled" env:"KONSUL_ACL_ENABLED" doc:"every request needs a token that allows it, except what the policy anonymous allows; must be set to true or false if the API listens beyond loopback"`
	BootstrapTokenFile string `key:"bootstrap_token_file" env:"KONSUL_ACL_BOOTSTRAP_TOKEN_FILE" doc:"file with a secret that becomes the first management token, if the cluster has no tokens yet; instead of konsul acl bootstrap"`
	// Disabled is how a program writes `acl.enabled: false`, which differs from leaving the option
	// out; see [Result.TokensDeclined].
	Disabled bool `key:"-"`
}

// Metrics configures who may read the node's health and metrics.
type Metrics struct {
	Public bool `key:"public" env:"KONSUL_METRICS_PUBLIC" doc:"with acl.enabled: /metrics and /health need no token"`
}

// Backup configures the schedule of backups.
type Backup struct {
	Destination       string        `key:"destination" env:"KONSUL_BACKUP_DESTINATION" doc:"directory or s3://bucket/prefix for scheduled backups, instead of backup_dir; it turns the schedule on"`
	Schedule          time.Duration `key:"schedule" env:"KONSUL_BACKUP_SCHEDULE" doc:"how often a full backup is saved; 0 means never; 24h with a destination"`
	IncrementInterval time.Duration `key:"increment_interval" env:"KONSUL_BACKUP_INCREMENT_INTERVAL" doc:"how often changes are saved between full backups; 0 means never; 10s with a destination"`
	Keep              int           `key:"keep" env:"KONSUL_BACKUP_KEEP" doc:"scheduled full backups kept, with their increments; 0 keeps all"`
	Node              string        `key:"node" env:"KONSUL_BACKUP_NODE" doc:"id of the node that saves them; leader selects the current leader"`

	ServerSideEncryption string `key:"server_side_encryption" env:"KONSUL_BACKUP_SERVER_SIDE_ENCRYPTION" doc:"asks the bucket to encrypt each backup: AES256 or aws:kms; empty uses the bucket's default"`
	KMSKeyID             string `key:"kms_key_id" env:"KONSUL_BACKUP_KMS_KEY_ID" doc:"id or ARN of the key for aws:kms; empty uses the server's default key"`
}

// Audit configures the log of writes and refusals.
type Audit struct {
	File     string `key:"file" env:"KONSUL_AUDIT_FILE" doc:"file that gets a JSON line for every write and every refused request; - is standard output"`
	Required bool   `key:"required" env:"KONSUL_AUDIT_REQUIRED" doc:"refuse writes while audit.file cannot be written"`
}

// Log configures what the node writes to standard error.
type Log struct {
	Level  string `key:"level" env:"KONSUL_LOG_LEVEL" doc:"trace, debug, info, warn or error; reloaded on SIGHUP"`
	Format string `key:"format" env:"KONSUL_LOG_FORMAT" doc:"text for people, json for machines"`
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
// interface. [Load] and [Config.Check] adjust the defaults that depend on other options.
func Default() Config {
	engine := store.DefaultBadgerOptions()
	return Config{
		HTTP: HTTP{Host: "127.0.0.1", Port: 8500},
		Persistence: Persistence{
			Enabled:          true,
			Type:             TypeBadger,
			DataDir:          "./data",
			BackupDir:        "./backups",
			SyncWrites:       true,
			WALEnabled:       true,
			Maintenance:      5 * time.Minute,
			MinFreeSpace:     256 << 20,
			HistoryRetention: 30 * day,
			HistoryShare:     5,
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
			BindAddr:          "127.0.0.1:7000",
			BootstrapExpect:   1,
			SnapshotThreshold: 8192,
			SnapshotInterval:  10 * time.Second,
			TrailingLogs:      10240,
			// A shared host pauses a process for some hundred milliseconds, which must cause no
			// election. A leader whose process has exited is replaced without this timeout.
			HeartbeatTimeout:  time.Second,
			ElectionTimeout:   time.Second,
			CommitTimeout:     50 * time.Millisecond,
			MaxAppendEntries:  512,
			SnapshotRetention: 2,
		},
		TLS:    TLS{ClientAuth: ClientAuthRequire, Peer: PeerTLS{Mode: PeerStrict}},
		Log:    Log{Level: "info", Format: "text"},
		Backup: Backup{Keep: 7, Node: BackupByLeader},

		Datacenter:    "dc1",
		SessionTTLMin: 10 * time.Second,
		RegistryQuota: 224 << 20, // 100,000 ordinary instances; a node with 1 GiB can hold it
		DNS:           DNS{Addr: "127.0.0.1:8600", Domain: "consul", MaxUDPSize: 8192, MaxPublicUDPSize: 1232},
	}
}

// InMemory reports whether the node loses its data when it stops, because persistence is off or
// the memory engine is selected.
func (c *Config) InMemory() bool {
	return !c.Persistence.Enabled || c.Persistence.Type == TypeMemory
}

// EngineOptions converts the options for the engine.
func (b Badger) EngineOptions() store.BadgerOptions {
	return store.BadgerOptions{
		MemTableSize: int64(b.MemTableSize), NumMemtables: b.NumMemtables, NumLevelZeroTables: b.L0Tables,
		ValueLogFileSize: int64(b.VlogSize), BlockCacheSize: int64(b.BlockCache), PrefetchSize: b.PrefetchCount,
	}
}

// Headroom returns the free disk space that the engine needs, with these options, to finish its
// work in progress. With a smaller min_free_space the node accepts writes for which the engine
// then has to wait.
func (c *Config) Headroom() Size { return Size(c.Persistence.Badger.EngineOptions().Headroom()) }
