# golangci-lint v2; the version is pinned in tools/go.mod. tools/style has the rules that no linter checks.
version: "2"

run:
  build-tags: [e2e, docker, mutations]

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - govet
    - ineffassign
    - misspell
    - nilerr
    - nolintlint
    - revive
    - staticcheck
    - thelper
    - unconvert
    - unused
    - usestdlibvars
    - wastedassign
  settings:
    errcheck:
      exclude-functions:
        # Closing what was only read cannot lose anything.
        - (io.ReadCloser).Close
        - (net.Conn).Close
        - (net.Listener).Close
    govet:
      enable: [nilness, unusedwrite]
    staticcheck:
      # golangci-lint's own choice, and not QF1008: naming the embedded field says whose method is meant.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1008]
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: context-as-argument
        - name: error-strings
        - name: error-naming
        - name: receiver-naming
        - name: increment-decrement
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Time\.Unix(Nano|Micro|Milli)?$
          msg: the wall clock measures no durations; use internal/clock/mono, or say that this is a date
    thelper:
      tb: {name: false} # t, whatever it is
    # Imports go down only, and each library is used in one place.
    #   cmd/konsul -> server -> surfaces -> api -> service -> cluster -> raftstore -> fsm -> internal/persistence -> internal/snapshot
    # Beside them: client and cmd/konsul/internal/cli use only HTTP.
    depguard:
      rules:
        badger:
          files: ["!**/internal/persistence/**/*.go", "!**/internal/persistence/*.go"]
          deny:
            - {pkg: github.com/dgraph-io/badger, desc: only internal/persistence knows the engine}
        engine-files:
          files: ["!**/internal/persistence/mvcc/*.go", "!**/internal/persistence/badgerfiles/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/internal/persistence/badgerfiles, desc: only mvcc knows the files of the engine}
        engine-keys:
          files: ["**/internal/persistence/keys/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/internal/persistence/mvcc, desc: imports go down only}
        engine-badgerfiles:
          files: ["**/internal/persistence/badgerfiles/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/internal/persistence/mvcc, desc: imports go down only}
        raftlog:
          files: ["!**/raftstore/internal/raftlog/*.go"]
          deny:
            - {pkg: github.com/hashicorp/raft-wal, desc: only raftlog knows the files of the Raft log}
            - {pkg: go.etcd.io/bbolt, desc: nothing uses it}
        raft:
          files: ["!**/raftstore/**/*.go", "!**/raftstore/*.go", "!**/fsm/**/*.go", "!**/fsm/*.go"]
          deny:
            - {pkg: github.com/hashicorp/raft$, desc: only raftstore and fsm know the Raft library}
        chi:
          files: ["!**/api/*.go", "!$test"]
          deny:
            - {pkg: github.com/go-chi/chi, desc: only api knows the router}
        below-server:
          files: ["!**/cmd/konsul/*.go", "!${base-path}/server/*.go", "!${base-path}/server/*/*_test.go", "!${base-path}/server/servertest/*.go", "!${base-path}/test/**"]
          deny:
            - {pkg: github.com/neogan74/konsul/server, desc: imports go down only}
        server:
          files: ["${base-path}/server/**"]
          deny:
            - {pkg: os/signal, desc: the process belongs to the program that embeds the node}
            - {pkg: github.com/hashicorp/go-metrics, desc: the global sink belongs to the program that embeds the node}
            - {pkg: github.com/KimMachineGun/automemlimit, desc: the memory limit belongs to the program that embeds the node}
        servertest:
          files: ["${base-path}/server/servertest/*.go", "!$test"]
          deny:
            - {pkg: github.com/neogan74/konsul/internal/testkit, desc: the tests of other modules import servertest}
            - {pkg: github.com/stretchr/testify, desc: the tests of other modules import servertest}
        # The command imports raftstore for the files of a stopped node, and consul/v1 for the host agent.
        command:
          files: ["**/cmd/konsul/*.go", "!$test"]
          deny:
            - {pkg: github.com/neogan74/konsul/cluster, desc: only server assembles a node}
            - {pkg: github.com/neogan74/konsul/api$, desc: only server assembles a node}
            - {pkg: github.com/neogan74/konsul/service, desc: only server assembles a node}
            - {pkg: github.com/neogan74/konsul/api/native, desc: only server assembles a node}
            - {pkg: github.com/neogan74/konsul/api/dns, desc: only server assembles a node}
            - {pkg: github.com/neogan74/konsul/api/ui, desc: only server assembles a node}
        snapshot-floor:
          files: ["**/internal/snapshot/*.go"]
          deny: &above-snapshot
            - {pkg: github.com/neogan74/konsul/fsm, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
        persistence-floor:
          files: ["**/internal/persistence/**/*.go", "**/internal/persistence/*.go"]
          deny: &above-persistence
            - {pkg: github.com/neogan74/konsul/fsm, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
        fsm-floor:
          files: ["**/fsm/*.go", "**/fsm/**/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/raftstore, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/internal/peer, desc: the state machine sends no requests}
        raftstore-parts-floor:
          files: ["**/raftstore/datadir/*.go", "**/raftstore/restore/*.go", "**/raftstore/internal/**/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/raftstore$, desc: imports go down only}
        raftstore-transport:
          files: ["**/raftstore/internal/transport/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/fsm$, desc: messages are independent of the state machine}
            - {pkg: github.com/neogan74/konsul/internal/persistence, desc: messages are independent of the engine}
        raftstore-snapstore:
          files: ["**/raftstore/internal/snapstore/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/raftstore/internal/transport, desc: snapshots are independent of messages}
            - {pkg: github.com/neogan74/konsul/raftstore/restore, desc: imports go down only}
        raftstore-floor:
          files: ["**/raftstore/*.go", "**/raftstore/**/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
        cluster-floor:
          files: ["**/cluster/*.go", "${base-path}/cluster/**", "!**/test/e2e/cluster/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
        acl-floor:
          files: ["**/internal/security/acl/*.go"]
          list-mode: lax
          allow: [github.com/neogan74/konsul/internal/persistence/keys] # for Fold
          deny:
            - {pkg: github.com/neogan74/konsul, desc: decisions depend on rules only}
        peer-floor:
          files: ["**/internal/peer/*.go"]
          deny: *above-persistence
        client-floor:
          files: ["**/client/*.go", "**/cmd/konsul/internal/cli/*.go", "**/cmd/konsul/internal/cli/**/*.go"]
          deny: &above-client
            - {pkg: github.com/neogan74/konsul/internal/persistence, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/fsm, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/api, desc: the client speaks HTTP only}
        consulcopy-floor:
          files: ["**/consul/migrate/*.go", "**/cmd/konsul/internal/kvsource/*.go", "!$test"]
          deny: *above-client
        # A surface decodes, calls service and encodes.
        surfaces:
          files: ["**/api/native/**", "**/consul/v1/**", "**/api/dns/**", "**/api/forward/**", "**/api/ui/**", "**/api/internal/**", "!$test"]
          deny:
            - {pkg: github.com/neogan74/konsul/fsm/command, desc: only service builds commands}
            - {pkg: github.com/neogan74/konsul/internal/persistence/mvcc, desc: only service opens views}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: only service uses the node}
            - {pkg: github.com/neogan74/konsul/api/native$, desc: no surface imports another}
            - {pkg: github.com/neogan74/konsul/consul/v1, desc: no surface imports another}
            - {pkg: github.com/neogan74/konsul/api/dns, desc: no surface imports another}
            - {pkg: github.com/neogan74/konsul/api/ui, desc: no surface imports another}
        admission:
          files: ["**/service/admission/*.go"]
          list-mode: lax
          allow: [github.com/neogan74/konsul/service/apierror]
          deny:
            - {pkg: github.com/neogan74/konsul/api, desc: the server and the operations both use admission}
        native-parts:
          files: ["!**/api/native/**"]
          deny:
            - {pkg: github.com/neogan74/konsul/api/native/, desc: no surface imports another}
        service:
          files: ["**/service/**", "!$test"]
          list-mode: lax
          allow: [github.com/neogan74/konsul/service/, github.com/neogan74/konsul/service/audit, github.com/neogan74/konsul/api/internal/]
          deny:
            - {pkg: net/http, desc: operations do not depend on a protocol}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
        # The subjects share only the three packages below them. The exception is transfer, which
        # exports and imports the records of registry.
        service-subjects:
          files: ["**/service/*/**", "!**/service/transfer/**", "!$test"]
          list-mode: lax
          allow:
            - github.com/neogan74/konsul/service/apierror
            - github.com/neogan74/konsul/service/permission
            - github.com/neogan74/konsul/service/internal/request
          deny:
            - {pkg: github.com/neogan74/konsul/service, desc: no subject imports another}
        client:
          files: ["${base-path}/client/**", "**/internal/jsonscan/*.go", "**/internal/clock/sleep/*.go", "**/internal/security/pemfile/*.go", "!$test"]
          list-mode: strict
          allow:
            - $gostd
            - github.com/neogan74/konsul/client/wire
            - github.com/neogan74/konsul/client/apicall
            - github.com/neogan74/konsul/client/clientenv
            - github.com/neogan74/konsul/internal/clock/sleep
            - github.com/neogan74/konsul/internal/jsonscan
            - github.com/neogan74/konsul/internal/security/pemfile
        internal:
          files: ["${base-path}/internal/**", "!$test", "!**/logintest/*.go"] # only tests use logintest
          list-mode: lax
          allow: [github.com/neogan74/konsul/internal]
          deny:
            - {pkg: github.com/neogan74/konsul, desc: internal imports nothing above it}
        logging:
          files: ["$all"]
          deny:
            - {pkg: log$, desc: loggers are passed in (hclog)}
            - {pkg: log/slog, desc: loggers are passed in (hclog)}
  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      # Tests need no docstrings, and may ignore errors of their setup.
      - path: _test\.go
        linters: [errcheck, forbidigo, revive]
      # A function literal, as for bubble.Test, is a part of its test.
      - source: 'func\(t \*testing\.T'
        linters: [thelper]
      # A scenario is the body of a test and of a benchmark. As a helper it would hide its lines.
      - source: 'func( \w+Scenario)?\(t testing\.TB'
        linters: [thelper]

formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/neogan74/konsul]
  exclusions:
    generated: strict

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
