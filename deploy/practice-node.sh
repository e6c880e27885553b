#!/usr/bin/env bash
# Usage: deploy/practice-node.sh N [FLAGS]
# Runs node N (1, 2 or 3) of the practice cluster in the foreground. `make cluster` starts all three;
# run this script in the same directory to start one again. The node's data is in .cluster/nN, and
# its process id in .cluster/nN.pid.
set -euo pipefail

n=${1:-}
if [[ $n != [123] || ! -f .cluster/cluster.key ]]; then
  echo "usage: deploy/practice-node.sh 1|2|3 [FLAGS], in the directory in which \`make cluster\` has created .cluster" >&2
  exit 2
fi
# A second process would overwrite the process id of the first.
if (exec 3<>"/dev/tcp/127.0.0.1/850$n") 2>/dev/null; then
  echo "n$n was not started, because port 850$n is in use: is it still running?" >&2
  exit 1
fi

echo $$ >".cluster/n$n.pid"
PATH=$PWD/bin:$PATH exec konsul agent --node-id "n$n" --node-name "n$n" \
  --port "850$n" --raft-bind-addr "127.0.0.1:700$n" --dns-addr "127.0.0.1:860$n" \
  --tls-cluster-key-file .cluster/cluster.key --data-dir ".cluster/n$n/data" --persistence-backup-dir ".cluster/n$n/backups" \
  --bootstrap-expect 3 --join 127.0.0.1:8501,127.0.0.1:8502,127.0.0.1:8503 "${@:2}"
