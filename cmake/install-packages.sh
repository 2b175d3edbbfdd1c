#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Installs those of the named Debian packages that are missing: install-packages.sh PACKAGE...
# Without apt, without root, or without the package, the build goes on, and CMake names the libraries that it lacks.
set -euo pipefail
command -v apt-get >/dev/null && command -v dpkg-query >/dev/null || exit 0

missing=()
for package in "$@"; do
  status=$(dpkg-query --show --showformat='${db:Status-Status}\n' "$package" 2>/dev/null) || true
  grep --quiet '^installed$' <<<"$status" || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0

if [ "$(id -u)" != 0 ]; then
  echo "Some packages are not installed. If a later step fails or leaves something out, install them:"
  echo "  sudo apt-get install --yes --no-install-recommends ${missing[*]}"
  exit 0
fi
echo "Installing ${missing[*]}"
apt-get update -qq || echo "apt-get update failed. Continuing with the existing package lists."
available=()
for package in "${missing[@]}"; do
  if apt-cache show "$package" >/dev/null 2>&1; then
    available+=("$package")
  else
    echo "This system has no package $package. Continuing without it."
  fi
done
DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends "${available[@]}" >/dev/null
