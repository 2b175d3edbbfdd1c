#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Extracts the arm64 packages of this machine's Debian release into a directory: sysroot.sh DIRECTORY PACKAGE...
# Nothing is installed on this machine. The directory also gets the programs that `keywayctl dist build` runs, and
# in /opt/gcc the runtime libraries of GCC 16 from conda-forge, because Debian's are too old.
set -euo pipefail
root=$(realpath --canonicalize-missing "$1")
shift
packages="$* libc6-dev libatomic1 libstdc++6 python3 binutils bash dash coreutils libc-bin dpkg base-files ca-certificates"
runtime=(libstdcxx-devel_linux-aarch64=16 libgcc-devel_linux-aarch64=16)
contents="$packages ${runtime[*]}"
if [ "$(cat "$root/.packages" 2>/dev/null)" = "$contents" ]; then exit 0; fi
if ! command -v micromamba >/dev/null; then
  echo "micromamba is not on the PATH. Install it, and run this again." >&2
  exit 1
fi
if [ -e "$root" ] && [ ! -e "$root/.packages" ]; then
  echo "$root exists, and this script did not create it. Remove it, or choose another directory." >&2
  exit 1
fi
rm -rf --one-file-system "$root"
mkdir -p "$root"/{usr/{bin,sbin,lib},var/lib/dpkg/info,.apt/{lists/partial,archives/partial}}
touch "$root/.packages" "$root/.apt/status"
for folder in bin sbin lib; do ln -s "usr/$folder" "$root/$folder"; done

# apt uses this machine's sources, with its own lists and an empty package database.
apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o "APT::Sandbox::User=$(id -un)"
  -o "Dir::State::Lists=$root/.apt/lists" -o "Dir::State::Status=$root/.apt/status" -o "Dir::Cache=$root/.apt"
  -o Debug::NoLocking=true)
"${apt[@]}" update
read -ra names <<<"$packages"
"${apt[@]}" install --yes --download-only --no-install-recommends "${names[@]}"

# The SBOM needs dpkg's record of each package and its files.
for archive in "$root"/.apt/archives/*.deb; do
  dpkg-deb --fsys-tarfile "$archive" | tar --extract --verbose --keep-directory-symlink --no-same-owner -C "$root" |
    sed 's|^\./$|/.|; s|^\.||; s|/$||' >"$root/var/lib/dpkg/info/$(dpkg-deb --field "$archive" Package).list"
  dpkg-deb --field "$archive" | sed '/^Multi-Arch:/d; 1a Status: install ok installed' >>"$root/var/lib/dpkg/status"
  echo >>"$root/var/lib/dpkg/status"
done
rm -rf "$root/.apt"
cat "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"

# The cross linker would follow an absolute link into this machine's libraries.
find "$root/usr/lib" -type l -lname '/*' | while read -r link; do
  ln --symbolic --force --no-dereference --relative "$root$(readlink "$link")" "$link"
done

micromamba create --yes --quiet --no-deps --always-copy --override-channels --channel conda-forge --prefix "$root/opt/gcc" \
  "${runtime[@]}"
ln --symbolic --relative "$root"/opt/gcc/lib/gcc/aarch64-conda-linux-gnu/16.* "$root/opt/gcc/runtime"
# Debian's Abseil links with -latomic.
ln --symbolic --relative "$root/usr/lib/aarch64-linux-gnu/libatomic.so.1" "$root/opt/gcc/runtime/libatomic.so"
# Clang replaces <CFGDIR> with the directory of the file.
printf '%s\n' '--sysroot=<CFGDIR>/../..' '--gcc-toolchain=<CFGDIR>' '--gcc-triple=aarch64-conda-linux-gnu' \
  >"$root/opt/gcc/clang.cfg"
echo "$contents" >"$root/.packages"
