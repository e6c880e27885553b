#!/usr/bin/env bash
# Usage: deploy/test-package.sh DIST
# Tests the archive and the Debian package of this machine's architecture, and the units under a real
# systemd. systemd-nspawn boots an overlay of the root file system with its own mounts, network,
# processes and control groups. All changes are in memory and end with the script.
set -euo pipefail
trap 'echo "$0:$LINENO: failed: $BASH_COMMAND" >&2' ERR

# eventually COMMAND...: repeats a command until it succeeds.
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@" &>/dev/null; do
    ((SECONDS < deadline))
    sleep 0.1
  done
}

case ${STAGE:-} in
  "")
    hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)
    cgroup=$(mktemp -d "$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/konsul-test.XXXXXX")
    trap 'echo 1 >"$cgroup/cgroup.kill"; eventually find "$cgroup" -depth -type d -delete' EXIT
    (
      echo $BASHPID >"$cgroup/cgroup.procs"
      STAGE=boot exec unshare --mount --cgroup --net --pid --fork --kill-child --mount-proc "$0" "$1"
    )
    exit
    ;;
  boot)
    # From here on, only the new control group is visible.
    umount --recursive --lazy /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mount -t tmpfs tmpfs /run
    mkdir /run/{upper,work,root}
    root=/run/root
    mount -t overlay overlay -o lowerdir=/,upperdir=/run/upper,workdir=/run/work $root
    mkdir $root/konsul-test
    cp -r "$0" "$(dirname "$0")"/../docs/{install,services}.md "$1"/{checksums.txt,*.deb,*.tar.gz} $root/konsul-test
    # Only the journal and the test start: no service of this machine, and nothing that sets up a kernel.
    rm -rf $root/etc/systemd/system/* $root/usr/lib/systemd/system/*.wants $root/etc/fstab $root/var/log/journal
    cat >$root/etc/systemd/system/test.service <<END
[Unit]
Wants=systemd-journald.service
After=systemd-journald.service
SuccessAction=exit-force
FailureAction=exit-force
[Service]
WorkingDirectory=/konsul-test
Environment=STAGE=test SYSTEMD_PAGER= SYSTEMD_COLORS=0
ExecStart=bash $(basename "$0")
StandardOutput=tty
RuntimeMaxSec=15min
END
    exec systemd-nspawn --quiet --directory $root --machine konsul-test --register=no --keep-unit --private-network \
      --link-journal=no --console=read-only --boot -- --unit=test.service --show-status=no --log-level=warning
    ;;
esac

set -E
trap '[[ $? == 0 ]] || { tail dpkg.log; journalctl --lines 40; }' EXIT
config=/etc/konsul/konsul.yaml

# The commands of the pages run on this one machine, as root.
sudo() { "$@"; }
ssh() { "${@:2}"; }
nodes=localhost

# follow PAGE: runs the block of a page that names this script as its test.
follow() {
  local block
  block=$(sed -n '\|tested-by: deploy/test-package.sh|,/^```$/p' "$1.md" | sed '1,2d;$d')
  [[ -n $block ]]
  eval "$block" >/dev/null
}

# fails COMMAND...: Bash would ignore the status of `! COMMAND`.
fails() { ! "$@" 2>/dev/null; }

# logged UNIT PRIORITY PATTERN: reports whether the journal has a line of exactly this priority.
logged() { journalctl --unit "$1" --priority "$2..$2" --output cat | grep -E "$3"; }

# agent_flags FLAG...: configures the host agent.
agent_flags() {
  echo "FLAGS=--servers 127.0.0.1 --node-name app1 --http-addr 127.0.0.1:8501 --dns-addr= $*" >/etc/konsul/host-agent.env
}

property() { systemctl show --value --property "$2" "$1"; }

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

cp $config packaged.yaml

# configure LINE...: adds lines to the configuration of the package.
configure() { printf '%s\n' "$(<packaged.yaml)" "$@" >$config; }

echo "the first node of a new cluster starts, and so does a host agent without servers"
cat >$config <<END
persistence: {data_dir: first}
raft: {bootstrap_expect: 3, join: ["127.0.0.1:8510", "127.0.0.1:8520"]}
END
agent_flags --log-format json
systemctl start konsul-host-agent
systemctl start konsul
konsul health --live >/dev/null
fails konsul health >/dev/null
[[ $(property konsul TimeoutStartUSec) == infinity ]]
eventually logged konsul-host-agent warning '^\{"@level":"warn"'
systemctl stop konsul konsul-host-agent

echo "a unit with After= connects"
configure 'audit: {file: "-"}'
agent_flags
for service in konsul:8500 konsul-host-agent:8501; do
  cat >/etc/systemd/system/client.service <<END
[Unit]
Wants=${service%:*}.service
After=${service%:*}.service
[Service]
Type=oneshot
ExecStart=bash -c ': </dev/tcp/127.0.0.1/${service#*:}'
END
  systemctl daemon-reload
  systemctl start client
done

echo "run a node and a host agent"
eventually konsul health
konsul kv put color blue >/dev/null
konsul backup save --on-node first.snap >/dev/null
[[ $(stat -c %U /var/lib/konsul/{data,backups/first.snap}) == $'konsul\nkonsul' ]]
eventually logged konsul-host-agent info 'the host is in the catalog'
[[ $(konsul kv get color --http-addr 127.0.0.1:8501) == blue ]]

echo "a reload checks the files of the host agent, which keeps running"
mkdir /etc/konsul/services
agent_flags --config-dir /etc/konsul/services
systemctl restart konsul-host-agent
agent=$(property konsul-host-agent MainPID)
echo 'service { name = "cache" prot = 1 }' >/etc/konsul/services/cache.hcl
fails systemctl reload konsul-host-agent
eventually logged konsul-host-agent err 'cache.hcl.*prot'
sed -i s/prot/port/ /etc/konsul/services/cache.hcl
systemctl reload konsul-host-agent
eventually konsul service get cache
[[ $(property konsul-host-agent MainPID) == "$agent" ]]
rm -r /etc/konsul/services

echo "the audit log is in the journal"
eventually logged konsul info '^\{"time".*"color"'
eval "$(sed -n 's/^\$ \(.*journalctl.*\)/\1/p' install.md)"
grep -q '"what":\["color"\],"status":200' audit.log
fails grep -v '"route":' audit.log

echo "a reload checks the configuration as the unit sees it, and the node keeps running"
node=$(property konsul MainPID)
konsul keygen --cluster /etc/konsul/cluster.key &>/dev/null
configure 'tls: {cluster_key_file: /etc/konsul/cluster.key}'
fails systemctl reload konsul
eventually logged konsul err 'cluster.key.*permission denied'
chown konsul /etc/konsul/cluster.key
systemctl reload konsul
eventually logged konsul warning '\[WARN\].*a changed option needs a restart'
install -o konsul -m 600 /etc/konsul/cluster.key /home/hidden.key
configure 'tls: {cluster_key_file: /home/hidden.key}'
fails systemctl reload konsul
eventually logged konsul err hidden.key
mv /home/hidden.key /var/lib/konsul/relative.key
configure 'tls: {cluster_key_file: relative.key}'
systemctl reload konsul
echo KONSUL_PROT=1 >/etc/konsul/konsul.env
fails systemctl reload konsul
eventually logged konsul err KONSUL_PROT
rm /etc/konsul/{konsul.env,cluster.key}
[[ $(property konsul MainPID) == "$node" ]]
konsul health >/dev/null

echo "a port in use fails the restart, and systemd tries again"
agent_flags --http-addr 127.0.0.1:8500
fails systemctl restart konsul-host-agent
eventually logged konsul-host-agent err 'address already in use'
agent_flags
eventually systemctl is-active konsul-host-agent
configure 'http: {port: 8501}'
fails systemctl restart konsul
eventually logged konsul err 'for the API is in use'
configure
eventually systemctl is-active konsul

echo "a typo fails the restart, and systemd does not try again"
configure 'datacentre: dc2'
fails systemctl restart konsul
[[ $(property konsul SubState) == failed ]]
eventually logged konsul err datacentre
agent_flags --node-nmae app1
fails systemctl restart konsul-host-agent
[[ $(property konsul-host-agent SubState) == failed ]]
eventually logged konsul-host-agent err node-nmae

echo "port 53"
configure 'dns: {addr: "127.0.0.1:53"}'
fails systemctl restart konsul
eventually logged konsul err '53.*permission denied.*CAP_NET_BIND_SERVICE'
follow services
systemctl restart konsul
eventually konsul service register web --address 10.0.0.7 --port 80
[[ $(dig +short @127.0.0.1 web.service.consul) == 10.0.0.7 ]]
cp -r /etc/systemd/system/konsul{,-host-agent}.service.d
systemctl daemon-reload
agent_flags --dns-addr 127.0.0.2:53
systemctl restart konsul-host-agent
[[ $(dig +short @127.0.0.2 web.service.consul) == 10.0.0.7 ]]

echo "another directory"
follow install
configure 'audit: {file: /backups/konsul/audit.log, required: true}'
systemctl restart konsul
eventually konsul kv put shape round
rm -r /etc/systemd/system/konsul*.service.d

echo "upgrade"
configure 'datacenter: edited'
node=$(property konsul MainPID)
dpkg-deb --raw-extract "$name.deb" newer
sed -i 's/^Version: /&1:/' newer/DEBIAN/control
dpkg-deb -Znone --build newer newer.deb >/dev/null
dpkg --install newer.deb >>dpkg.log
[[ $(dpkg-query --show --showformat '${Version}' konsul) == 1:* ]]
grep -q edited $config
[[ $(systemctl is-enabled konsul) == enabled ]]
[[ $(property konsul MainPID) == "$node" ]]
konsul health >/dev/null
systemctl reload konsul
systemctl restart konsul
eventually konsul health
[[ $(konsul kv get color) == blue ]]

echo "purge"
konsul keygen /etc/konsul/encryption.key &>/dev/null
dpkg --purge konsul &>>dpkg.log
fails pgrep --uid konsul
[[ $(ls /etc/konsul) == encryption.key && -d /var/lib/konsul/data && ! -e /usr/bin/konsul ]]
[[ -z $(find /etc/systemd /usr/lib/systemd -name 'konsul*') ]]
echo "ok"
