# SPDX-License-Identifier: Apache-2.0
"""Formats results as Markdown. Each function returns no lines if its groups have no samples."""

import dataclasses
import statistics
from collections.abc import Iterable, Sequence

import interfaces
from api_server import ROUND_TRIPS_MS
from gray_failures import FAULTS
from quiet_cluster import LOADS
from results import Results, Sample
from sections import LABEL_START
from sustained import UNANSWERED_MS

ENGINES = {"keyway": "LMDB", "rocksdb": "RocksDB"}
COLUMNS = {
    "writes_per_second": "Writes/s",
    "cores": "Cores",
    "write_p99_ms": "Write p99, ms",
    "worst_window_p99_ms": "Worst window's p99, ms",
    "list_max_s": "Longest list, s",
    "heap_mib": "Peak heap, MiB",
    "end_heap_mib": "End heap, MiB",
    "disk_mib": "Disk, MiB",
    "written_mb_per_second": "Written, MB/s",
    "peer_mb_per_second": "Between members, MB/s",
}
RESOURCES = (
    "cores",
    "write_p99_ms",
    "list_max_s",
    "heap_mib",
    "end_heap_mib",
    "disk_mib",
    "written_mb_per_second",
)
QUIET_COLUMNS = {
    "millicores": "Millicores",
    "wakeups": "Wake-ups/s",
    "heap_mib": "Heap, MiB",
    "disk_mib": "Disk, MiB",
    "written_kb": "Written, kB/s",
}
INTERFACE_FIGURES = ("seconds", "cpu_s")
HARMS = {
    "silent_watches": "watches",
    "lost_leases": "leases",
    "lost_writes": "lost writes",
    "repeated_writes": "repeated writes",
    "watch_gaps": "watch gaps",
}


@dataclasses.dataclass(frozen=True)
class Row:
    """One figure of Keyway and etcd. The title can name the group's parameters."""

    group: str
    figure: str
    title: str


REQUEST_ROWS = [
    Row("put", "alone_mean_ms", "Put, one at a time: mean latency, ms"),
    Row("put", "per_second", "Put, 1,000 in flight: requests/s"),
    Row("put", "p99_ms", "Put, 1,000 in flight: p99, ms"),
    Row("range", "per_second", "Range over {keys:,} keys just written: requests/s"),
    Row("cold", "per_second", "Range over {keys:,} keys after a restart: requests/s"),
    Row("cold", "evicted_per_second", "The same with an empty page cache: requests/s"),
    Row("cold", "evicted_restart_s", "That restart, until the first read: s"),
    Row("watch", "events_per_second", "Watch, {watchers:,} watchers: events/s"),
    Row("watch", "lag_p99_ms", "Watch, {watchers:,} watchers, 100 puts/s: lag p99, ms"),
    Row("failover", "pause_ms", "Failover after `kill -9`: write pause, ms"),
]


def list_latency_rows(group: str, condition: str) -> list[Row]:
    return [
        Row(group, "put_ms", f"Three members, {condition}: mean put, ms"),
        Row(group, "read_ms", "The same: mean read, ms"),
        Row(group, "mixed_read_ms", "The same: mean read beside puts, ms"),
    ]


def list_api_server_rows(round_trip_ms: int) -> list[Row]:
    titles = {
        "create_ms": f"kube-apiserver on a follower, {round_trip_ms} ms round trip: mean create, ms",
        "get_ms": "The same: mean get, ms",
        "round_trip_ms": MEASURED_ROUND_TRIP,
    }
    return [Row("apiserver", f"{round_trip_ms}.{figure}", title) for figure, title in titles.items()]


