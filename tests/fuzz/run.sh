#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Runs the fuzz targets.
#
#   run.sh BUILD replay [TARGET...]    run each input of the stored corpus once
#   run.sh BUILD SECONDS [TARGET...]   fuzz each target for that long, starting from the stored corpus
#   run.sh BUILD store [TARGET...]     minimize the working corpus and replace the stored corpus with it
set -euo pipefail
here=$(dirname "$(realpath "$0")")
build=$(realpath "$1")
mode=$2
shift 2
[ $# -gt 0 ] || set -- http1 websocket protobuf peer_frames log_segments bbolt backup_segment

passed=0
failed=0
for target in "$@"; do
  work=$build/fuzz-work/$target
  stored=$here/corpus/$target.tar.xz
  rm -rf "$work/stored" "$work/minimized"
  mkdir -p "$work"/{corpus,stored,minimized}
  [ ! -e "$stored" ] || tar --extract --no-same-owner --file "$stored" --directory "$work/stored"
  case $mode in
    replay) arguments=(-runs=0 "$work/stored") ;;
    store) arguments=(-set_cover_merge=1 -use_counters=0 "$work/minimized" "$work/corpus" "$work/stored") ;;
    *) arguments=(-max_total_time="$mode" "$work/corpus" "$work/stored") ;;
  esac
  if KEYWAY_FUZZ_SEEDS=$work/stored "$build/tests/fuzz-$target" -timeout=25 -artifact_prefix="$work/" \
    "${arguments[@]}" >"$work/log" 2>&1; then
    passed=$((passed + 1))
    echo "$target: $(tail --lines=1 "$work/log")"
  else
    failed=$((failed + 1))
    tail --lines=60 "$work/log"
    echo "$target FAILED. To reproduce it, run $build/tests/fuzz-$target with the input file named above."
    continue
  fi
  if [ "$mode" = store ]; then
    mkdir -p "$here/corpus"
    tar --create --xz --file "$stored" --sort=name --mtime=@0 --owner=0 --group=0 --directory "$work/minimized" .
  fi
done
echo "fuzz: $passed passed, $failed failed"
[ "$failed" = 0 ]
