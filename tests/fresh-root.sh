#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Clones HEAD into a fresh Debian root, runs `make run` there and checks a put. Then it runs COMMAND in the clone.
#
#   fresh-root.sh SUITE DIRECTORY [COMMAND...]      for example: fresh-root.sh trixie build/debian13 make test
set -euo pipefail
if [ "$(id -u)" != 0 ]; then
  echo "$0 creates a root file system and enters it. Run it as root." >&2
  exit 1
fi
if ! command -v micromamba >/dev/null; then
  echo "micromamba is not on the PATH, and the root needs it to fetch its toolchain. Install it, and run this again." >&2
  exit 1
fi
repository=$(realpath "$(dirname "$0")/..")
suite=$1
root=$(realpath --canonicalize-missing "$2")
shift 2

if [ -e "$root" ] && [ ! -e "$root/.keyway-fresh-root" ]; then
  echo "$root exists, and this script did not create it. Remove it, or choose another directory." >&2
  exit 1
fi
rm -rf --one-file-system "$root"
mkdir -p "$root"
touch "$root/.keyway-fresh-root"
mmdebstrap --quiet --skip=check/empty --variant=apt --include=make,git,ca-certificates,curl,iproute2,mount "$suite" "$root"
# The root downloads packages as this machine does: with its name resolution, local CAs and mirrors.
for path in /etc/hosts /etc/resolv.conf /etc/pip.conf /usr/local/share/ca-certificates; do
  [ ! -e "$path" ] || cp --recursive --dereference --parents "$path" "$root"
done
chroot "$root" update-ca-certificates >/dev/null

# Debian's GCC, CMake and Python are too old, so they come from conda-forge. All libraries stay Debian's.
fetch() { micromamba create -y -q -c conda-forge -p "$root/opt/$1" --relocate-prefix "/opt/$1" "${@:2}"; }
fetch gcc gxx_impl_linux-64=16
fetch tools cmake=4.4 python=3.15
ln -s /opt/tools/bin/{cmake,ctest,python3} "$root/usr/local/bin"
for name in cc c++ gcc g++; do
  printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-%s --sysroot=/ "$@"\n' "$name" >"$root/usr/local/bin/$name"
  chmod +x "$root/usr/local/bin/$name"
done
# The package's specs add a run path. These search Debian's multiarch directories instead.
specs=$(echo "$root"/opt/gcc/lib/gcc/*/*/specs)
printf '*multilib:\n.:../lib:x86_64-linux-gnu ;\n\n' | cat "$(dirname "$specs")/builtin.specs" - >"$specs.new"
mv "$specs.new" "$specs"
cp --dereference "$root"/opt/gcc/lib/{libstdc++.so.6,libgcc_s.so.1} "$root/usr/local/lib"
chroot "$root" ldconfig

git clone --quiet --no-hardlinks "$repository" "$root/keyway"

cat >"$root/first-put.sh" <<'END'
ip link set lo up
make run &
for _ in $(seq 600); do
  curl --silent --fail http://127.0.0.1:2379/readyz >/dev/null && break
  sleep 0.1
done
curl --silent --show-error --fail http://127.0.0.1:2379/v3/kv/put --data '{"key": "aw==", "value": "dg=="}' >/dev/null
curl --silent --fail http://127.0.0.1:2379/v3/kv/range --data '{"key": "aw=="}' | grep '"value":"dg=="'
END

# Runs a command in the clone. Its mounts and processes end with it. pivot_root, unlike chroot, lets tests create
# namespaces of their own.
enter() {
  # shellcheck disable=SC2016  # The inner shell expands these variables.
  unshare --mount --pid --fork --kill-child sh -ec '
    mount --rbind "$1" "$1" && cd "$1" && shift
    mount -t proc none proc && mount --rbind /dev dev && mount --rbind /sys sys
    pivot_root . mnt && cd /keyway && PATH=/usr/local/bin:/usr/sbin:/usr/bin && umount --lazy /mnt
    exec env -i PATH="$PATH" HOME=/root LANG=C.UTF-8 PIP_CERT=/etc/ssl/certs/ca-certificates.crt "$@"
  ' sh "$root" "$@"
}

SECONDS=0
enter make build-node
enter unshare --net bash -e /first-put.sh
echo "In a fresh Debian $suite, make run served a put after $SECONDS s, including the installation of packages."
if [ $# -gt 0 ]; then
  SECONDS=0
  enter "$@"
  echo "In a fresh Debian $suite, $* took $SECONDS s."
fi
