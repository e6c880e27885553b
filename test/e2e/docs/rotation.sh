# The cluster and the checks for the rotation of the master key in docs/encryption.md.

# start_backed_up_cluster: starts n1 to n3 on three machines, with encryption.key and with
# continuous backup to s3://backups/konsul.
start_backed_up_cluster() {
  local n
  start_machines
  start_bucket
  share_bucket
  konsul keygen --cluster cluster.key
  konsul keygen encryption.key
  for n in 1 2 3; do
    copy_to_machine "$n" cluster.key <cluster.key
    copy_to_machine "$n" encryption.key <encryption.key
    copy_to_machine "$n" konsul.env <<END
$(env | grep ^AWS_)
KONSUL_RAFT_NODE_ID=n$n
KONSUL_TLS_CLUSTER_KEY_FILE=/etc/konsul/cluster.key
KONSUL_ENCRYPTION_KEY_FILE=/etc/konsul/encryption.key
KONSUL_BACKUP_DESTINATION=s3://backups/konsul
KONSUL_BACKUP_INCREMENT_INTERVAL=1s
END
  done
  start_cluster_on_machines /dev/null
  export KONSUL_HTTP_ADDR=node1.example,node2.example,node3.example
  written=()
  write_and_back_up before
  first_backup_at=$SECONDS
}

# copy_to_machine N NAME: saves standard input as /etc/konsul/NAME.
copy_to_machine() {
  machine_ssh "node$1.example" "install -g konsul -m 640 /dev/stdin /etc/konsul/$2"
}

# write_and_back_up NAME: writes a new key, and waits until the bucket has it.
write_and_back_up() {
  local key=$1-${#written[@]}
  written+=("$key")
  eventually konsul kv put "$key" value && eventually is_backed_up "$key"
}

# check_between_restarts: makes ssh check the backups before each restart. A check directly after
# the restart would wait for the node, which the page must do itself.
check_between_restarts() {
  ssh() {
    if [[ $* == *'systemctl restart'* ]]; then
      check_last_restart </dev/null || return
      restarted=$1
    fi
    machine_ssh "$@"
  }
}

# check_last_restart: lets each node lead and save an increment, and checks that the chain stays
# whole. The page calls ssh in conditions, where `set -e` has no effect.
check_last_restart() {
  local n
  if [[ -z $restarted ]]; then return 0; fi
  echo "checking the backups after the restart of $restarted"
  konsul health --http-addr "$restarted" || return
  restarted=
  for n in 1 2 3; do
    make_leader "$n" || return
    write_and_back_up "during-n$n" || return
    eventually konsul cluster status || return
    if grep 'a new chain begins' node?.example.log; then return 1; fi
  done
  # A leader checks the chain in the background, and may not have finished. So this also reads the
  # chain with each node's key file, and with the reader's.
  for n in 1 2 3; do
    machine_ssh "node$n.example" 'set -a; . /etc/konsul/konsul.env
      konsul backup verify s3://backups/konsul' >/dev/null || return
  done
  konsul backup verify s3://backups/konsul --key-file encryption.key >/dev/null
}

# check_restore KEYS: checks that the newest chain needs this number of master keys, and that a
# restore with the reader's key file has every write.
check_restore() {
  local -x KONSUL_ENCRYPTION_KEY_FILE=encryption.key
  write_and_back_up after
  konsul backup verify s3://backups/konsul --json | jq -e ".key_ids | length == $1"
  konsul backup restore s3://backups/konsul --data-dir restored
  start_node --data-dir restored
  diff <(printf '%s\n' "${written[@]}" | sort) <(konsul kv list --http-addr 127.0.0.1:8500 | sort)
  stop_node
  rm -r restored
}

# let_old_backups_expire: stands for a week. For a moment, n1 saves a full backup every minute,
# which is the shortest schedule, and keeps only one. It gets no other key file.
let_old_backups_expire() {
  local now=$EPOCHSECONDS
  while ((SECONDS < first_backup_at + 60)); do sleep 1; done
  machine_ssh node1.example 'KONSUL_BACKUP_SCHEDULE=1m KONSUL_BACKUP_KEEP=1 systemctl restart konsul'
  eventually is_ready node1.example:8500
  make_leader 1
  eventually has_no_backup_before "$now"
}

# has_no_backup_before TIME: the time is in seconds since 1970.
has_no_backup_before() {
  konsul backup list s3://backups/konsul --json |
    jq -e --argjson time "$1" '[.. | .from? | strings] | length > 0 and min[:19] >= ($time | todate)[:19]'
}

# stop_backed_up_cluster: ends the nodes, so that the rest of the page uses its own.
stop_backed_up_cluster() {
  local n
  for n in 1 2 3; do machine_ssh "node$n.example" machine_stop KILL; done
  unset KONSUL_HTTP_ADDR
}