MEASURED_ROUND_TRIP = "The same: measured round trip, ms"
CLUSTER_ROWS = [
    *list_latency_rows("rtt-0", "no delay"),
    *list_latency_rows("rtt-3", "{round_trip_ms} ms round trip"),
    Row("rtt-3", "round_trip_ms", MEASURED_ROUND_TRIP),
    *list_latency_rows("rtt-30", "{round_trip_ms} ms round trip"),
    Row("rtt-30", "round_trip_ms", MEASURED_ROUND_TRIP),
    *list_latency_rows("slow-follower", "a follower's disk is slow"),
    *(row for round_trip_ms in ROUND_TRIPS_MS for row in list_api_server_rows(round_trip_ms)),
    Row("write-cost", "cpu_us", "Three members, {rate} puts/s: CPU time per write, µs"),
    Row("write-cost", "thread_runs", "The same: thread runs per write"),
]
SPLIT_ROWS = [
    Row(
        "split", "seconds", "Moving {pods:,} pods out of {megabytes:,} MB, from closing to the first read: s"
    ),
    Row("split", "close_s", "Of that, `prefix close`"),
    Row("split", "save_s", "Of that, the incremental backup"),
    Row("split", "restore_s", "Of that, the restore"),
    Row("split", "start_s", "Of that, the first start"),
    Row("split", "etcdutl_s", "`etcdutl snapshot restore` of the full backup: s"),
    Row("split", "ratio", "The move / that restore"),
    Row("closed-put", "open_per_second", "Put, 1,000 in flight, no closed prefix: requests/s"),
    Row("closed-put", "closed_per_second", "The same with {prefixes} closed prefixes"),
]
RECOVERY_ROWS = [
    Row("recovery", "etcd_s", "{megabytes:,} MB: etcd's restore, from the stop to the first read, s"),
    Row("recovery", "pause_s", "`restore` of a store that differs in 1% of its keys: pause, s"),
    Row("recovery", "pause_ratio", "That pause / etcd's restore"),
    Row("recovery", "command_s", "The whole command, s"),
    Row("recovery", "heap_mib", "The command's peak heap, MiB"),
    Row("recovery", "empty_s", "`restore` into an empty cluster: the whole command, s"),
    Row("recovery", "empty_ratio", "That time / etcd's restore"),
    Row("recovery", "empty_heap_mib", "That command's peak heap, MiB"),
    Row("recovery", "recover_s", "From `cluster recover` to the first write, s"),
]


def format_number(value: float) -> str:
    """Rounds to three significant digits, which is more than the spread between runs supports."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def list_values(samples: Sequence[Sample], figure: str) -> list[float]:
    """Returns nothing after any failure, so that the runs that happened to pass do not stand for the server."""
    if any(sample.failure for sample in samples):
        return []
    return [sample.figures[figure] for sample in samples if figure in sample.figures]


def format_median(samples: Sequence[Sample], figure: str, has_spread: bool = False) -> str:
    values = list_values(samples, figure)
    if not values:
        return "failed" if any(sample.failure for sample in samples) else "-"
    median = format_number(statistics.median(values))
    if has_spread and len(values) > 1:
        return f"{median} ({format_number(min(values))} to {format_number(max(values))})"
    return median


def format_ratio(subject: Sequence[Sample], baseline: Sequence[Sample], figure: str) -> str:
    above, below = list_values(subject, figure), list_values(baseline, figure)
    if not above or not below or statistics.median(below) == 0:
        return "-"
    ratio = statistics.median(above) / statistics.median(below)
    return f"{ratio:.2f}" if ratio >= 0.1 else f"{ratio:.2g}"


def format_count(sides: Iterable[Sequence[Sample]]) -> str:
    """Names each side's number of samples if they differ."""
    counts = [str(len(samples)) for samples in sides]
    return counts[0] if len(set(counts)) == 1 else " and ".join(counts)


def format_failure(sample: Sample) -> str:
    return " ".join(sample.failure.replace("|", "/").split())


def format_table(header: Sequence[str], rows: Sequence[Sequence[str]], text_columns: int = 1) -> list[str]:
    """Pads the cells, so that the table also reads well in a terminal."""
    if not rows:
        return []
    widths = [max(4, *map(len, column)) for column in zip(header, *rows, strict=True)]
    rule = ["-" * (width - 1) + ("-" if i < text_columns else ":") for i, width in enumerate(widths)]

    def format_row(cells: Sequence[str]) -> str:
        padded = (c.ljust(widths[i]) if i < text_columns else c.rjust(widths[i]) for i, c in enumerate(cells))
        return f"| {' | '.join(padded)} |"

    return [format_row(cells) for cells in (header, rule, *rows)]


def join_paragraphs(*paragraphs: list[str]) -> list[str]:
    return [line for paragraph in paragraphs if paragraph for line in ("", *paragraph)][1:]


def format_label(results: Results) -> str:
    setup, (median_us, p99_us) = results.setup, results.fsync_us
    return (
        f"{LABEL_START}{setup.keyway} and etcd {setup.etcd}, on {setup.machine}. "
        f"An fsync took {median_us:,.0f} µs (p99 {p99_us:,.0f} µs). The request path had {setup.build}."
    )


def describe_workload(parameters: dict[str, int]) -> str:
    members = "one member" if parameters["members"] == 1 else "three members"
    quota = f", with a quota of {parameters['quota_gib']} GiB" if parameters["quota_gib"] else ""
    return (
        f"{parameters['nodes']:,} Kubernetes nodes on {members} {'with' if parameters['tls'] else 'without'} TLS, "
        f"for {parameters['seconds']} s{quota}:"
    )


