#!/usr/bin/env bash
# Three nodes on this machine: APIs on 127.0.0.1:8501-8503, DNS on 8601-8603, Raft on 7001-7003, data in .cluster/.
# Ctrl-C stops all; a second Ctrl-C ends them at once. To watch the others continue without n1, run
# `kill -9 $(cat .cluster/n1.pid)` in another terminal. `deploy/practice-node.sh 1` starts it again.
set -euo pipefail
set -m # every node gets a process group of its own: Ctrl-C reaches this script, which stops them in order
cd "$(dirname "$0")/.."

for port in 8501 8502 8503 8601 8602 8603 7001 7002 7003; do
  if (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
    echo "port $port on 127.0.0.1 is in use (an earlier cluster? a container?): nothing was started" >&2
    exit 1
  fi
done

if [[ -d .cluster ]]; then
  echo "continuing with the data in .cluster; for an empty cluster, press Ctrl-C and remove it"
fi
mkdir -p .cluster
bin/konsul keygen --cluster --keep .cluster/cluster.key

# A signal during the start is only noted, so that no node is left running without this script.
asked=
trap 'asked=yes' INT TERM

# prefix N: marks the lines of a node's log. It ignores signals, so that the log is complete.
prefix() {
  trap '' INT TERM
  exec sed -u "s/^/[n$1] /"
}

pids=()
for n in 1 2 3; do
  deploy/practice-node.sh "$n" > >(prefix "$n") 2>&1 &
  pids+=($!)
  echo "n$n  api=http://127.0.0.1:850$n  pid=$!  restart: deploy/practice-node.sh $n"
done

stop() {
  asked=yes
  echo
  kill -TERM "${pids[@]}" 2>/dev/null || true
}
trap stop INT TERM
[[ -z $asked ]] || stop

echo "three nodes are starting; try: bin/konsul cluster status --http-addr 127.0.0.1:8501"
status=0
for n in 1 2 3; do
  # wait is interrupted by the trap, and then has to be called again.
  while kill -0 "${pids[n - 1]}" 2>/dev/null; do wait "${pids[n - 1]}" || status=$?; done
  rm -f ".cluster/n$n.pid"
  echo "n$n has stopped"
done
[[ -n $asked ]] || exit "$status" # the status of an interrupted wait says nothing about the nodes
