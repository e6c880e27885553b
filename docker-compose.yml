# Three symmetric nodes: `docker compose up --build -d` (or `make up`, which knows docker-compose, too), then http://127.0.0.1:8501 (or 8502, 8503).
# DNS is on the ports 8601 to 8603: `dig @127.0.0.1 -p 8601 web.service.consul`.
# The nodes differ in nothing but their own names. Any of them can be stopped, and comes back by itself.
# docs/compose.md adds tokens, encryption and backups to a bucket.
x-image: &image
  image: konsul:local
  build:
    context: .
    dockerfile: deploy/Dockerfile
    args:
      VERSION: ${VERSION:-docker}
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Docker keeps logs without a limit by default.
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

x-node: &node
  <<: *image
  restart: unless-stopped
  # SIGTERM transfers leadership first; see docs/members.md#stop-a-node.
  stop_grace_period: 30s
  networks:
    default: {aliases: [konsul-nodes]}
  depends_on:
    secret: {condition: service_completed_successfully}

x-environment: &environment
  # No tokens: only this machine and the containers of this file reach the API.
  KONSUL_ACL_ENABLED: "false"
  KONSUL_RAFT_BIND_ADDR: 0.0.0.0:7000
  KONSUL_DNS_ADDR: 0.0.0.0:8600
  KONSUL_TLS_CLUSTER_KEY_FILE: /secret/cluster.key
  # The same list everywhere; it may include the node's own address. konsul-nodes stands for all running
  # nodes. If only konsul4 still has data, the others thus find it, and do not form a second cluster.
  KONSUL_JOIN: konsul1:8500,konsul2:8500,konsul3:8500,konsul-nodes:8500
  KONSUL_BOOTSTRAP_EXPECT: "3"
  # The console links to the published ports, because the host does not know the names above.
  KONSUL_HTTP_CONSOLE_LINKS: konsul1=http://127.0.0.1:8501,konsul2=http://127.0.0.1:8502,konsul3=http://127.0.0.1:8503,konsul4=http://127.0.0.1:8504
  # Clients may use IP addresses, localhost and the names of these services. Add any other name:
  # KONSUL_HTTP_ALLOWED_HOSTS: konsul.example.com

services:
  # Generates the secret with which the nodes authenticate each other, at the first start, and exits.
  secret:
    <<: *image
    command: [keygen, --cluster, --keep, /secret/cluster.key]
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["secret:/secret"]
    tmpfs: [/data, /backups] # otherwise each new container leaves two unused volumes behind

  konsul1:
    <<: *node
    hostname: konsul1
    environment:
      <<: *environment
      KONSUL_RAFT_NODE_ID: konsul1
      KONSUL_RAFT_ADVERTISE_ADDR: konsul1:7000
      KONSUL_HTTP_ADVERTISE_ADDR: konsul1:8500
    ports: ["127.0.0.1:8501:8500", "127.0.0.1:8601:8600/udp", "127.0.0.1:8601:8600/tcp"]
    volumes: ["data1:/data", "backups1:/backups", "secret:/secret:ro"]

  konsul2:
    <<: *node
    hostname: konsul2
    environment:
      <<: *environment
      KONSUL_RAFT_NODE_ID: konsul2
      KONSUL_RAFT_ADVERTISE_ADDR: konsul2:7000
      KONSUL_HTTP_ADVERTISE_ADDR: konsul2:8500
    ports: ["127.0.0.1:8502:8500", "127.0.0.1:8602:8600/udp", "127.0.0.1:8602:8600/tcp"]
    volumes: ["data2:/data", "backups2:/backups", "secret:/secret:ro"]

  konsul3:
    <<: *node
    hostname: konsul3
    environment:
      <<: *environment
      KONSUL_RAFT_NODE_ID: konsul3
      KONSUL_RAFT_ADVERTISE_ADDR: konsul3:7000
      KONSUL_HTTP_ADVERTISE_ADDR: konsul3:8500
    ports: ["127.0.0.1:8503:8500", "127.0.0.1:8603:8600/udp", "127.0.0.1:8603:8600/tcp"]
    volumes: ["data3:/data", "backups3:/backups", "secret:/secret:ro"]

  # Starts only when it is named, and joins the others: `docker compose up -d konsul4`.
  konsul4:
    <<: *node
    profiles: [extra]
    hostname: konsul4
    environment:
      <<: *environment
      KONSUL_BOOTSTRAP_EXPECT: "0"
      KONSUL_RAFT_NODE_ID: konsul4
      KONSUL_RAFT_ADVERTISE_ADDR: konsul4:7000
      KONSUL_HTTP_ADVERTISE_ADDR: konsul4:8500
    ports: ["127.0.0.1:8504:8500", "127.0.0.1:8604:8600/udp", "127.0.0.1:8604:8600/tcp"]
    volumes: ["data4:/data", "backups4:/backups", "secret:/secret:ro"]

volumes:
  secret:
  data1:
  data2:
  data3:
  data4:
  backups1:
  backups2:
  backups3:
  backups4:
