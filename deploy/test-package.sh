#!/usr/bin/env bash
# Usage: deploy/test-package.sh DIST
# Tests the archive and the Debian package of this machine's architecture. The package is installed
# in an overlay of the root file system, with its own mounts, network and processes. All changes are
# in memory and end with the script. systemd does not run there: the script runs the units' commands.
set -euo pipefail
trap 'echo "$0:$LINENO: failed: $BASH_COMMAND" >&2' ERR

case ${STAGE:-} in
  "")
    root=$(mktemp -d)
    trap 'rmdir "$root"' EXIT
    STAGE=mount unshare --mount --net --pid --fork --kill-child "$0" "$1" "$root"
    exit
    ;;
  mount)
    mount -t tmpfs tmpfs "$2"
    mkdir "$2"/{upper,work,root}
    root=$2/root
    mount -t overlay overlay -o "lowerdir=/,upperdir=$2/upper,workdir=$2/work" "$root"
    mount -t proc proc "$root/proc"
    mount --rbind /dev "$root/dev"
    mount -t tmpfs tmpfs "$root/run" # hides this machine's systemd from the package's scripts
    mount -t tmpfs tmpfs "$root/tmp"
    cp "$0" "$1"/{checksums.txt,*.deb,*.tar.gz} "$root/tmp"
    ip link set lo up
    exec chroot "$root" env -i -C /tmp STAGE=test PATH=/usr/sbin:/usr/bin bash "$(basename "$0")"
    ;;
esac

set -E
trap '[[ $? == 0 ]] || tail -n 30 /tmp/*.log' EXIT

eventually() {
  local deadline=$((SECONDS + 120))
  until "$@" &>/tmp/eventually.log; do
    ((SECONDS < deadline))
    sleep 0.1
  done
}

# start UNIT runs the unit's command as systemd would, and sets pid.
start() {
  local unit=/usr/lib/systemd/system/$1.service user directory file
  setting() { sed -n "s/^$1=-\?//p" "$unit"; }
  user=$(setting User) directory=$(setting WorkingDirectory) file=$(setting EnvironmentFile)
  install -d -o "$user" -g "$(setting Group)" -m 700 "/var/lib/$(setting StateDirectory)"
  local variables=()
  mapfile -t variables < <(setting Environment; [[ ! -e $file ]] || grep '^[A-Z]' "$file")
  setpriv --reuid "$user" --regid "$(setting Group)" --init-groups --no-new-privs \
    env -C "${directory:-/}" "${variables[@]}" sh -c "exec $(setting ExecStart)" &>>"/tmp/$1.log" &
  pid=$!
}

stop() {
  kill "$1"
  wait "$1"
}

echo "archive"
sha256sum --check --quiet checksums.txt
name=$(basename konsul_*_"$(dpkg --print-architecture)".deb .deb)
version=$(cut -d_ -f2 <<<"$name")
tar -xf "$name.tar.gz"
[[ $("$name/konsul" --version) == "konsul v$version" ]]
ls "$name"/{LICENSE,konsul.sample.yaml,systemd/konsul.service,completions/konsul.bash} >/dev/null

echo "install"
dpkg --install "$name.deb" >>dpkg.log
cmp /usr/bin/konsul "$name/konsul"
(($(id -u konsul) < 1000))
[[ $(stat -c '%U %a' /var/lib/konsul) == "konsul 700" ]]
[[ -z $(dpkg --listfiles konsul | xargs -I{} find {} -maxdepth 0 -type f \( ! -user root -o -perm /022 \)) ]]
systemd-analyze verify konsul.service konsul-host-agent.service
bash -c 'source /usr/share/bash-completion/completions/konsul && complete -p konsul' >/dev/null
[[ $(systemctl is-enabled konsul || true) == disabled ]]
systemctl --quiet enable konsul konsul-host-agent

echo "run a node and a host agent"
start konsul
node=$pid
eventually konsul health
konsul kv put color blue >/dev/null
konsul backup save --on-node first.snap >/dev/null
[[ $(stat -c %U /var/lib/konsul/{data,backups/first.snap}) == $'konsul\nkonsul' ]]
echo 'FLAGS=--servers 127.0.0.1 --node-name app1 --http-addr 127.0.0.1:8501 --dns-addr=' >/etc/konsul/host-agent.env
start konsul-host-agent
eventually grep -q 'the host is in the catalog' konsul-host-agent.log
[[ $(konsul kv get color --http-addr 127.0.0.1:8501) == blue ]]
stop "$pid"

echo "upgrade"
echo 'datacenter: edited' >>/etc/konsul/konsul.yaml
dpkg-deb --raw-extract "$name.deb" newer
sed -i 's/^Version: /&1:/' newer/DEBIAN/control
dpkg-deb -Znone --build newer newer.deb >/dev/null
dpkg --install newer.deb >>dpkg.log
[[ $(dpkg-query --show --showformat '${Version}' konsul) == 1:* ]]
grep -q edited /etc/konsul/konsul.yaml
[[ $(systemctl is-enabled konsul) == enabled ]]
konsul health >/dev/null
stop "$node"
start konsul
eventually konsul health
[[ $(konsul kv get color) == blue ]]
stop "$pid"

echo "purge"
konsul keygen /etc/konsul/encryption.key &>/dev/null
dpkg --purge konsul &>>dpkg.log
[[ $(ls /etc/konsul) == encryption.key && -d /var/lib/konsul/data && ! -e /usr/bin/konsul ]]
[[ -z $(find /etc/systemd /usr/lib/systemd -name 'konsul*') ]]
echo "ok"
