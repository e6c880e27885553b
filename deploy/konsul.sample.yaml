# Every option of a Konsul node with its default. Nothing here has to be set: delete what you do not
# change. The same option can be given by an environment variable (named in brackets) or a flag (the key
# with dashes: http.port is --http-port); a flag overrides the environment, which overrides this file.
# `konsul agent --config FILE --print-config` shows the result and where each value came from.

http:
  # Address and port of the API. 0.0.0.0 listens on every address.     [KONSUL_HOST, KONSUL_PORT]
  host: 127.0.0.1
  port: 8500
  # host:port under which others reach this API; empty = host and port. [KONSUL_HTTP_ADVERTISE_ADDR]
  advertise_addr: ""
  # Further host names that requests without TLS may use, such as that of a load balancer.
  # "*.example.com" is every name in a domain.                          [KONSUL_HTTP_ALLOWED_HOSTS]
  allowed_hosts: []
  # NODE-ID=URL: where the console links to for nodes whose advertised address a browser cannot
  # reach, such as "konsul1=http://127.0.0.1:8501".                     [KONSUL_HTTP_CONSOLE_LINKS]
  console_links: []
  # A proxy on this machine forwards requests: treat all callers as remote, so that their
  # registrations and sessions belong to the cluster, not to this node. [KONSUL_HTTP_LOCAL_PROXY]
  local_proxy: false
  # Requests a second that one address may send with the tokens of each name, and without a token (0: no limit).
  client_rate: 0                     # [KONSUL_HTTP_CLIENT_RATE]

persistence:
  # false or type memory: all data is lost when the node stops, and it can only be a cluster of one.
  enabled: true                      # [KONSUL_PERSISTENCE_ENABLED]
  type: badger                       # [KONSUL_PERSISTENCE_TYPE] badger or memory
  # Engine, Raft log, snapshots and node id. Its mode is 0700.        [KONSUL_DATA_DIR]
  data_dir: ./data
  # Backups are written to and read from here, and nowhere else; not
  # data_dir, nor above it.                                            [KONSUL_BACKUP_DIR]
  backup_dir: ./backups
  # Every acknowledged write is on the disks of a majority. With false the node does not wait for the
  # disk, and a power cut may lose its newest writes.                   [KONSUL_SYNC_WRITES]
  sync_writes: true
  # The Raft log is the write-ahead log; it cannot be turned off.       [KONSUL_WAL_ENABLED]
  wal_enabled: true
  # How often to collect garbage, and to compact a quiet node if that frees enough space.
  # 0: only on request.                                                 [KONSUL_MAINTENANCE_INTERVAL]
  maintenance_interval: 5m
  # With less free disk than this the node refuses new data and transfers leadership. It resumes
  # when there is free space again. 0 turns the check off.              [KONSUL_MIN_FREE_SPACE]
  min_free_space: 256MB
  # How long changes stay in the history, so that they can be read and undone.
  #                                                                     [KONSUL_HISTORY_RETENTION]
  history_retention: 30d
  # Percent of the disk that the history may use, and at least 64 MB. It shrinks when the disk
  # fills up.                                                           [KONSUL_HISTORY_SHARE]
  history_share: 5
  # Prefixes of keys whose old values stay only as long as watches need them, e.g. [ "secrets/" ].
  # Their changes cannot be undone later. Give all nodes the same list.
  history_exclude: []                # [KONSUL_HISTORY_EXCLUDE] comma separated
  # The storage engine. At most about 200 MB of memory with these, under heavy load.
  badger:
    memtable_size: 8MB               # [BADGER_MEMTABLE_SIZE] at least 8MB
    num_memtables: 4                 # [BADGER_NUM_MEMTABLES]
    l0_tables: 5                     # [BADGER_L0_TABLES] before compaction starts
    vlog_size: 64MB                  # [BADGER_VLOG_SIZE]
    block_cache: 0                   # [BADGER_BLOCK_CACHE] of blocks, which are then compressed; 0 = neither
    prefetch_size: 0                 # [BADGER_PREFETCH_SIZE] values a scan reads ahead
  encryption:
    # A file with a key (konsul keygen FILE) encrypts everything in data_dir and
    # backup_dir; from the node's first start on, or never. Set both options or neither.
    enabled: false                     # [KONSUL_ENCRYPTION_ENABLED]
    key_file: ""                       # [KONSUL_ENCRYPTION_KEY_FILE]
    admit_unencrypted: false           # [KONSUL_ENCRYPTION_ADMIT_UNENCRYPTED] true: nodes without a key may join

