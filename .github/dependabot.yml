version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /bench/etcdload, /bench/etcdserver, /examples, /test/interop, /tools, /tools/goreleaser]
    schedule: {interval: weekly}
    groups:
      modules: {patterns: ["*"]}
    # raft-wal does not compile with newer versions; see docs/dependencies.md.
    ignore:
      - dependency-name: github.com/hashicorp/raft
      - dependency-name: github.com/hashicorp/go-metrics
  - package-ecosystem: github-actions
    directories: [/]
    schedule: {interval: weekly}
    groups:
      actions: {patterns: ["*"]}
  - package-ecosystem: docker
    directories: [/deploy]
    schedule: {interval: weekly}
