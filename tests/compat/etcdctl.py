# SPDX-License-Identifier: Apache-2.0
"""For tours with etcdctl: TOUR ... ETCDCTL ENDPOINT runs its commands, and prints what each of them printed."""

import json
import re
import subprocess
import sys
import threading

from tour_common import mask, mask_json

ETCDCTL, ENDPOINT = sys.argv[-2:]
SECONDS_MAX = 150
FLAGS = [f"--endpoints={ENDPOINT}", "--dial-timeout=60s"]
leases = {}  # Lease ids differ; they are told apart by the order in which they appear.


def text(output):
    for lease, name in leases.items():
        output = output.replace(lease, name)
    return mask(output)


def show(arguments, output, code, stdin=None):
    print("$", text(" ".join(repr(a) if " " in a or a == "" else a for a in arguments)))
    if stdin:
        print("  <", repr(stdin))
    print("  exit", code)
    lines = output.splitlines()
    if "lease" in arguments and "list" in arguments:
        lines = lines[:1] + sorted(map(text, lines[1:]))  # etcd orders them by when they end.
    for line in lines:
        if '"level"' in line and "environment" in line:
            continue  # etcdctl 3.7 does not know ETCDCTL_API, which 3.4 needs.
        if '"level"' in line and "there is no connection available" in line:
            continue  # The client has repeated a request during an election.
        if line.startswith(("{", "[")) and line.endswith(("}", "]")) and '"level"' not in line:
            try:
                print("  ", json.dumps(mask_json(json.loads(line), leases), sort_keys=True))
                continue
            except ValueError:
                pass
        print("  ", text(line))


def start(*arguments, **options):
    """A command that goes on until it is killed; at the latest after SECONDS_MAX."""
    command = [ETCDCTL, *FLAGS, *arguments]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **options)
    timer = threading.Timer(SECONDS_MAX, process.kill)
    timer.daemon = True
    timer.start()
    return process


def run(*arguments, stdin=None, hidden=False):
    command = [ETCDCTL, *FLAGS, "--command-timeout=60s", *arguments]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=SECONDS_MAX)
    if not hidden:
        show(arguments, done.stdout + done.stderr, done.returncode, stdin)
    return done.stdout


def grant(seconds, *options):
    output = run(*options, "lease", "grant", str(seconds), hidden=True)
    lease = re.search(r"lease (\w+) granted", output)[1]
    leases[lease] = f"<lease{len(leases) + 1}>"
    print("$ lease grant", seconds)
    print("  ", text(output).strip())
    return lease
