version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /bench/etcdload, /bench/etcdserver, /examples, /test/interop, /tools, /tools/goreleaser]
    schedule: {interval: weekly}
    groups:
      modules: {patterns: ["*"]}
  - package-ecosystem: github-actions
    directories: [/]
    schedule: {interval: weekly}
    groups:
      actions: {patterns: ["*"]}
  - package-ecosystem: docker
    directories: [/deploy]
    schedule: {interval: weekly}
