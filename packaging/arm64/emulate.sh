#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a command in namespaces in which arm64 programs run under qemu-user: emulate.sh ROOT COMMAND...
# ROOT gets /proc, /dev and /tmp, so that the command can enter it. The network has only loopback.
set -euo pipefail
if [ "$$" != 1 ]; then
  exec unshare --map-root-user --mount --net --pid --fork --kill-child "$0" "$@"
fi
root=$1
shift
ip link set lo up
mkdir -p "$root"/{proc,dev,tmp}
mount --rbind /dev "$root/dev"
mount -t proc none "$root/proc"
# LMDB reserves address space for twice the size of the disk, and qemu 7 needs memory for each reserved page.
mount -t tmpfs -o size=2g none "$root/tmp"

# Since Linux 6.7 a user namespace can have its own interpreters. An older kernel uses those of the machine, where the
# package qemu-user-static registers qemu.
if mount -t binfmt_misc none "$root/proc/sys/fs/binfmt_misc" 2>/dev/null; then
  grep '^:' /usr/lib/binfmt.d/qemu-aarch64.conf >"$root/proc/sys/fs/binfmt_misc/register"
fi
# qemu's default processor has features that are slow to emulate. This one has ARMv8.0 with the CRC instructions.
export QEMU_CPU=cortex-a72
# qemu cannot map a file over more addresses than the machine has memory. Under this limit, LMDB chooses a map of 4 GiB.
ulimit -v 7800000
export MALLOC_ARENA_MAX=2
exec "$@"
