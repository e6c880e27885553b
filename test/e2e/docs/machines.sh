# Three machines with the Debian package, node1.example to node3.example, for pages that use ssh.
# A machine is a network namespace on a bridge, and a mount namespace in which /etc, /usr/bin and
# /var/lib are overlays in memory, so the real files do not change. The stand-in for systemctl runs
# the commands of deploy/konsul.service as its user, but without its sandbox.

# start_machines: creates the machines, and defines ssh. It starts no node.
start_machines() {
  local n pid
  export MACHINES=$PWD
  printf '127.0.0.1 localhost\n' >.hosts
  for n in 1 2 3; do echo "10.9.0.$n node$n.example" >>.hosts; done
  mount --bind .hosts /etc/hosts
  ip link add name bridge0 up type bridge
  ip address add 10.9.0.254/24 dev bridge0
  mkdir .layers

  ssh() { machine_ssh "$@"; }
  export -f ssh machine_ssh
  for n in 1 2 3; do
    read -r pid < <(unshare --net --mount bash -ec "$(declare -f machine_boot); machine_boot")
    echo "$pid" >".node$n.example.pid"
    ip link add name "port$n" up master bridge0 type veth peer name eth0 netns "$pid"
    ssh "node$n.example" "ip link set lo up && ip link set eth0 up &&
      ip address add 10.9.0.$n/24 dev eth0 && machine_install"
  done
}

# replace_machines: loses all nodes and their files, and installs the package again.
replace_machines() {
  local n
  for n in 1 2 3; do ssh "node$n.example" 'machine_stop KILL && machine_install'; done
}

# start_cluster_on_machines FILE: starts a cluster whose nodes also have the options of FILE.
start_cluster_on_machines() {
  local node
  for node in node{1,2,3}.example; do
    cat "$1" - <<END | ssh "$node" 'cat >>/etc/konsul/konsul.yaml && systemctl enable --now konsul'
http: {host: 0.0.0.0, advertise_addr: "$node:8500"}
acl: {enabled: false}
raft:
  bind_addr: 0.0.0.0:7000
  advertise_addr: $node:7000
  bootstrap_expect: 3
  join: ["node1.example:8500", "node2.example:8500", "node3.example:8500"]
END
  done
  for node in node{1,2,3}.example; do eventually is_ready "$node:8500"; done
}

# share_bucket: lets the machines reach the bucket of start_bucket, which listens on loopback.
share_bucket() {
  python3 - "${AWS_ENDPOINT_URL_S3##*:}" &>>relay.log <<'END' &
import asyncio, contextlib, sys

async def copy(reader, writer):
    with contextlib.closing(writer):
        while data := await reader.read(65536):
            writer.write(data)

async def relay(from_node, to_node):
    from_bucket, to_bucket = await asyncio.open_connection("127.0.0.1", sys.argv[1])
    await asyncio.gather(copy(from_node, to_bucket), copy(from_bucket, to_node))

async def main():
    server = await asyncio.start_server(relay, "10.9.0.254", sys.argv[1])
    await server.serve_forever()

asyncio.run(main())
END
  AWS_ENDPOINT_URL_S3=http://10.9.0.254:${AWS_ENDPOINT_URL_S3##*:}
  eventually curl -s "$AWS_ENDPOINT_URL_S3"
}

# is_backed_up KEY: succeeds if the cluster's backup destination has the last write of the key.
is_backed_up() {
  local index
  index=$(konsul kv get "$1" --json | jq -e .modify_index) &&
    konsul backup list --json | jq -e "[.. | .to_index? | numbers] | max >= $index"
}

# machine_boot prints its process id only after all mounts, so ssh never sees the real files.
machine_boot() {
  local dir binary
  binary=$(realpath "$(command -v konsul)")
  umask 022
  mount -t tmpfs tmpfs .layers
  for dir in /etc /usr/bin /var/lib; do
    mkdir -p ".layers$dir"/{upper,work}
    mount -t overlay overlay "$dir" \
      -o "lowerdir=$dir,upperdir=.layers$dir/upper,workdir=.layers$dir/work"
  done
  cp --remove-destination .hosts /etc/hosts
  install /dev/null /usr/bin/konsul
  mount --bind "$binary" /usr/bin/konsul
  echo 'konsul:x:64000:64000::/var/lib/konsul:/usr/sbin/nologin' >>/etc/passwd
  echo 'konsul:x:64000:' >>/etc/group
  echo $$
  exec sleep infinity
}

# machine_ssh HOST COMMAND...: like ssh, it passes on none of the reader's variables.
machine_ssh() {
  local pid
  pid=$(<"$MACHINES/.$1.pid") || return
  nsenter --target "$pid" --net --mount \
    env -i PATH=/usr/sbin:/usr/bin CHECKOUT="$CHECKOUT" JOURNAL="$MACHINES/$1.log" bash -c '
      source "$CHECKOUT/test/e2e/docs/machines.sh"
      sudo() { machine_sudo "$@"; }
      systemctl() { machine_systemctl "$@"; }
      journalctl() { cat "$JOURNAL"; }
      eval "$*"' ssh "${@:2}"
}

# The remaining functions run on a machine.

machine_install() {
  mkdir -p /etc/konsul /var/lib/konsul &&
    mount -t tmpfs -o mode=755 tmpfs /etc/konsul &&
    mount -t tmpfs -o mode=700,uid=konsul,gid=konsul tmpfs /var/lib/konsul &&
    install -m 644 "$CHECKOUT/deploy/debian/konsul.yaml" /etc/konsul
}

machine_sudo() {
  if [[ $1 == -u ]]; then
    setpriv --reuid "$2" --regid "$2" --clear-groups "${@:3}"
  else
    "$@"
  fi
}

machine_systemctl() {
  case $* in
  "enable --now konsul") machine_start ;;
  "restart konsul") machine_stop TERM && machine_start ;;
  "reload konsul") (MAINPID=$(</var/lib/konsul.pid) exec_as_unit sh -ec "$(unit_setting ExecReload)") ;;
  *)
    echo "the stand-in does not know: systemctl $*" >&2
    return 1
    ;;
  esac
}

unit_setting() { sed -n "s/^$1=-\?//p" "$CHECKOUT/deploy/konsul.service"; }

# exec_as_unit COMMAND...: replaces the shell with a command that has the unit's settings.
exec_as_unit() {
  set -a
  if [[ -f $(unit_setting EnvironmentFile) ]]; then source "$(unit_setting EnvironmentFile)"; fi
  cd "$(unit_setting WorkingDirectory)" || exit
  umask "$(unit_setting UMask)"
  exec setpriv --reuid "$(unit_setting User)" --regid "$(unit_setting Group)" --clear-groups "$@"
}

machine_start() (
  exec_as_unit $(unit_setting ExecStart) </dev/null &>>"$JOURNAL" &
  echo $! >/var/lib/konsul.pid
)

# machine_stop SIGNAL: the node is no child of this shell, so wait does not work.
machine_stop() {
  local pid
  pid=$(</var/lib/konsul.pid)
  kill "-$1" "$pid" && tail --pid "$pid" -s 0.05 -f /dev/null
}
