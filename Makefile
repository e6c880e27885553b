# Konsul. `make` or `make help` lists the targets.
SHELL       := /bin/bash
GO          ?= go
VERSION     ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS     := -s -w -X main.version=$(VERSION)
FUZZTIME    ?= 30s
FOR         ?= 2m
SEED        ?= 0
LINT        := v2.15.0
GORELEASER  := v2.17.0
GOVULNCHECK := v1.11.0
SOURCES     := $(shell find . -name '*.go' -not -path '*/.*') $(wildcard api/ui/pages/* api/ui/assets/* api/native/*.yaml) go.mod go.sum
PROTOS       = $(shell find fsm internal -name '*.proto')

# The program, the tests and the programs that tests build use the same settings, so Go compiles
# each package once. Only the race detector needs a C compiler.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(GOFLAGS)) -trimpath

# Results are never cached, because Go does not see that a test depends on bin/konsul. `make lint` runs vet.
GOTEST      := KONSUL_TEST_BINARY="$(CURDIR)/bin/konsul" $(GO) test
TIMEOUT      = $(if $(SHORT),15m,180m)
TESTFLAGS    = -count=1 -vet=off $(if $(SHORT),-short) -timeout $(TIMEOUT) $(if $(RUN),-run '$(RUN)') $(if $(NOPERF),-skip '$(PERF)')
# The files, the packages and the names of the tests that call the function $(1) of testkit.
files-with    = $(shell grep -rlE --include='*_test.go' 'testkit[.]$(1)\b' .)
packages-with = $(sort $(dir $(call files-with,$(1))))
tests-with    = ^($(shell awk -v callee='$(1)' -f test/callers.awk $(call files-with,$(1))))$$
PERF         = $(call tests-with,Perf(Only)?)
# Go starts packages in this order. The slowest come first, so that none runs alone at the end.
# They alternate between packages that mostly wait and packages that keep a processor busy.
PACKAGES    := ./cmd/konsul ./raftstore ./raftstore/engine ./internal/persistence/mvcc ./cmd/konsul/internal/cli ./api ./client ./cluster ./bench/loadgen ./server ./fsm ./...
# The unit tests open and close many engines, so file operations and page faults take much
# of their time. The short form keeps its files in memory, if /dev/shm has 4 GB free and may hold
# programs, unless TMPDIR is set. With madvdontneed=0, Go reuses freed memory without page faults.
MEMORYDIR    = $(shell grep -qs ' /dev/shm .*noexec' /proc/mounts || df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 && $$4 > 4000000 { print "/dev/shm" }')
UNITENV      = $(if $(SHORT),TMPDIR="$(or $(TMPDIR),$(MEMORYDIR))" GODEBUG=madvdontneed=0)
# The cluster tests of `make test`: forming, reading everywhere, losing all nodes, membership.
QUICK       := ^Test(ThreeNodesForm|AWriteIsReadable|ASingleNodeKeeps|AllKilledAtOnce|JoinTransferAndLeave|TheSameIdempotencyKey)

.DEFAULT_GOAL := help
.PHONY: FORCE help build run test test-all test-soak test-unit test-quick-cluster test-long-cluster test-race test-bulky test-cluster test-fault test-engine test-perf test-consul test-helm
.PHONY: test-docs test-readme test-examples test-mutations test-programs test-browser test-compose fuzz bench lint check-sources check-proto check-bench check-platforms fmt proto cluster up down clean
.PHONY: test-openapi test-openapi-python test-isolation simulate test-package dist docs completions check-vulns pictures

help: ## this list
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  %-19s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@echo; echo '  SHORT=1 selects the short form of a suite, and RUN=REGEXP some of its tests. NOPERF=1 skips those of test-perf.'

build: bin/konsul ## one static binary: bin/konsul

bin/konsul: $(SOURCES) bin/.version
	$(GO) build -ldflags '$(LDFLAGS)' -o $@ ./cmd/konsul

# The version of bin/konsul. The file is written only when it changes, as after a tag or a commit.
bin/.version: FORCE
	@mkdir -p bin && echo '$(VERSION)' | cmp -s - $@ || echo '$(VERSION)' > $@

run: build ## a durable single node in ./data on 127.0.0.1:8500
	exec bin/konsul

test: ## the short form of the unit tests, and a few real clusters; needs only Go and make
	@$(MAKE) --no-print-directory --keep-going -j2 SHORT=1 test-unit test-quick-cluster

test-all: ## every check and every suite, except test-soak and test-openapi-python; as root it installs its tools
	.ci/run all

test-soak: ## the long forms that test-all leaves out, and more fuzzing: hours; needs an idle machine and root
	.ci/run soak

test-unit: build ## the tests next to the code
	$(UNITENV) $(GOTEST) -p $(if $(SHORT),6,4) $(TESTFLAGS) $(PACKAGES)

test-quick-cluster: RUN = $(QUICK)
test-quick-cluster: test-cluster

# The cluster tests that `make test-all` runs in the long form: every crash point, and the tests
# without a short form.
test-long-cluster: RUN = ^TestACrashAtAnyPoint|$(call tests-with,Long)
test-long-cluster: test-cluster

# By default every process sleeps for a second before it exits, to let goroutines report a race.
# The tests leave no goroutines behind.
test-race: build ## the same tests, and the costly ones, under the race detector; needs a C compiler
	$(UNITENV) GORACE="atexit_sleep_ms=0 $$GORACE" CGO_ENABLED=1 $(GOTEST) -race $(if $(SHORT),-p 3) -parallel 4 $(TESTFLAGS) $(PACKAGES)

test-bulky: SHORT = 1
test-bulky: RUN = $(call tests-with,Bulky)
test-bulky: build ## the tests with much data, which the short forms of test-unit and test-race skip
	$(UNITENV) KONSUL_TEST_BULKY=1 $(GOTEST) $(TESTFLAGS) $(call packages-with,Bulky)

simulate: ## whole nodes under random faults, with new seeds for the time FOR; SEED=N repeats a seed, FAULTS=a,b selects faults
	$(GO) test -tags failpoints -count=1 -vet=off -timeout 0 -v -run '^TestSimulation$$' ./test/sim -args -for $(FOR) -seed $(SEED) -faults '$(FAULTS)'

test-cluster: build ## real processes: kills, pauses, joins, watches, backups
	$(GOTEST) -tags e2e -parallel 6 $(TESTFLAGS) ./test/e2e/cluster

test-examples: build ## the module examples: its tests, and its programs through the kill of the leader
	$(GOTEST) -C examples $(TESTFLAGS) ./...
	$(GOTEST) -tags e2e -parallel 4 $(TESTFLAGS) ./test/e2e/examples

test-docs: build ## the commands in docs/, as a reader runs them; needs root, curl, dig, jq and Python
	$(GO) mod tidy -diff
	$(GO) -C examples mod tidy -diff # fills the module cache, because the pages have no network
	$(GO) -C examples build ./... # or several pages would compile the server at the same time
	$(GOTEST) -tags e2e -parallel 6 $(TESTFLAGS) -skip TestReadme ./test/e2e/docs

# deploy/test-compose.sh calls this target, and removes the containers after a failure.
test-readme: build
	$(GOTEST) -tags e2e $(TESTFLAGS) -run TestReadme ./test/e2e/docs

test-isolation: build ## a well-behaved service beside hostile neighbours, on a server and on a host agent
	$(GOTEST) -tags e2e -parallel 4 $(TESTFLAGS) ./test/e2e/isolation

test-fault: build ## power cuts, full disks, broken networks; needs root
	$(GOTEST) -tags e2e -parallel 6 $(TESTFLAGS) ./test/fault

test-engine: ## the engine's tests with failpoints: kills, power cuts, full disks; needs root
	$(GOTEST) -tags failpoints $(TESTFLAGS) ./internal/persistence/mvcc

test-mutations: build ## breaks the program on purpose, and shows which test detects each defect; needs root
	$(GOTEST) -tags mutations -v -count=1 -timeout 60m -run 'AreDetected/($(RUN))' ./test/fault/mutations

test-perf: RUN = $(PERF)
test-perf: NOPERF =
test-perf: TIMEOUT = $(if $(SHORT),45m,180m)
test-perf: build ## bounds on latency, CPU time, memory and disk use, one test at a time; needs an idle machine, root and chromium
	KONSUL_TEST_PERF=1 $(GOTEST) -tags e2e,browser -p 1 -parallel 1 $(TESTFLAGS) $(call packages-with,Perf(Only)?)

test-consul: build ## the tests of Consul's own Go client (RUN=Lock for those about locks)
	$(GOTEST) -C test/interop/consul -count=1 -timeout 20m $(if $(RUN),-run TestClient -only '$(RUN)')

test-openapi: build ## a Go client that is generated from /openapi.json
	$(GOTEST) -C test/interop/openapi $(TESTFLAGS)

test-openapi-python: RUN = Python
test-openapi-python: build ## the same in Python; needs openapi-python-client
	$(GOTEST) -C test/interop/openapi -tags python $(TESTFLAGS)

test-programs: build bin/consul-template ## programs written for Consul and the examples, through kills; needs root, curl, dig, Node.js, HAProxy, RabbitMQ, Patroni and PostgreSQL
	$(GOTEST) -tags programs -p 1 $(TESTFLAGS) ./test/interop/programs/...

bin/consul-template:
	GOBIN="$(CURDIR)/bin" $(GO) install github.com/hashicorp/consul-template@v0.41.1

# The module is checked here and not in check-sources, because it needs Kubernetes' types.
test-helm: build $(if $(shell helm version --short 2>/dev/null | grep '^v4\.'),,bin/helm) ## the Helm chart, and real nodes with its settings; needs root
	$(GO) -C test/interop/helm mod tidy -diff
	$(GO) -C test/interop/helm vet ./...
	PATH="$(CURDIR)/bin:$$PATH" $(GOTEST) -C test/interop/helm $(TESTFLAGS)

bin/helm:
	GOBIN="$(CURDIR)/bin" $(GO) install helm.sh/helm/v4/cmd/helm@v4.3.2

test-browser: build ## the console in a real browser; needs chromium
	$(GOTEST) -tags browser $(TESTFLAGS) ./test/interop/browser

pictures: FOR = 165s
pictures: RUN = ^TestPictures$$
pictures: build ## the screenshots in docs/pictures, after traffic for the time FOR; needs chromium and an idle machine
	$(GOTEST) -tags browser $(TESTFLAGS) ./test/interop/browser -args -pictures "$(CURDIR)/docs/pictures" -traffic $(FOR) $(ARGS)

test-compose: ## docker-compose.yml as users get it, the README, and the recovery drill; needs a Docker engine and root
	deploy/test-compose.sh

test-package: export ONLY_ARCH = $(shell $(GO) env GOARCH)
test-package: dist ## the Debian package in a throw-away root: install, run, upgrade, purge; needs root, dpkg and systemd
	deploy/test-package.sh bin/dist

RELEASEFLAGS = --snapshot --skip=sbom
dist: completions $(if $(shell goreleaser --version 2>/dev/null | grep -F '$(GORELEASER:v%=%)'),,bin/goreleaser) ## archives, Debian packages and checksums in bin/dist; publishes nothing
	PATH="$(CURDIR)/bin:$$PATH" goreleaser release --clean $(RELEASEFLAGS)

completions: build
	mkdir -p bin/completions
	for shell in bash zsh fish; do bin/konsul completion $$shell > bin/completions/konsul.$$shell || exit; done

bin/goreleaser:
	GOBIN="$(CURDIR)/bin" $(GO) install github.com/goreleaser/goreleaser/v2@$(GORELEASER)

check-vulns: ## govulncheck, pinned; it downloads Go's vulnerability database
	$(GO) run golang.org/x/vuln/cmd/govulncheck@$(GOVULNCHECK) ./cmd/konsul ./client/...

# An interrupt ends each target, because -fuzztime can fail at its deadline (go.dev/issue/75804).
fuzz: ## every fuzz target for FUZZTIME each
	@status=0; for file in $$(grep -rl --include='*_test.go' '^func Fuzz' .); do \
	  pkg=$$(dirname $$file); \
	  for target in $$(grep -o '^func Fuzz[[:alnum:]_]*' $$file | cut -d' ' -f2); do \
	    echo "fuzzing $$pkg $$target for $(FUZZTIME)"; \
	    $(GO) test -run '^$$' -fuzz "^$$target$$" -exec 'timeout --foreground --preserve-status -s INT $(FUZZTIME)' $$pkg || status=1; \
	  done; done; exit $$status

bench: build bin/bench bin/etcd ## compare with a current etcd, which it builds; ARGS has options
	PATH="$(CURDIR)/bin:$$PATH" bin/bench $(ARGS)

bin/etcd: bench/etcdserver/go.mod
	$(GO) -C bench/etcdserver build -o "$(CURDIR)/$@" go.etcd.io/etcd/server/v3

# The benchmark with etcd's client is a separate module, so that Konsul does not depend on gRPC.
bin/bench: $(SOURCES) bench/etcdload/go.mod
	$(GO) -C bench/etcdload build -o "$(CURDIR)/$@" .

lint: $(if $(shell golangci-lint version 2>/dev/null | grep -F '$(LINT:v%=%)'),,bin/golangci-lint) ## golangci-lint, pinned: formatting, vet and the import rules
	PATH="$(CURDIR)/bin:$$PATH" golangci-lint run

bin/golangci-lint:
	GOBIN="$(CURDIR)/bin" $(GO) install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT)

check-sources: ## the modules are tidy, and the files that the linter does not load pass vet and gofmt
	$(GO) mod tidy -diff
	$(GO) -C examples mod tidy -diff
	$(GO) -C examples vet ./...
	$(GO) -C bench/etcdload mod tidy -diff
	$(GO) -C test/interop/consul mod tidy -diff
	$(GO) -C test/interop/consul vet ./...
	$(GO) -C test/interop/openapi mod tidy -diff
	$(GO) -C test/interop/openapi vet -tags python ./...
	$(GO) vet -tags failpoints ./cmd/konsul ./internal/failpoint ./internal/persistence/mvcc ./test/sim
	! gofmt -l . | grep .

check-bench: ## the module with etcd's client passes vet; it compiles gRPC, so only `.ci/run all` runs it
	$(GO) -C bench/etcdserver mod tidy -diff
	$(GO) -C bench/etcdload vet ./...

check-platforms: ## everything compiles for macOS, and the command line for Windows
	GOOS=darwin GOARCH=arm64 $(GO) vet -tags failpoints ./...
	GOOS=windows GOARCH=amd64 $(GO) build -o /dev/null ./cmd/konsul ./client

docs: ## generate docs/reference/cli.md from the help texts
	$(GO) test -count=1 -run '^TestTheCommandReferenceIsCurrent$$' ./cmd/konsul -update

fmt: ## gofmt
	@gofmt -l -w .

PROTOC = protoc --plugin=bin/protoc-gen-go --go_opt=paths=source_relative $(PROTOS)

proto: bin/protoc-gen-go ## generate the .pb.go files; needs protoc
	$(PROTOC) --go_out=.

# The comparison ignores the comment with the version of protoc. Go ignores a directory with a dot.
check-proto: bin/protoc-gen-go ## the .pb.go files match the .proto files; needs protoc
	@mkdir -p bin/.proto && $(PROTOC) --go_out=bin/.proto
	@status=0; for f in $(PROTOS:.proto=.pb.go); do \
	  diff -u -I '^//.*protoc  *v' $$f bin/.proto/$$f || { echo "$$f is out of date: run make proto"; status=1; }; \
	done; exit $$status

bin/protoc-gen-go: go.mod
	$(GO) build -o $@ google.golang.org/protobuf/cmd/protoc-gen-go

cluster: build ## three local nodes on 8501-8503 without Docker; Ctrl-C stops all
	@exec deploy/cluster.sh

up: ## the same three nodes in containers
	VERSION=$(VERSION) deploy/compose.sh up --build -d

down: ## stop and remove the containers; the data stays in its volumes
	deploy/compose.sh --profile extra down

clean: ## remove build outputs (not ./data)
	rm -rf bin .cluster
