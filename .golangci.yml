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
        - pattern: ^(time\.Parse(Duration|InLocation)?|pflag\.FlagSet\.Duration.*)$
          msg: times and durations have one parser each; use wire.ParseTime, wire.ParseDuration or cli.DurationVar
    thelper:
      tb: {name: false} # t, whatever it is
    # tools/style/layers.go has the order of the packages. These rules say what an order cannot: who
    # may use a library, and who must not skip a layer.
    depguard:
      rules:
        badger:
          files: ["!**/persistence/store/*.go", "!**/persistence/badgerfiles/*.go", "!**/persistence/mvcc/*_test.go"]
          deny:
            - {pkg: github.com/dgraph-io/badger, desc: only store and badgerfiles know Badger}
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
        cli:
          files: ["**/cmd/konsul/internal/**", "**/consul/migrate/**", "!$test"]
          deny:
            - {pkg: github.com/neogan74/konsul/api, desc: a client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/service, desc: a client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/cluster, desc: a client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: a client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/fsm, desc: a client speaks HTTP only}
            - {pkg: github.com/neogan74/konsul/internal/persistence, desc: a client speaks HTTP only}
        frontends:
          files: ["${base-path}/api/*/**", "${base-path}/consul/v1/**", "!**/apitest/**", "!$test"]
          deny:
            - {pkg: github.com/neogan74/konsul/fsm/command, desc: only service builds commands}
            - {pkg: github.com/neogan74/konsul/internal/persistence/mvcc, desc: only service opens views}
            - {pkg: github.com/neogan74/konsul/raftstore, desc: only service uses the node}
        request:
          files: ["!${base-path}/service/**", "!${base-path}/consul/catalog/**", "!${base-path}/consul/hostagent/**"]
          deny:
            - {pkg: github.com/neogan74/konsul/service/request, desc: only operations propose commands and open views}
        service:
          files: ["${base-path}/service/**", "${base-path}/consul/catalog/**", "!**/service/admission/**", "!**/service/registry/checks/**", "!$test"]
          deny:
            - {pkg: net/http, desc: operations do not depend on a protocol}
        client:
          files: ["${base-path}/client/**", "**/internal/bounded/*.go", "**/internal/textfile/*.go", "**/internal/clock/sleep/*.go", "**/internal/postmethod/*.go", "**/internal/setting/*.go", "**/internal/security/pemfile/*.go", "!$test"]
          list-mode: strict
          allow:
            - $gostd
            - google.golang.org/protobuf
            - github.com/planetscale/vtprotobuf/protohelpers
            - github.com/neogan74/konsul/client/wire
            - github.com/neogan74/konsul/client/apicall
            - github.com/neogan74/konsul/client/clientenv
            - golang.org/x/text
            - github.com/neogan74/konsul/internal/bounded
            - github.com/neogan74/konsul/internal/textfile
            - github.com/neogan74/konsul/internal/clock/sleep
            - github.com/neogan74/konsul/internal/postmethod
            - github.com/neogan74/konsul/internal/setting
            - github.com/neogan74/konsul/internal/security/pemfile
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
      # The parsers themselves, code that reads only what Konsul has written, and tools for developers.
      - path: ^(client/wire|internal/backup|internal/failpoint|cmd/konsul/internal/cli/guard|bench|test)/
        text: one parser each
        linters: [forbidigo]
      # S2 is the stored format of blobs and of the history. Its library recommends MinLZ for new
      # work, but still fixes errors. Snappy would make repetitive values several times larger.
      - text: 'SA1019: .*/s2\.Encode is deprecated'
        linters: [staticcheck]
      # A function literal, as for bubble.Test, is a part of its test.
      - source: 'func\(t \*testing\.T'
        linters: [thelper]
      # A scenario is the body of a test and of a benchmark. As a helper it would hide its lines.
      - source: 'func( \w+Scenario)?\(t testing\.TB'
        linters: [thelper]

formatters:
  enable: [gofmt, goimports, golines]
  settings:
    goimports:
      local-prefixes: [github.com/neogan74/konsul]
    # tools/style reports the long lines that golines cannot shorten or does not see.
    golines:
      max-len: 120
      tab-len: 4
      reformat-tags: false
      chain-split-dots: false
  exclusions:
    generated: strict

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
