# SPDX-License-Identifier: Apache-2.0
"""Measures what the flight recorder costs an idle member, beside a member that has it turned off.

    build/venv/bin/python tests/bench/recorder_cost.py [--seconds N]

It exits with status 1 if the recorder takes 2 % of a core or more.
"""

import argparse
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness.cluster import Cluster, Node  # noqa: E402
from harness.leaks import read_anonymous_mib  # noqa: E402

CORE_PERCENT_MAX = 2
TURNED_OFF = ["[[metrics]]", 'plugin = "flight-recorder"', "enabled = false"]


def read_cpu_seconds(node: Node) -> float:
    threads = pathlib.Path(f"/proc/{node.pid}/task").iterdir()
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seconds", type=int, default=120, help="duration of the measurement")
    seconds = parser.parse_args().seconds
    with (
        Cluster("keyway", 1, "recorder-on", check="off") as with_recorder,
        Cluster("keyway", 1, "recorder-off", check="off", observers=TURNED_OFF) as without_recorder,
    ):
        nodes = [cluster.one.start() for cluster in (with_recorder, without_recorder)]
        before = [read_cpu_seconds(node) for node in nodes]
        time.sleep(seconds)
        on, off = (
            100 * (read_cpu_seconds(node) - used) / seconds for node, used in zip(nodes, before, strict=True)
        )
        memory_mib = read_anonymous_mib(nodes[0]) - read_anonymous_mib(nodes[1])
        file_bytes = (nodes[0].data_dir / "flight-record").stat().st_size
    print(f"CPU of an idle member: {on:.2f} % of a core with the recorder, {off:.2f} % without it")
    print(
        f"The recorder takes {on - off:.2f} % of a core and {memory_mib:.1f} MiB, and writes {file_bytes / seconds:.0f} B/s"
    )
    return int(on - off >= CORE_PERCENT_MAX)


if __name__ == "__main__":
    sys.exit(main())
