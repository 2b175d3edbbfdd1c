#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Runs one test of ctest, and writes the CPU time of its processes into a file, which report.py reads.
#
#   record_cpu.sh FILE COMMAND...
file=$1
shift
"$@"
status=$?
[ -d "${file%/*}" ] || mkdir -p "${file%/*}"
times >"$file"
exit $status
