# Functions for the comments <!-- test: ... --> in the documents. They provide what a page
# presupposes, such as a running node. test/DESIGN.md has the rules.

# The pages must not depend on the machine's proxy, its S3 account or its umask.
machine_no_proxy=${no_proxy:-$NO_PROXY}
export no_proxy='*' NO_PROXY='*'
unset "${!AWS_@}"
unset KONSUL_HTTP_ADDR # the pages use the default address
umask 022

# eventually COMMAND...: repeats the command until it succeeds, for at most a minute.
eventually() {
  local deadline=$((SECONDS + 60))
  while ((SECONDS < deadline)); do
    if "$@" &>/dev/null; then return 0; fi
    sleep 0.1
  done
  "$@"
}

# wait_ready PORT...: waits for nodes, which may serve HTTP or HTTPS.
wait_ready() {
  local port
  for port; do eventually is_ready "127.0.0.1:$port"; done
}
is_ready() { curl -fsS -m 5 "http://$1/health/ready" || curl -fsSk -m 5 "https://$1/health/ready"; }

# end_process SIGNAL PID: returns when the process has released its ports and files.
end_process() {
  kill "-$1" "$2" || true
  wait "$2" || true
}

# start_node [FLAGS]: starts the node of `make run`, and waits until it is ready.
start_node() {
  konsul agent "$@" &>>node.log &
  node_pid=$!
  wait_ready 8500
}
stop_node() { end_process TERM "$node_pid"; }

# start_cluster [FLAGS]: starts the nodes of `make cluster`, and waits until they are ready.
start_cluster() {
  local n
  mkdir -p .cluster
  konsul keygen --cluster --keep .cluster/cluster.key
  for n in 1 2 3; do start_member "$n" "$@"; done
  wait_ready 8501 8502 8503
  export KONSUL_HTTP_ADDR=127.0.0.1:8501,127.0.0.1:8502,127.0.0.1:8503
}

# start_member N [FLAGS]: starts one of these nodes. It does not wait, because a node is ready
# only with a majority.
start_member() {
  local n=$1
  bash "$CHECKOUT/deploy/practice-node.sh" "$@" &>>"n$n.log" &
  member_pids[n]=$!
}
stop_member() { end_process TERM "${member_pids[$1]}"; }
kill_member() { end_process KILL "${member_pids[$1]}"; }

# make_leader N: a transfer can time out, and another node can win its election.
make_leader() { eventually sh -c "konsul cluster transfer n$1 | grep -x 'n$1 leads now'"; }

# start_bucket: starts an S3 server with the bucket "backups", and exports its AWS_* variables.
start_bucket() {
  local variables
  read -ra variables < <(KONSUL_TEST_BUCKET=1 "$TEST_PROGRAM")
  export "${variables[@]}"
}

# use_kubectl: replaces kubectl with the responses that the guide for the login needs.
use_kubectl() {
  read -r kube_issuer kube_keys kube_jwt < <(KONSUL_TEST_ISSUER=1 "$TEST_PROGRAM")
  kubectl() {
    case $* in
      'get --raw /.well-known/openid-configuration') echo "{\"issuer\":\"$kube_issuer\"}" ;;
      'get --raw /openid/v1/jwks') echo "$kube_keys" ;;
      '-n prod create serviceaccount shop') echo 'serviceaccount/shop created' ;;
      '-n prod create token shop --audience konsul.example.com') echo "$kube_jwt" ;;
      *) return 1 ;;
    esac
  }
}

# leak_secrets: a thief changes keys and takes locks with leaked.token and leaked.jwt. $good is the
# index before that.
leak_secrets() {
  use_kubectl
  echo '{keys: {shop/: write}, sessions: write}' | konsul acl policy set shop -
  konsul acl token create --policy shop --name shop --id shop-1 --out leaked.token
  konsul acl login-rule set prod - <<END
issuer: $kube_issuer
keys: '$kube_keys'
audience: konsul.example.com
claims: {sub: "system:serviceaccount:prod:shop"}
name_claim: /kubernetes.io/serviceaccount/name
policies: [shop]
END
  (umask 077; echo "$kube_jwt" >leaked.jwt)
  konsul kv put shop/password stolen
  printf fresh >new-password
  good=$(konsul kv put shop/db db1.example.com --json | jq .modify_index)
  steal_lock shop/db delete --token-file leaked.token
  steal_lock shop/leader release --token-file leaked.token
  steal_lock shop/cron release --login-rule prod --jwt-file leaked.jwt
}

# steal_lock KEY BEHAVIOR FLAG...
steal_lock() {
  local session
  session=$(konsul session create --lock-delay 1h --behavior "${@:2}")
  konsul kv put "$1" thief --acquire "$session" "${@:3}"
}

# in_checkout: lets the page use `make run` and `make cluster` in this directory, with the binary
# that is under test.
in_checkout() {
  cp -R "$CHECKOUT/Makefile" "$CHECKOUT/deploy" .
  mkdir bin
  ln -s "$(command -v konsul)" bin/konsul
  make() { MAKEFLAGS= command make --assume-old build "$@"; }
}

# interrupt_cluster: is Ctrl-C in the terminal of `make cluster`. It sends SIGTERM, because a
# background job ignores SIGINT.
interrupt_cluster() {
  pkill --oldest --full deploy/cluster.sh
  wait
}

# use_compose [DIRECTORY]: runs `docker compose` on the files of the checkout or of a copy, also on
# a machine that has only docker-compose.
use_compose() {
  compose_script=${1:-$CHECKOUT}/deploy/compose.sh
  docker() {
    local -x no_proxy=$machine_no_proxy NO_PROXY=$machine_no_proxy # a build may need the proxy
    if [[ $1 == compose ]]; then
      "$compose_script" "${@:2}"
    else
      command docker "$@"
    fi
  }
}
