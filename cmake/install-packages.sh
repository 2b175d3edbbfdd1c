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

# Runs apt-get, and waits while another program, such as unattended-upgrades, holds one of apt's locks. apt's own option
# DPkg::Lock::Timeout does not cover the lock of the package lists, and the exit status is the same for every failure.
run_apt() {
  local errors is_waiting=false deadline=$((SECONDS + 1800))
  until errors=$(LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -qq "$@" 2>&1 >/dev/null); do
    if [[ $errors != *"Could not get lock"* ]]; then
      echo "$errors" >&2
      return 1
    elif ((SECONDS > deadline)); then
      printf '%s\n' "$errors" "apt is still locked after 30 minutes. Run make again when that process has ended." >&2
      exit 1
    fi
    $is_waiting || echo "Waiting up to 30 minutes for another package manager: $(grep -m1 "Could not get lock" <<<"$errors")"
    is_waiting=true
    sleep 1
  done
}

echo "Installing ${missing[*]}"
run_apt update || echo "apt-get update failed. Continuing with the existing package lists."
available=()
for package in "${missing[@]}"; do
  if apt-cache show "$package" >/dev/null 2>&1; then
    available+=("$package")
  else
    echo "This system has no package $package. Continuing without it."
  fi
done
run_apt install --yes --no-install-recommends "${available[@]}"
