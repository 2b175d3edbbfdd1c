# SPDX-License-Identifier: Apache-2.0
"""What each row must reach, and the tables that say whether it does. Results are row -> kind -> [values]."""

import dataclasses
import math
import statistics

WORSE_MAX = 1.03


@dataclasses.dataclass
class Floor:
    """Keyway's value divided by etcd's must be on the right side of `ratio` (or of `absolute`)."""

    ratio: float | None = None
    absolute: float | None = None
    at_least: bool = True

    def holds(self, keyway, ratio):
        value, limit = (ratio, self.ratio) if self.ratio is not None else (keyway, self.absolute)
        return value >= limit if self.at_least else value <= limit

    def __str__(self):
        sign = ">=" if self.at_least else "<="
        return f"{sign} {self.ratio:.2f}x" if self.ratio is not None else f"{sign} {self.absolute:g}"


FLOORS = {
    "put 100x10 per second": Floor(ratio=8.0),
    "range 100x10 per second": Floor(ratio=8.0),
    "put 100x10 cpu us": Floor(ratio=1 / 3, at_least=False),
    "range 100x10 cpu us": Floor(ratio=1 / 4, at_least=False),
    "put 1x1 mean us": Floor(ratio=0.4, at_least=False),
    "watch events per cpu second": Floor(ratio=4.0),
    "memory 1M keys MiB": Floor(ratio=1.0, at_least=False),
    "memory 100k keys anon MiB": Floor(ratio=0.7, at_least=False),
    "restart 1M keys ms": Floor(ratio=0.5, at_least=False),
    "failover kill -9 ms": Floor(absolute=500, at_least=False),
    "tls: put 100x10 per second": Floor(ratio=2.0),
    "tls: range 100x10 per second": Floor(ratio=3.0),
    "sim simulated seconds per CPU second": Floor(absolute=500),
    "boundary: put 100x10 per second": Floor(ratio=0.98),
    "boundary: range 100x10 per second": Floor(ratio=0.98),
    "idle watch: put 100x10 per second": Floor(ratio=0.90),
    "read beside a delete of 1M keys, worst ms": Floor(absolute=20, at_least=False),
    "lmdb: compaction of 30M, longest gap ms": Floor(absolute=50, at_least=False),
    "rocksdb: compaction of 30M, longest gap ms": Floor(absolute=50, at_least=False),
    "auth: put 100x10 per second": Floor(ratio=0.95),
    "auth: range 100x10 per second": Floor(ratio=0.95),
    "oidc: put 100x10 per second": Floor(ratio=0.90),
    "encryption: put 100x10 per second": Floor(ratio=0.85),
    "audit: put 100x10 per second": Floor(ratio=0.90),
    "audit: range 100x10 per second": Floor(ratio=0.90),
    "backup: put 100x10 per second": Floor(ratio=0.95),
    "backup: range 100x10 per second": Floor(ratio=0.95),
    "kubernetes: one member, sustained nodes": Floor(absolute=50_000),
    "kubernetes: three members, sustained nodes": Floor(ratio=16.0),
    "kubernetes: one member, write p99 during a scrub / without": Floor(absolute=1.5, at_least=False),
    "kubernetes: one member, write p99 during a backup / without": Floor(absolute=1.5, at_least=False),
    "kubernetes: three members, write p99 during a scrub / without": Floor(absolute=1.5, at_least=False),
    "kubernetes: three members, write p99 during a backup / without": Floor(absolute=1.5, at_least=False),
    "absent: snapshots received": Floor(absolute=0, at_least=False),
    "join: new member with 1,000,000 keys ms": Floor(ratio=1 / 3, at_least=False),
    "light beside limited small puts, p99 ms": Floor(ratio=5, at_least=False),
    "light beside limited 1 MB puts, p99 ms": Floor(ratio=5, at_least=False),
    "light beside limited lists, p99 ms": Floor(ratio=5, at_least=False),
    "restore: ten times the changes, compacted, ms": Floor(ratio=12, at_least=False),
    "restore: ten times the changes, never compacted, ms": Floor(ratio=12, at_least=False),
    "restore: ten times the changes, compacted, heap MiB": Floor(absolute=100, at_least=False),
    "restore: ten times the changes, never compacted, heap MiB": Floor(absolute=100, at_least=False),
    "level: top level ms": Floor(ratio=10, at_least=False),
    "level: page of 200 entries ms": Floor(ratio=10, at_least=False),
}