def format_workload(
    results: Results, group: str, names: dict[str, str], figures: Sequence[str], ratio: tuple[str, str, str]
) -> list[str]:
    """Has a row for each measured server in `names`. `ratio` gives the last row's title and its two servers."""
    sides = {server: samples for server in names if (samples := results.select(group, server))}
    if not sides:
        return []
    rows = [
        [names[server], *(format_median(samples, figure) for figure in figures), str(len(samples))]
        for server, samples in sides.items()
    ]
    title, subject, baseline = ratio
    if subject in sides and baseline in sides:
        rows.append([title, *(format_ratio(sides[subject], sides[baseline], name) for name in figures), ""])
    samples = results.select(group)
    return join_paragraphs(
        [describe_workload(samples[0].parameters)],
        format_table(["Server", *(COLUMNS[figure] for figure in figures), "Samples"], rows),
        [f"- {names[one.server]} failed: {format_failure(one)}" for one in samples if one.failure],
    )


def format_rows(results: Results, rows: Iterable[Row]) -> list[str]:
    lines = []
    for row in rows:
        if samples := results.select(row.group):
            keyway, etcd = (results.select(row.group, server) for server in ("keyway", "etcd"))
            cells = [format_median(side, row.figure, has_spread=True) for side in (keyway, etcd)]
            cells += [format_ratio(keyway, etcd, row.figure), format_count((keyway, etcd))]
            lines.append([row.title.format(**samples[0].parameters), *cells])
    return format_table(["Measurement", "Keyway", "etcd", "Ratio", "Samples"], lines)


def format_fault(samples: Sequence[Sample], fault: str) -> list[str]:
    """Returns the median latencies, and the worst harm of any sample."""
    writes, failed = (list_values(samples, f"{fault}.{name}") for name in ("writes", "failed"))
    if not writes:
        return ["-", "-"]
    share = max(count / max(1, total) for count, total in zip(failed, writes, strict=True))
    harms = [f"{format_number(float(f'{100 * share:.2g}'))}% of writes"] if share else []
    for name, label in HARMS.items():
        if count := max(list_values(samples, f"{fault}.{name}")):
            harms.append(f"{label}: {count:.0f}")
    latencies = (format_median(samples, f"{fault}.{name}") for name in ("median_ms", "p99_ms"))
    return [" / ".join(latencies), ", ".join(harms) or "none"]


def format_faults(results: Results) -> list[str]:
    sides = [results.select("faults", server) for server in ("keyway", "etcd")]
    rows = [
        [fault.title, *(cell for side in sides for cell in format_fault(side, name)), format_count(sides)]
        for name, fault in FAULTS.items()
        if any(list_values(side, f"{name}.writes") for side in sides)
    ]
    return format_table(
        ["Fault", "Keyway p50 / p99, ms", "Harm", "etcd p50 / p99, ms", "Harm", "Samples"], rows
    )


def format_against_etcd(results: Results, group: str) -> list[str]:
    names = {"keyway": "Keyway", "etcd": "etcd"}
    return format_workload(results, group, names, RESOURCES, ("Keyway / etcd", "keyway", "etcd"))


def format_kubernetes(results: Results) -> list[str]:
    return format_against_etcd(results, "kubernetes")


def format_requests(results: Results) -> list[str]:
    return format_rows(results, REQUEST_ROWS)


def format_cluster(results: Results) -> list[str]:
    return format_rows(results, CLUSTER_ROWS)


def format_keyway_rows(results: Results, selected: Sequence[Row]) -> list[str]:
    rows = [
        [
            row.title.format(**samples[0].parameters),
            format_median(samples, row.figure, True),
            str(len(samples)),
        ]
        for row in selected
        if (samples := results.select(row.group))
    ]
    return format_table(["Measurement", "Result", "Samples"], rows)


def format_split(results: Results) -> list[str]:
    return format_keyway_rows(results, SPLIT_ROWS)


def format_recovery(results: Results) -> list[str]:
    return format_keyway_rows(results, RECOVERY_ROWS)


