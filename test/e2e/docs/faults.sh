# Faults and machines for the guides that operate a cluster.

# as_member N: runs the commands for a systemd machine on node N of start_cluster. It replaces
# sudo, systemctl and the paths of the Debian package. All other arguments stay as written.
as_member() {
  current_member=$1
  export KONSUL_HTTP_ADDR=127.0.0.1:850$1
  sudo() {
    if [[ $1 == -u ]]; then shift 2; fi
    set -- "${@/#\/var\/lib\/konsul/.cluster/n$current_member}"
    "${@/#\/etc\/konsul/$CHECKOUT/deploy/debian}"
  }
  systemctl() {
    case $* in
      "start konsul") start_member "$current_member" ;;
      "stop konsul") stop_member "$current_member" ;;
      "restart konsul") stop_member "$current_member" && start_member "$current_member" ;;
      "reload konsul")
        konsul agent --node-id "n$current_member" --data-dir ".cluster/n$current_member/data" --print-config >/dev/null &&
          kill -HUP "${member_pids[current_member]}"
        ;;
      *) return 1 ;;
    esac
  }
}

# lose_member N: ends a node and destroys its disk.
lose_member() {
  kill_member "$1"
  rm -r ".cluster/n$1"
}

# damage_member N: destroys the log of a node, and checks that its start asks for a reset.
damage_member() {
  stop_member "$1"
  truncate -s 100 ".cluster/n$1"/data/raft/*.wal
  start_member "$1"
  eventually grep 'konsul cluster reset' "n$1.log"
  stop_member "$1"
}

# diverge_n3: rolls n1 and n2 back, so that only n3 has the acknowledged write primary=db-A.
diverge_n3() {
  local n
  make_leader 3 # so the copies have the term of the write, and elect a leader in a later one
  for n in 1 2; do
    stop_member "$n"
    cp -a ".cluster/n$n" "copy$n"
    start_member "$n"
    wait_ready 8501 8502 8503
  done
  eventually konsul kv put primary db-A
  eventually konsul kv get primary --http-addr 127.0.0.1:8503
  for n in 1 2; do
    lose_member "$n"
    mv "copy$n" ".cluster/n$n"
  done
  stop_member 3 # after a kill, it might not know that the write was committed
  start_member 1
  start_member 2
  eventually konsul kv put primary db-B
  start_member 3
}

# register_large ID: registers an instance of the service "worker" that takes about 36 KB.
register_large() {
  local value
  printf -v value '%0500d' 0
  konsul service register worker --id "$1" --address 10.0.0.8 --port 80 \
    --meta=k{1..60}="$value"
}

# fill_registry: registers such instances until the quota refuses one.
fill_registry() {
  local n=0
  while register_large "worker-$n" &>refused.txt; do n=$((n + 1)); done
  grep quota refused.txt
}
