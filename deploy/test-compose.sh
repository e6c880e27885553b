#!/usr/bin/env bash
# Tests docker-compose.yml exactly as users get it: build, three healthy nodes, a write seen by all,
# a node killed and back. Then it runs the README and the recovery drill with the image that it has built.
# Exit status 77 means that there is no Docker engine to test with.
set -euo pipefail
cd "$(dirname "$0")/.."

say() { echo "compose: $*"; }
fail() { say "FAILED: $*"; compose ps; compose logs --tail=30; exit 1; }
# A separate project, so that an existing cluster on this machine keeps its volumes.
compose() { deploy/compose.sh -p konsul-test "$@"; }
cleanup() { compose --profile extra down -v --remove-orphans --timeout 0 >/dev/null 2>&1 || true; }

if ! docker info >/dev/null 2>&1; then
  say "SKIPPED: no Docker engine on this machine; docker-compose.yml was NOT tested"
  exit 77
fi

# until_true SECONDS WHAT COMMAND...: polls twice a second until the command succeeds.
until_true() {
  local deadline=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "$what"
    sleep 0.5
  done
}
# `compose ps` would do, but docker-compose takes most of a second to start.
container() {
  docker ps -aq -f label=com.docker.compose.project=konsul-test -f "label=com.docker.compose.service=konsul$1"
}
healthy() { [[ $(docker inspect -f '{{.State.Health.Status}}' "$(container "$1")") == healthy ]]; }
ready() { curl -fsS -m 5 "http://127.0.0.1:850$1/health/ready"; }
value_is() { [[ $(curl -fsS -m 5 "http://127.0.0.1:850$1/kv/$2?raw=true") == "$3" ]]; }
put() { curl -fsS -m 10 -X PUT --data-binary "$3" "http://127.0.0.1:850$1/kv/$2"; }

work=$(mktemp -d)
trap 'cleanup; rm -rf "$work"' EXIT
cleanup
deploy/base-image.sh

say "docker compose up --build -d"
compose up --build -d
for n in 1 2 3; do until_true 90 "konsul$n did not become ready" ready "$n"; done
say "three nodes are ready"

for n in 1 2 3; do
  curl -fsS -m 5 "http://127.0.0.1:850$n/metrics" | grep '^konsul_peer_plaintext_allowed 0$' >/dev/null || fail "node $n takes plain text from other nodes"
done
say "nodes speak TLS to each other"

put 1 compose/a first >/dev/null || fail "writing on node 1"
for n in 1 2 3; do value_is "$n" compose/a first || fail "node $n does not have the write"; done
say "a write on node 1 is read on all three"

curl -fsS -m 5 http://127.0.0.1:8501/ui/ | grep 'href="http://127.0.0.1:8502/ui/"' >/dev/null || fail "the console does not link to the published port of node 2"
if command -v dig >/dev/null; then
  resolves() { [[ $(dig @127.0.0.1 -p "860$1" "$2" konsul1.node.consul) == *"status: NOERROR"* ]]; }
  for n in 1 2 3; do
    for protocol in +notcp +tcp; do until_true 30 "the DNS of node $n does not answer the host ($protocol)" resolves "$n" "$protocol"; done
  done
  say "DNS answers the host"
else
  say "there is no dig on this machine; the published DNS ports were NOT tested"
fi

[[ $(docker inspect -f '{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}' "$(container 2)") == "65532:65532 true" ]] ||
  fail "node 2 is not confined as docker-compose.yml says"

docker cp "$(container 1):/etc/ssl/certs/ca-certificates.crt" - | tar -xO | grep 'BEGIN CERTIFICATE' >/dev/null || # all of it is read: no broken pipe
  fail "the image has no certificates of authorities: checks over https cannot run"

# Docker runs the first health check 5 s after the start, so the other checks come first.
for n in 1 2 3; do until_true 90 "konsul$n did not become healthy" healthy "$n"; done
say "Docker reports three healthy nodes"

docker kill "$(container 2)" >/dev/null
until_true 60 "two of three nodes do not take a write" put 3 compose/b second
until_true 60 "node 1 does not have the write made while node 2 was down" value_is 1 compose/b second
say "node 2 killed: the other two go on"

docker start "$(container 2)" >/dev/null
until_true 60 "node 2 did not become ready again" ready 2
value_is 2 compose/b second || fail "node 2 does not have what it missed"
say "node 2 is back and has what it missed"

compose restart >/dev/null 2>&1
for n in 1 2 3; do until_true 90 "konsul$n did not come back after a restart of all" ready "$n"; done
for n in 1 2 3; do value_is "$n" compose/a first || fail "node $n lost data in a restart of all"; done
say "all three restarted: the data is there"

compose up -d konsul4 >/dev/null 2>&1
until_true 60 "konsul4 did not join" ready 4
docker rm --force "$(container 1)" "$(container 2)" "$(container 3)" >/dev/null
docker volume rm konsul-test_data{1,2,3} >/dev/null
compose up -d >/dev/null 2>&1
is_refused() { curl -sS -m 5 "http://127.0.0.1:850$1/health" | grep 'this data directory is new'; }
for n in 1 2 3; do until_true 60 "the empty konsul$n did not find the cluster of konsul4" is_refused "$n"; done
say "only konsul4 has data: the others form no second cluster"

docker cp "$(container 1):/usr/local/bin/konsul" "$work"
cleanup
# With the settings of the Makefile, Go does not compile the packages again.
KONSUL_TEST_BINARY=$work/konsul CGO_ENABLED=0 \
  go test -trimpath -tags e2e,docker -count=1 -vet=off -v -run '^Test(Readme|Drill)$' ./test/e2e/docs
say "PASSED"
