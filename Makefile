# `make` lists the targets. CONTRIBUTING.md explains the tests.
VERSION      ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
RELEASEFLAGS ?= --snapshot --skip=sbom
FOR          ?= 2m
SEED         ?= 0

# The program and its tests are built with the same settings, so Go compiles each package once.
# Vet would add half a minute to the first `make test`, so only `make lint` runs it.
export CGO_ENABLED := 0
export GOFLAGS     += -trimpath -vet=off

# Go knows what is out of date, so make always calls it.
.PHONY: help build run cluster up down test test-race test-e2e test-all simulate lint generate
.PHONY: bench bin/etcd dist clean

help: ## this list
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## /{printf "  %-10s %s\n", $$1, $$2}' Makefile

build: ## one static binary: bin/konsul
	go build -ldflags '-s -w -X main.version=$(VERSION)' -o bin/konsul ./cmd/konsul

run: build ## a durable single node in ./data on 127.0.0.1:8500
	exec bin/konsul

cluster: build ## three local nodes on 8501-8503 without Docker; Ctrl-C stops all
	@exec deploy/cluster.sh

up: ## the same three nodes in containers
	VERSION=$(VERSION) deploy/compose.sh up --build -d

down: ## stop and remove the containers; the data stays in its volumes
	deploy/compose.sh --profile extra down

test: ## the short tests, with three real nodes in one process; needs only Go
	go test -short ./...

# Without atexit_sleep_ms=0, each of the test binaries sleeps for a second before it exits.
# test/api takes longest, so it starts first.
test-race: ## the short and the long tests under the race detector; needs a C compiler
	GORACE="atexit_sleep_ms=0 $$GORACE" CGO_ENABLED=1 go test -race -timeout 30m ./test/api ./...

# Go does not see that these tests depend on bin/konsul, so -count=1 turns its cache off.
test-e2e: export KONSUL_TEST_BINARY := $(CURDIR)/bin/konsul
test-e2e: build ## real processes: clusters, the command line, examples, documents; needs Linux
	go test -C examples ./...
	go test -tags e2e -short -count=1 -p 1 -timeout 30m ./test/e2e/... ./test/compat

test-all: ## what CI runs every night; needs root and 3 to 4 hours. `.ci/run help` lists the suites
	.ci/run all

simulate: ## whole nodes under random faults for the time FOR; SEED=N repeats a seed, FAULTS=a,b selects faults
	go test -tags failpoints -count=1 -timeout 0 -v -run '^TestSimulation$$' ./test/sim \
	  -args -for $(FOR) -seed $(SEED) -faults '$(FAULTS)'

lint: ## formatting, vet, the rules for imports and for style
	go -C tools build -o ../bin/ github.com/golangci/golangci-lint/v2/cmd/golangci-lint
	bin/golangci-lint run
	cd test/interop && ../../bin/golangci-lint run ./browser ./internal/... ./programs/... ./proxies
	go -C tools run ./style ..
	! gofmt -l . | grep .

generate: ## the .pb.go files and docs/cli.md; needs protoc
	go build -o bin/ tool
	protoc --plugin=bin/protoc-gen-go --go_out=paths=source_relative:. $$(find client fsm internal -name '*.proto')
	protoc --plugin=bin/protoc-gen-go-vtproto --go-vtproto_out=paths=source_relative,features=marshal+unmarshal+size:. \
	  client/wire/kvproto/kv.proto
	go test -run '^TestTheCommandReferenceIsCurrent$$' ./cmd/konsul -update

bench: build bin/etcd ## compare with a current etcd, which it builds; ARGS has options
	go -C bench/etcdload build -o ../../bin/bench .
	PATH="$(CURDIR)/bin:$$PATH" bin/bench $(ARGS)

bin/etcd:
	go -C bench/etcdserver build -o ../../bin/etcd go.etcd.io/etcd/server/v3
	go -C bench/etcdserver build -o ../../bin/etcdutl go.etcd.io/etcd/etcdutl/v3

dist: build ## archives, Debian packages and checksums in bin/dist; publishes nothing
	mkdir -p bin/completions
	for shell in bash zsh fish; do bin/konsul completion $$shell > bin/completions/konsul.$$shell || exit; done
	go -C tools/goreleaser build -o ../../bin/ github.com/goreleaser/goreleaser/v2
	bin/goreleaser release --clean $(RELEASEFLAGS)

clean: ## remove build outputs (not ./data)
	rm -rf bin .cluster
