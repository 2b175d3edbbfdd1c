# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Functions that give the packages and the images of one commit the same version and time.

commit_time() {
  git -C "$(dirname "${BASH_SOURCE[0]}")" log -1 --format=%ct 2>/dev/null || date +%s
}

# The argument is the output of `keywayd --version`. Between releases each commit is a version of its own, which sorts
# below the next release.
package_version() {
  local version
  version=$(sed -n 's/^keyway //p' <<<"$1")
  if ! git -C "$(dirname "${BASH_SOURCE[0]}")" describe --exact-match --match "v$version" >/dev/null 2>&1; then
    version+="~$(date --utc --date="@$(commit_time)" +%Y%m%d%H%M%S)"
  fi
  echo "$version"
}
