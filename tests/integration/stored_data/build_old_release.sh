#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Builds programs of a release before 0.8, to record stored data with them. No test runs this script.
#
#   build_old_release.sh COMMIT FOLDER TARGET...
#
# The programs appear in FOLDER/build/bin. These releases need Debian 12's GCC, and release 0.1 needs libyaml-cpp-dev.
set -euo pipefail
commit=$1 folder=$2
shift 2
mkdir -p "$folder"
git -C "$(dirname "$0")/../../.." archive "$commit" | tar -x -C "$folder"
cmake -S "$folder" -B "$folder/build" -G Ninja -DKEYWAY_TESTS=OFF -DKEYWAY_WERROR=OFF -DCMAKE_BUILD_TYPE=Quick \
  -DCMAKE_C_COMPILER=/usr/bin/gcc -DCMAKE_CXX_COMPILER=/usr/bin/g++ \
  -DCMAKE_C_FLAGS_QUICK='-Og -DNDEBUG' -DCMAKE_CXX_FLAGS_QUICK='-Og -DNDEBUG'
cmake --build "$folder/build" -j "$(nproc)" --target "$@"