raft:
  # Empty = random, kept in the data directory.                         [KONSUL_RAFT_NODE_ID]
  node_id: ""
  # The address for traffic between nodes, and the advertised one. Host names are kept as names, so a node
  # may change its IP address. Empty = bind_addr.   [KONSUL_RAFT_BIND_ADDR, KONSUL_RAFT_ADVERTISE_ADDR]
  bind_addr: 127.0.0.1:7000
  advertise_addr: ""
  # How many new nodes form the cluster. 1 = start alone. 0 = never form one, only join; that is the
  # default as soon as join is set.                                     [KONSUL_BOOTSTRAP_EXPECT]
  bootstrap_expect: 1
  # API addresses of the cluster's nodes, e.g. [ "a:8500", "b:8500", "c:8500" ]; this node's own may be
  # among them, so that all nodes can have the same list. Tried until joined; harmless later.
  join: []                           # [KONSUL_JOIN] comma separated
  # A snapshot is due when the log is as large as the data, and has snapshot_threshold entries or
  # 64 MiB. trailing_logs entries stay in the log for followers that lag.
  snapshot_threshold: 8192           # [KONSUL_RAFT_SNAPSHOT_THRESHOLD]
  snapshot_interval: 10s             # [KONSUL_RAFT_SNAPSHOT_INTERVAL] shortest time between two
  trailing_logs: 10240               # [KONSUL_RAFT_TRAILING_LOGS]
  snapshot_retention: 2              # [KONSUL_RAFT_SNAPSHOT_RETENTION]
  # A leader that is silent for heartbeat_timeout is replaced; one that has exited is replaced at
  # once. On a noisy host or a slow network, raise only heartbeat_timeout.
  heartbeat_timeout: 1s              # [KONSUL_RAFT_HEARTBEAT_TIMEOUT]
  election_timeout: 1s               # [KONSUL_RAFT_ELECTION_TIMEOUT] raised to heartbeat_timeout
  commit_timeout: 50ms               # [KONSUL_RAFT_COMMIT_TIMEOUT]
  max_append_entries: 512            # [KONSUL_RAFT_MAX_APPEND_ENTRIES] at most 1024

tls:
  # HTTPS on the API. The files are reloaded when they change, and on SIGHUP. `konsul tls` creates them.
  cert_file: ""                      # [KONSUL_TLS_CERT_FILE] names and addresses of this node
  key_file: ""                       # [KONSUL_TLS_KEY_FILE]
  # Authorities of client certificates; empty: clients need none.       [KONSUL_TLS_CLIENT_CA_FILE]
  client_ca_file: ""
  client_auth: require               # [KONSUL_TLS_CLIENT_AUTH] require or optional

  # Traffic between nodes. Without a secret or certificates, raft.bind_addr must be a loopback address.
  # The cluster's secret, the same file on every node: konsul keygen --cluster FILE. Reloaded on
  # SIGHUP.                                                             [KONSUL_TLS_CLUSTER_KEY_FILE]
  cluster_key_file: ""
  # true: plain text between nodes on any address. Anyone who reaches bind_addr can change everything.
  insecure: false                    # [KONSUL_TLS_INSECURE]
  # Instead of the secret, certificates of an authority of your own, with the name node.konsul and the
  # node id as common name.                                             [KONSUL_TLS_PEER_...]
  peer:
    cert_file: ""
    key_file: ""
    ca_file: ""
    mode: strict                     # permissive: plain text as well, while a cluster changes to TLS

