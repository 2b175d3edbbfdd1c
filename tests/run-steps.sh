#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Runs targets of the Makefile in turn, and ends with the result and the time of each.
#
#   run-steps.sh TARGET...   the first failure ends the run
set -euo pipefail
cd "$(dirname "$0")/.."

format_line() { printf '%4d:%02d  %s' $(($1 / 60)) $(($1 % 60)) "$2"; }

status=0
lines=()
for target in "$@"; do
  echo "==== make $target"
  started=$SECONDS
  result=ok
  make --no-print-directory "$target" || result=FAILED
  lines+=("$(format_line $((SECONDS - started)) "make $target: $result")")
  echo "====${lines[-1]}"
  if [ $result = FAILED ]; then
    status=1
    break
  fi
done
printf '%s\n' "==== Minutes and seconds of each step" "${lines[@]}" "$(format_line $SECONDS total)"
exit $status
