# golangci-lint v2; the version is pinned in the Makefile.
version: "2"

run:
  build-tags: [hashicorpmetrics, cluster, fault, browser, programs]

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
          msg: the wall clock measures no durations; use internal/mono, or say that this is a date
    thelper:
      tb: {name: false} # t, whatever it is
    # The floors of the house: imports go down only, each library lives in one place.
    #   cmd/konsul -> api -> cluster -> raftstore -> fsm -> internal/persistence -> internal/snapshot
    # Beside them: client and internal/cli speak HTTP only, internal/peer knows no floor at all.
    depguard:
      rules:
        badger:
          files: ["!**/internal/persistence/**/*.go", "!**/internal/persistence/*.go"]
          deny:
            - {pkg: github.com/dgraph-io/badger, desc: only internal/persistence knows the engine}
        engine-top:
          files: ["**/internal/persistence/mvcc/*.go", "**/internal/persistence/badgerfiles/*.go", "**/internal/persistence/keys/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/internal/persistence$, desc: "persistence imports mvcc, never the reverse"}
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
          files: ["!**/api/**/*.go", "!**/api/*.go"]
          deny:
            - {pkg: github.com/go-chi/chi, desc: only api knows the router}
        config:
          files: ["!**/internal/config/*.go"]
          deny:
            - {pkg: github.com/knadh/koanf, desc: only internal/config reads configuration}
        snapshot-floor:
          files: ["**/internal/snapshot/*.go"]
          deny: &above-snapshot
            - {pkg: github.com/neogan74/konsul/internal/persistence$, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/fsm, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/internal/config, desc: options are handed down as plain values}
        persistence-floor:
          files: ["**/internal/persistence/**/*.go", "**/internal/persistence/*.go"]
          deny: &above-persistence
            - {pkg: github.com/neogan74/konsul/fsm, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/internal/config, desc: options are handed down as plain values}
        fsm-floor:
          files: ["**/fsm/*.go", "**/fsm/**/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/raftstore, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/internal/config, desc: options are handed down as plain values}
            - {pkg: github.com/neogan74/konsul/internal/peer, desc: the state machine talks to nobody}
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
            - {pkg: github.com/neogan74/konsul/internal/config, desc: options are handed down as plain values}
        cluster-floor:
          files: ["**/cluster/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul/api, desc: imports go down only}
            - {pkg: github.com/neogan74/konsul/internal/config, desc: options are handed down as plain values}
        acl-floor:
          files: ["**/internal/acl/*.go"]
          deny:
            - {pkg: github.com/neogan74/konsul, desc: decisions depend on rules only}
        peer-floor:
          files: ["**/internal/peer/*.go"]
          deny: *above-persistence
        client-floor:
          files: ["**/client/*.go", "**/internal/cli/*.go", "**/internal/cli/**/*.go"]
          deny: &above-client
            - {pkg: github.com/neogan74/konsul/internal/persistence, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/fsm, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: the client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/api, desc: the client speaks HTTP only}
        consulcopy-floor:
          files: ["**/internal/consulcopy/*.go", "!$test"]
          deny: *above-client
        logging:
          files: ["$all"]
          deny:
            - {pkg: log$, desc: loggers are passed in (hclog)}
            - {pkg: log/slog, desc: loggers are passed in (hclog)}
  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      # Tests may read what is below their floor to set the stage.
      - path: _test\.go
        linters: [errcheck, forbidigo, revive]
      # A function literal, as for bubble.Test, is a part of its test.
      - source: 'func\(t \*testing\.T'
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