# Tokens. Anyone who connects as a node gets all data without one, so tokens require the secret above.
acl:
  # true: every request needs a token that allows it. false: no request does. [KONSUL_ACL_ENABLED]
  # You must choose one if http.host is not a loopback address.
  # enabled: true
  # Becomes the first management token; empty: konsul acl bootstrap makes it. [KONSUL_ACL_BOOTSTRAP_TOKEN_FILE]
  bootstrap_token_file: ""

metrics:
  public: false                      # [KONSUL_METRICS_PUBLIC] true: /metrics and /health need no token

# true: SIGTERM also takes the node out of the cluster. For nodes that do not come back; a restart of
# all nodes with it would leave no cluster behind.                      [KONSUL_LEAVE_ON_TERMINATE]
leave_on_terminate: false

# After SIGTERM the node is not ready but still serves for this time, so that load balancers
# notice. Give the supervisor this time plus 30 s to stop the node.     [KONSUL_DRAIN_DELAY]
drain_delay: 0s

# Scheduled backups. If you set a destination, remove schedule and increment_interval: they are then
# 24h and 10s. For S3 set AWS_ENDPOINT_URL, AWS_REGION and credentials in the environment.
backup:
  destination: ""                    # [KONSUL_BACKUP_DESTINATION] a directory or s3://bucket/prefix; "" is backup_dir
  schedule: 0s                       # [KONSUL_BACKUP_SCHEDULE] how often a full backup; 0s is never
  increment_interval: 0s             # [KONSUL_BACKUP_INCREMENT_INTERVAL] how often the changes; 0s is never
  keep: 7                            # [KONSUL_BACKUP_KEEP] full backups kept, with their increments; 0 keeps all
  node: leader                       # [KONSUL_BACKUP_NODE] a node's id, or leader for the current leader
  server_side_encryption: ""         # [KONSUL_BACKUP_SERVER_SIDE_ENCRYPTION] AES256 or aws:kms; "" is the bucket's default
  kms_key_id: ""                     # [KONSUL_BACKUP_KMS_KEY_ID] the key for aws:kms; "" is the server's default

# A JSON line for every write and every refused request: who, from where, what, and the result. No values.
audit:
  file: ""                           # [KONSUL_AUDIT_FILE] - is standard output; empty: none
  required: false                    # [KONSUL_AUDIT_REQUIRED] true: refuse writes while the file cannot be written

log:
  level: info                        # [KONSUL_LOG_LEVEL] trace, debug, info, warn, error; reloaded on SIGHUP
  format: text                       # [KONSUL_LOG_FORMAT] text or json

# How programs written for Consul see this node:
# https://github.com/neogan74/konsul/blob/main/docs/consul.md
datacenter: dc1                      # [KONSUL_DATACENTER] the same on all nodes
node:
  name: ""                           # [KONSUL_NODE_NAME] empty: the host's name
  meta: []                           # [KONSUL_NODE_META] such as [rack=r1, zone=a]
session_ttl_min: 10s                 # [KONSUL_SESSION_TTL_MIN] minimum TTL of sessions created through /v1
registry_quota: 224MB                # [KONSUL_REGISTRY_QUOTA] bounds the memory of instances, checks and nodes
dns:
  # host:port for DNS queries for services and nodes; empty: none.      [KONSUL_DNS_ADDR]
  addr: 127.0.0.1:8600
  domain: consul                     # [KONSUL_DNS_DOMAIN] suffix of all names
  recursors: []                      # [KONSUL_DNS_RECURSORS] servers for all other names, such as [192.0.2.1]
  ttl: 0s                            # [KONSUL_DNS_TTL] how long clients may cache an answer
  only_passing: false                # [KONSUL_DNS_ONLY_PASSING] true: answers omit instances with a warning
  max_udp_size: 8192                 # [KONSUL_DNS_MAX_UDP_SIZE] largest answer over UDP, in bytes
  max_public_udp_size: 1232          # [KONSUL_DNS_MAX_PUBLIC_UDP_SIZE] the same for a client with a public IP address
