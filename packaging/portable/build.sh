#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Turns the release build in build/ into the small and the complete archive, their checksum file and their symbols, in build/package.
set -euo pipefail
umask 022
cd "$(dirname "$0")/../.."
work=build/archive

if [[ ! -e $work/conda/.ready ]]; then
  if ! command -v micromamba >/dev/null; then
    echo "micromamba is not on the PATH, and the archive needs it to fetch glibc 2.28. Install it, and run this again." >&2
    exit 1
  fi
  micromamba create -y -q -p "$PWD/$work/conda" -c conda-forge sysroot_linux-64=2.28
  touch "$work/conda/.ready"
fi

# shellcheck source=/dev/null
source packaging/version.sh
version=$(package_version "$(build/bin/keywayd --version)")
rm -rf build/package/{keyway-*-linux-amd64*.tar.[gx]z,SHA256SUMS,symbols}
for name in archive complete; do
  sed "s/^version = .*/version = \"$version\"/" "packaging/standard/$name.toml" >"$work/dist.toml"
  SOURCE_DATE_EPOCH=$(commit_time) build/bin/keywayctl dist build "$work/dist.toml" --output build/package
done
cd build/package
sha256sum keyway-*-linux-amd64*.tar.[gx]z >SHA256SUMS
