#!/usr/bin/env bash
# Makes an image named golang:1.27 out of this machine's Go toolchain and the modules of go.mod, for
# machines that cannot pull from a registry (CI). deploy/Dockerfile then builds on it unchanged and
# without a network: the module cache is already full. An image that this script made from another go.sum is
# replaced; one that came from a registry never is.
set -euo pipefail
cd "$(dirname "$0")/.."
image=golang:1.27
modules=$(cat go.sum deploy/base-image.sh | sha256sum | cut -c1-16)
if made_from=$(docker image inspect -f '{{index .Config.Labels "konsul.modules"}}' "$image" 2>/dev/null) &&
  [[ -z $made_from || $made_from == "$modules" ]]; then
  echo "using the image $image that is here"
  exit 0
fi
root=$(mktemp -d)
trap 'chmod -R u+w "$root"; rm -rf "$root"' EXIT

echo "making $image from $(go version)"
mkdir -p "$root"/{bin,etc/ssl/certs,tmp,usr/local,go/pkg/mod,root}
chmod 1777 "$root/tmp"
cp -a "$(go env GOROOT)" "$root/usr/local/go"
rm -rf "$root"/usr/local/go/{test,api,doc}
# RUN needs a shell: copy this one, with the libraries that it links to.
cp -L --parents /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*') "$root"
cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
# Only the modules this go.mod names, taken from the local cache where it has them.
GOMODCACHE="$root/go/pkg/mod" GOFLAGS= \
  GOPROXY="file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)" go mod download
# The compiled packages of this machine, so that the Dockerfile's build takes seconds instead of
# minutes. With -trimpath they do not depend on their directory.
# Files that end in -a are the index. Most of them belong to other builds, and every file slows down
# each step of Docker, so only those that name one of the packages are copied.
cache=$(go env GOCACHE)
mkdir -p "$root/root/.cache/go-build"
packages=$(CGO_ENABLED=0 go list -trimpath -deps -export -f '{{.Export}}' ./cmd/konsul)
{
  echo "$packages"
  grep -oE '[0-9a-f]{64}' <<<"$packages" | grep -rlF -f - --include='*-a' "$cache"
} | sed "/^$/d; s|^$cache/||" | tar -C "$cache" -cT - | tar -C "$root/root/.cache/go-build" -x
# Without overlay file systems, Docker copies the complete image for each step of a build.
chmod -R u+w "$root/go"
rm -rf "$root/usr/local/go/src/cmd"
find "$root/go" "$root/usr/local/go" \( -name testdata -o -name '*_test.go' \) -prune -exec rm -rf {} +

tar -C "$root" --owner=0 --group=0 -c . | docker import \
  --change 'ENV PATH=/usr/local/go/bin:/bin GOPATH=/go GOTOOLCHAIN=local GOPROXY=off HOME=/root' \
  --change "LABEL konsul.modules=$modules" \
  - "$image" >/dev/null
