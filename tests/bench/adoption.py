# SPDX-License-Identifier: Apache-2.0
"""Measures the downtime of replacing etcd's binary on all members at once.

    build/venv/bin/python tests/bench/adoption.py [--megabytes 1000] [--members 3]

The downtime runs from the first SIGTERM to etcd until Keyway acknowledges a write. All members share this machine. Each needs
four times the data's size on the disk. The command exits with status 1 if the target is missed.
"""

import argparse
import pathlib
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness import loadgen
from harness.adoption import LOGS_INFO, read_current_log, start_keyway, stop_together
from harness.cluster import Cluster, wait_until

DOWNTIME_TARGET_S = 30
TIMEOUT_S = 600
VALUE_BYTES = 4000
STEP = re.compile(
    r'"ts":"[^"]*T([^"]{12})[^"]*".*"msg":"(adoption_\w+|snapshot_\w+|applied snapshot|recovered|joined_cluster|ready to serve)'
)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=1000, help="the size of all values")
    parser.add_argument("--members", type=int, default=3, help="the size of the cluster")
    flags = parser.parse_args()
    with Cluster("etcd", flags.members, "bench-adoption", etcd_flags=LOGS_INFO) as cluster:
        fill = ["--mode", "put", "--order", "sequential", "--value-size", VALUE_BYTES, "-c", 4, "-m", 100]
        loadgen.run(
            cluster.start().one.endpoint, *fill, "--count", flags.megabytes * 1_000_000 // VALUE_BYTES
        )
        digest, revision = cluster.hashes_agree(TIMEOUT_S)
        database_mb = cluster.one.client.status().dbSize / 1e6

        followers = cluster.followers()
        start = time.monotonic()
        stop_together(followers)  # A leader would wait for its transfer to a follower that is stopping.
        stop_together(cluster)
        stop_s = time.monotonic() - start
        for node in cluster:
            start_keyway(node)
        wait_until("a write", lambda: cluster.one.client.put(b"probe", b"1", timeout=1), TIMEOUT_S)
        downtime_s = time.monotonic() - start

        for node in cluster:
            node.wait_ready(TIMEOUT_S)
            assert node.client.hash_kv(revision).hash == digest
        for step in sorted(
            (*found, node.name) for node in cluster for found in STEP.findall(read_current_log(node))
        ):
            print(*step)
    print(
        f"{flags.members} members, {database_mb:.0f} MB database: down for {downtime_s:.1f} s, of which etcd's stop took {stop_s:.1f} s"
    )
    return 0 if downtime_s < DOWNTIME_TARGET_S else 1


if __name__ == "__main__":
    sys.exit(main())
