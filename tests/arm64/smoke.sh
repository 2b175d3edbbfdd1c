#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Tests the arm64 image under qemu-user: smoke.sh IMAGE DIRECTORY SYSROOT
# It checks the CRC instructions, and that three members replicate a write that then survives SIGKILL of all of them.
# The third member uses RocksDB.
# DIRECTORY must not exist.
set -euo pipefail
image=$1
root=$2

if [ "$$" != 1 ]; then
  source=$(realpath "$(dirname "$0")/../..")
  mkdir "$root"
  trap 'rm -rf "$root"' EXIT
  layer=$(tar --extract --to-stdout --file="$image" manifest.json |
    python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["Layers"][0])')
  tar --extract --to-stdout --file="$image" "$layer" | tar --extract --gzip --no-same-owner --directory="$root"
  readelf --file-header "$root/usr/lib/keyway/bin/keywayd" | grep 'Machine:.*AArch64'
  clang-22 --target=aarch64-linux-gnu --config="$(realpath "$3")/opt/gcc/clang.cfg" -O2 -static \
    -I"$source/sdk/include" "$source/tests/arm64/crc32c_check.c" -o "$root/crc32c_check"
  "$source/packaging/arm64/emulate.sh" "$root" "$0" "$@"
  echo "The arm64 image passed the smoke test."
  exit
fi

in_image=(unshare --root="$root" /usr/bin/keyway-entrypoint)
members=m1=http://127.0.0.1:12380,m2=http://127.0.0.1:22380,m3=http://127.0.0.1:32380

ctl() { "${in_image[@]}" etcdctl --endpoints="127.0.0.1:${1}2379" --command-timeout=60s "${@:2}"; }

start_members() {
  pids=()
  for i in 1 2 3; do
    local engine=()
    if [ "$i" = 3 ]; then engine=(--base-config /tmp/rocksdb.toml); fi
    "${in_image[@]}" /usr/local/bin/etcd "${engine[@]}" --name "m$i" --data-dir "/tmp/m$i" --initial-cluster "$members" \
      --listen-peer-urls "http://127.0.0.1:${i}2380" --initial-advertise-peer-urls "http://127.0.0.1:${i}2380" \
      --listen-client-urls "http://127.0.0.1:${i}2379" --election-timeout 3000 --log-level error &
    pids+=($!)
  done
  local deadline=$((SECONDS + 900))
  for i in 1 2 3; do
    until curl --silent --fail --output /dev/null --noproxy '*' "http://127.0.0.1:${i}2379/readyz"; do
      if ! kill -0 "${pids[i - 1]}" || [ "$SECONDS" -gt "$deadline" ]; then
        echo "Member m$i did not become ready." >&2
        exit 1
      fi
      sleep 0.5
    done
  done
}

"${in_image[@]}" /crc32c_check
printf '[storage]\nplugin = "storage-rocksdb"\n' >"$root/tmp/rocksdb.toml"
start_members
ctl 1 put greeting hello
kill -KILL "${pids[@]}"
wait "${pids[@]}" 2>/dev/null || true
start_members
[ "$(ctl 3 get greeting --print-value-only)" = hello ]
ctl 2 snapshot save /tmp/backup.db
"${in_image[@]}" etcdutl snapshot status /tmp/backup.db