# The rows of the kind "before" that must have improved since release 0.1, with the largest ratio allowed.
IMPROVED = {
    "10,000,000 keys, heap MiB": 0.4,
    "10,000,000 keys, page of 500 ms": 0.01,
    "10,000,000 keys, page of 500 at an older revision ms": 0.01,
    "10,000,000 keys, count ms": 0.01,
    "10,000,000 keys, restart after kill -9 ms": 0.1,
    "10,000,000 keys, restart after SIGTERM ms": 0.1,
}

# The largest ratios allowed in the group "fairness", against a build without fair queues. None means no target.
FAIRNESS = {
    "light beside small puts, median ms": 0.1,
    "light beside small puts, p99 ms": None,
    "light beside 1 MB puts, median ms": 0.1,
    "light beside 1 MB puts, p99 ms": None,
    "light beside lists, median ms": None,
    "light beside lists, p99 ms": 0.1,
    "small puts alone per second": 1 / 0.9,
    "1 MB puts alone per second": 1 / 0.9,
    "lists alone per second": 1 / 0.9,
    "small puts beside light per second": None,
    "1 MB puts beside light per second": None,
    "lists beside light per second": None,
    "1,000 rules: put 100x10 per second": 1 / 0.9,
    "1,000 rules: range 100x10 per second": 1 / 0.9,
}


def spread(values):
    return f"{statistics.median(values):,.1f} [{min(values):,.1f}-{max(values):,.1f}]"


def table(results, first, second):
    """Prints the rows of these two; returns them for the JSON file."""
    rows = []
    results = {row: by_kind for row, by_kind in results.items() if {first, second} & by_kind.keys()}
    width = max(map(len, results), default=0)
    if results:
        print(f"\n{'row':{width}} {first:>30} {second:>30} {'ratio':>7} {'floor':>9}")
    for row, by_kind in results.items():
        keyway, etcd = by_kind.get(first, []), by_kind.get(second, [])
        ratio = None
        if keyway and etcd:
            # Paired where every round gave one value of each, else median over median.
            if len(keyway) == len(etcd):
                ratio = statistics.median(a / b for a, b in zip(keyway, etcd) if b)
            else:
                ratio = statistics.median(keyway) / statistics.median(etcd)
        floor = FLOORS.get(row)
        verdict = ""
        if floor and keyway and (ratio is not None or floor.absolute is not None):
            verdict = "PASS" if floor.holds(statistics.median(keyway), ratio) else "MISS"
        print(
            f"{row:{width}} {spread(keyway) if keyway else '-':>30} {spread(etcd) if etcd else '-':>30} "
            f"{f'{ratio:.2f}' if ratio is not None else '-':>7} {str(floor or ''):>9} {verdict}"
        )
        rows.append({"row": row, first: keyway, second: etcd, "ratio": ratio,
                     "floor": str(floor) if floor else None, "verdict": verdict or None})  # fmt: skip
    return rows


def worse_by(row, by_kind):
    """How much worse "now" is than "before", as a factor: the median of the turns, and the ends of its 95 % interval (by
    the sign test; of fewer than six turns, the least and the greatest)."""
    is_rate = " per " in row
    ratios = sorted(old / new if is_rate else new / old for new, old in zip(by_kind["now"], by_kind["before"]))
    outside = max(0, math.floor(len(ratios) / 2 - 0.98 * math.sqrt(len(ratios))) - 1)
    return statistics.median(ratios), ratios[outside], ratios[-1 - outside]


def is_uncertain(row, by_kind):
    _, least, most = worse_by(row, by_kind)
    limit = FAIRNESS.get(row, WORSE_MAX)
    return limit is not None and least <= limit < most


def table_of_builds(results):
    """Prints the rows of the kind "before"; returns them for the JSON file."""
    rows = []
    results = {row: by_kind for row, by_kind in results.items() if "before" in by_kind}
    if results:
        print(f"\n{'row':44} {'now':>14} {'before':>14} {'turns':>6}  worse by (at most {WORSE_MAX})")
    for row, by_kind in results.items():
        now, before = by_kind["now"], by_kind["before"]
        ratio, least, most = worse_by(row, by_kind)
        limit = (IMPROVED | FAIRNESS).get(row.removeprefix("large: "), WORSE_MAX)
        verdict = "" if limit is None else "PASS" if ratio <= limit else "MISS"
        print(
            f"{row:44} {statistics.median(now):14,.1f} {statistics.median(before):14,.1f} {len(now):6}  "
            f"{ratio:.3f} [{least:.2f}-{most:.2f}] {verdict}{', uncertain' if is_uncertain(row, by_kind) else ''}"
        )
        rows.append({"row": row, "now": now, "before": before, "worse_by": [ratio, least, most], "verdict": verdict})
    return rows
