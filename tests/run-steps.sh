#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Runs targets of the Makefile in turn, and ends with the result and the time of each.
#
#   run-steps.sh STEP...   the first failure ends the run
#
# A step is a target, or +TARGET,TARGET... Such a list runs beside the later steps at the lowest priority, and so takes
# only the CPU time that they leave. Its output and its result follow at the end.
set -euo pipefail
cd "$(dirname "$0")/.."

work=$(mktemp -d)
queues=()

# end_tree PID: ends a process and its descendants. A stopped process cannot start new ones.
# shellcheck disable=SC2317  # Only the trap calls it.
end_tree() {
  kill -STOP "$1" 2>/dev/null || return 0
  for child in $(pgrep -P "$1"); do end_tree "$child"; done
  kill -KILL "$1" 2>/dev/null || true
}
# A run may not leave a process behind, however it ends.
trap 'for child in $(pgrep -P $$); do end_tree "$child"; done; rm -rf "$work"' EXIT

format_line() { printf '%4d:%02d  %s' $(($1 / 60)) $(($1 % 60)) "$2"; }

# run_target TARGET REMARK [PREFIX...]
run_target() {
  local started=$SECONDS result=ok line
  echo "==== make $1"
  "${@:3}" make --no-print-directory "$1" || result=FAILED
  line=$(format_line $((SECONDS - started)) "make $1$2: $result")
  echo "====$line"
  echo "$line" >>"$work/lines"
  [ $result = ok ]
}

run_queue() {
  for target in ${1//,/ }; do
    run_target "$target" " (in the background)" nice -n 19 || return 1
  done
}

status=0
for step in "$@"; do
  if [[ $step == +* ]]; then
    run_queue "${step#+}" >"$work/queue-${#queues[@]}" 2>&1 &
    queues+=($!)
  elif ! run_target "$step" ""; then
    status=1
    break
  fi
done
for number in "${!queues[@]}"; do
  [ $status != 0 ] || wait "${queues[number]}" || status=1
  cat "$work/queue-$number"
done
echo "==== Minutes and seconds of each step"
cat "$work/lines"
format_line $SECONDS $'total\n'
exit $status