def format_quiet(results: Results) -> list[str]:
    keyway, etcd = (results.select("quiet", server) for server in ("keyway", "etcd"))
    if not keyway or not etcd:
        return []
    rows = []
    for load, title in LOADS.items():
        figures = [f"{load}.{name}" for name in QUIET_COLUMNS]
        rows.append([title, "Keyway", *(format_median(keyway, figure) for figure in figures)])
        rows.append(["", "etcd", *(format_median(etcd, figure) for figure in figures)])
        rows.append(["", "Ratio", *(format_ratio(keyway, etcd, figure) for figure in figures)])
    return format_table(["Load", "Server", *QUIET_COLUMNS.values()], rows, text_columns=2)


def format_interfaces(results: Results) -> list[str]:
    samples = results.select("interfaces")
    if not samples:
        return []
    keyway, etcd = (results.select("interfaces", server) for server in ("keyway", "etcd"))
    rows = []
    for name, load in interfaces.LOADS.items():
        for size, factor in interfaces.SIZES.items():
            cells = [load.title.format(count=load.choose_count(samples[0].parameters["keys"] * factor))]
            for figure in (f"{name}.{size}.{one}" for one in INTERFACE_FIGURES):
                cells += [format_median(side, figure) for side in (keyway, etcd)]
                cells.append(format_ratio(keyway, etcd, figure))
            rows.append([*cells, format_count((keyway, etcd))])
    header = ["Load", "Keyway, s", "etcd, s", "Ratio", "Keyway, CPU s", "etcd, CPU s", "CPU ratio", "Samples"]
    return format_table(header, rows)


def format_small_cluster(results: Results) -> list[str]:
    samples = results.select("quiet", "keyway")
    names = [name for name in QUIET_COLUMNS if name != "wakeups"]
    row = [LOADS["kubernetes"], *(format_median(samples, f"kubernetes.{name}") for name in names)]
    return format_table(["Load", *(QUIET_COLUMNS[name] for name in names)], [row] if samples else [])


def format_memory(results: Results) -> list[str]:
    return format_against_etcd(results, "memory")


def format_engines(results: Results) -> list[str]:
    return format_workload(results, "engines", ENGINES, RESOURCES, ("RocksDB / LMDB", "rocksdb", "keyway"))


def format_compression(results: Results) -> list[str]:
    names = {"keyway": "No compression", "zstd": "zstd"}
    figures = ("peer_mb_per_second", "cores", "write_p99_ms")
    return format_workload(results, "compression", names, figures, ("zstd / none", "zstd", "keyway"))


def format_sustained(results: Results) -> list[str]:
    """Lists every run. The figures of a failed run cover the time until it ended."""
    figures = ("write_p99_ms", "worst_window_p99_ms", "list_max_s", "cores", "heap_mib", "disk_mib")

    def format_figure(sample: Sample, figure: str) -> str:
        if figure not in sample.figures:
            return "-"
        is_capped = figure == "worst_window_p99_ms" and sample.figures[figure] >= UNANSWERED_MS
        return f"{UNANSWERED_MS:,} or more" if is_capped else format_number(sample.figures[figure])

    rows = [
        [
            ENGINES[sample.server],
            f"Did not hold: {format_failure(sample)}" if sample.failure else "Held",
            f"{sample.parameters['nodes']:,}",
            str(sample.parameters["quota_gib"] or "default"),
            *(format_figure(sample, figure) for figure in ("seconds", *figures)),
        ]
        for sample in sorted(results.select("sustained"), key=lambda sample: sample.parameters["nodes"])
    ]
    header = ["Engine", "Result", "Nodes", "Quota, GiB", "Seconds", *(COLUMNS[figure] for figure in figures)]
    return format_table(header, rows, text_columns=2)


def format_sizes(results: Results) -> list[str]:
    """Returns the sizing page's table, which has only the runs in which Keyway carried the load."""
    groups = ("kubernetes", "memory", "engines")
    series = [results.select(group, server) for group in groups for server in ENGINES]
    series += [[sample] for sample in results.select("sustained")]
    series = [samples for samples in series if list_values(samples, "cores")]
    figures = ("writes_per_second", *RESOURCES)
    rows = []
    for samples in sorted(series, key=lambda samples: samples[0].parameters["nodes"]):
        first, parameters = samples[0], samples[0].parameters
        conditions = [f"{parameters['seconds']} s", "TLS" if parameters["tls"] else "no TLS"]
        conditions += ["backups"] if first.group == "sustained" else []
        cells = [f"{parameters['nodes']:,}", str(parameters["members"]), ENGINES[first.server]]
        rows.append([*cells, ", ".join(conditions), *(format_median(samples, figure) for figure in figures)])
    header = ["Nodes", "Members", "Engine", "Run", *(COLUMNS[figure] for figure in figures)]
    return format_table(header, rows, text_columns=4)
