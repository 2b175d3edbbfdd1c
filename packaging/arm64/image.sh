#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Packs a cross-compiled build into FOLDER/keyway-image-arm64.tar and FOLDER/symbols: image.sh SYSROOT BUILD FOLDER
# BUILD must be inside the source tree. If FOLDER has the image of `make package`, both images are also combined into
# keyway-image-multiarch.tar.
set -euo pipefail
umask 022
here=$(dirname "$(realpath "$0")")
root=$(realpath "$1")
build=$(realpath "$2")
out=$3
mkdir -p "$out"

# Runs a command in the sysroot, which sees the source tree at its usual path.
in_sysroot() {
  # shellcheck disable=SC2016  # The inner shell expands these variables.
  "$here/emulate.sh" "$root" sh -ec '
    root=$1 && mkdir -p "$root$2" && mount --bind "$2" "$root$2" && shift 2
    PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8 TMPDIR=/tmp LD_LIBRARY_PATH=/opt/gcc/runtime exec chroot "$root" "$@"
  ' sh "$root" "$(realpath "$here/../..")" "$@"
}

# shellcheck source=/dev/null
source "$here/../version.sh"
version=$(package_version "$(in_sysroot "$build/bin/keywayd" --version)")
SOURCE_DATE_EPOCH=$(commit_time)
export SOURCE_DATE_EPOCH

work=$build/image
rm -rf "$work"
mkdir -p "$work/standard"
cp "$here/../keyway.toml" "$work"
# Under emulation a node can exceed the time limit of the built-in smoke test. tests/arm64/smoke.sh tests the image.
sed "s/^version = .*/version = \"$version\"/; s/^\[checks\]/&\nsmoke = false/" "$here/../standard/image.toml" \
  >"$work/standard/image.toml"
in_sysroot "$build/bin/keywayctl" dist build "$work/standard/image.toml" --output "$work" >/dev/null
mv "$work/keyway-$version-image.tar" "$out/keyway-image-arm64.tar"
cp -R "$work/symbols" "$out"
rm -rf "$work"
if [ -e "$out/keyway-image.tar" ]; then
  python3 "$here/combine_images.py" "$out/keyway-image-multiarch.tar" "$out"/keyway-image{,-arm64}.tar
fi
(cd "$out" && ls -sh --block-size=KiB keyway-image*.tar)
