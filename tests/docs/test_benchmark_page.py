# SPDX-License-Identifier: Apache-2.0
"""The results and the tables that `make bench` generates, from invented samples."""

import dataclasses
import re
import shutil
import sys
from xml.etree import ElementTree

import pytest

from harness import paths
from harness.build_label import BUILD_PATTERN, parse_build_label

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import benchmark  # noqa: E402
import chart  # noqa: E402
import consistent_reads  # noqa: E402
import headlines  # noqa: E402
import interfaces  # noqa: E402
import publish  # noqa: E402
import returning_member  # noqa: E402
import tables  # noqa: E402
import task_tables  # noqa: E402
from gray_failures import FAULTS  # noqa: E402
from groups import GROUPS  # noqa: E402
from kubernetes_workload import OverloadError  # noqa: E402
from results import Results, Sample, Setup, TaskResult  # noqa: E402
from sections import split_sections  # noqa: E402

SETUP = Setup("Keyway 1.2.3 (commit aaaaaaaaaaaa)", "a sample build", "4.5.6", "a sample machine")
LATER_SETUP = dataclasses.replace(
    SETUP, keyway="Keyway 1.2.4 (commit bbbbbbbbbbbb)", machine="another machine"
)
PAGES = [publish.README, *publish.BLOCKS]
FIGURES = [
    *tables.COLUMNS,
    *task_tables.COLUMNS,
    "seconds",
    "store_mib",
    *(row.figure for row in consistent_reads.list_rows() + returning_member.ROWS),
    *(
        row.figure
        for row in tables.REQUEST_ROWS + tables.CLUSTER_ROWS + tables.SPLIT_ROWS + tables.RECOVERY_ROWS
    ),
    *(f"{load}.{name}" for load in tables.LOADS for name in tables.QUIET_COLUMNS),
    *(
        f"{load}.{size}.{name}"
        for load in interfaces.LOADS
        for size in interfaces.SIZES
        for name in tables.INTERFACE_FIGURES
    ),
    *(f"{fault}.{name}" for fault in FAULTS for name in ("writes", "median_ms", "p99_ms")),
]
NO_HARM = {f"{fault}.{name}": 0 for fault in FAULTS for name in ("failed", *tables.HARMS)}


def make_sample(group, server, value, nodes=None, failure="", figures=()):
    figures = dict.fromkeys(FIGURES, value) | NO_HARM | dict(figures)
    task = "backup" if GROUPS[group].tasks else ""
    return Sample(group, server, GROUPS[group].choose_parameters(False, nodes), figures, failure, task)


def make_all_samples():
    return [
        make_sample(name, server, 777 if server == "keyway" else 1554)
        for name, group in GROUPS.items()
        for server in group.servers
    ]


def read_pages(root):
    return [(root / name).read_text() for name in PAGES]


def list_sections(root, block):
    return split_sections(publish.read_block((root / publish.PAGE).read_text(), block))


def list_verdicts(root):
    drawing = ElementTree.parse(root / publish.CHART)
    return [
        (one.get("class"), one.text) for one in drawing.iter() if one.get("class", "").startswith("verdict ")
    ]


@pytest.fixture
def publish_samples(tmp_path):
    """Publishes into a copy with empty blocks. Returns the README, the sizing page and the benchmarks page without padding."""
    for name in PAGES:
        text = (paths.ROOT / name).read_text()
        for block in publish.BLOCKS.get(name, ["benchmark"]):
            text = publish.replace_block(text, block, [])
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    def run(samples, setup=SETUP):
        publish.publish(Results(setup, [100, 200], samples), tmp_path)
        return [re.sub(" +", " ", text) for text in read_pages(tmp_path)]

    return run


def test_every_block_is_filled_and_names_the_setup(publish_samples, tmp_path):
    readme, sizing, page = publish_samples(make_all_samples())

    for name, blocks in publish.BLOCKS.items():
        for block in blocks:
            text = publish.read_block((tmp_path / name).read_text(), block)
            assert {one.label for one in split_sections(text)} == {
                tables.format_label(Results(SETUP, [100, 200]))
            }
    assert "| - |" not in sizing + page and SETUP.keyway in readme
    assert "| Keyway / etcd | 0.50 |" in page
    assert "| Three members, 30 ms round trip: mean put, ms | 777 | 1,550 | 0.50 | 1 |" in page
    assert "| JSON: 10,000 puts | 777 | 1,550 | 0.50 | 777 | 1,550 | 0.50 | 1 |" in page
    assert "| 20,000 | 1 | RocksDB | 240 s, no TLS | 1,550 |" in sizing
    assert "| 2,000 | 3 | LMDB | 300 s, TLS | 777 |" in sizing
    assert publish.FAILOVER_CONDITION in readme and "777" not in readme


def test_the_command_also_prints_the_groups_that_have_no_block() -> None:
    printed = re.sub(" +", " ", "\n".join(publish.format_all(Results(SETUP, [100, 200], make_all_samples()))))

    assert "| RocksDB / LMDB | 2.00 |" in printed and "| zstd / none | 2.00 |" in printed
    assert re.search(r"on one member without TLS, for 240 s, with a quota of \d+ GiB:", printed)
    assert "2,000 Kubernetes nodes on three members with TLS, for 300 s:" in printed


def test_the_readme_and_its_chart_show_every_headline_of_the_published_page() -> None:
    readme, _, page = read_pages(paths.ROOT)
    rows = publish.list_comparisons(page)

    assert [row.title for row in rows] == [one.title for one in headlines.HEADLINES]
    assert publish.read_block(readme, "benchmark").splitlines() == publish.format_readme(page)
    assert (paths.ROOT / publish.CHART).read_text() == chart.draw_chart(rows)


def test_the_documented_groups_refresh_the_whole_chart(publish_samples, tmp_path):
    for name in PAGES:
        shutil.copy(paths.ROOT / name, tmp_path / name)
    groups = ("kubernetes", "rtt-30", "put", "range", "watch", "failover", "return-large")
    samples = [one for one in make_all_samples() if one.group in groups]
    for megabytes, traffic, tasks in (
        (1000, "kubernetes", ("hash",)),
        (8000, "light", ("backup", "new-member")),
    ):
        [parameters] = GROUPS["operator"].list_runs(False, None, megabytes, [traffic])
        for server in ("keyway", "etcd"):
            samples += [Sample("operator", server, parameters, {"seconds": 5}, task=task) for task in tasks]

    publish_samples(samples)

    rows = publish.list_comparisons((tmp_path / publish.PAGE).read_text())
    assert [row.build for row in rows] == [SETUP.keyway] * len(headlines.HEADLINES)


def test_a_partial_run_replaces_only_its_rows_and_the_others_keep_their_label(publish_samples, tmp_path):
    publish_samples(make_all_samples())
    quiet = list_sections(tmp_path, "quiet")
    later = [make_sample("rtt-30", "keyway", 2), make_sample("rtt-30", "etcd", 1)]

    pages = publish_samples(later, LATER_SETUP)

    new, old = list_sections(tmp_path, "cluster")
    assert LATER_SETUP.keyway in new.label and "another machine" in new.label and SETUP.keyway in old.label
    assert [row.cells["Keyway"] for row in new.list_rows()] == ["2"] * 4
    assert [row.cells["Keyway"] for row in old.list_rows()] == ["777"] * (len(tables.CLUSTER_ROWS) - 4)
    assert list_sections(tmp_path, "quiet") == quiet
    assert f"The chart shows {SETUP.keyway} and {LATER_SETUP.keyway}." in pages[0]
    assert publish_samples(later, LATER_SETUP) == pages


def test_a_full_run_leaves_only_the_sustained_runs_of_earlier_builds(publish_samples, tmp_path):
    publish_samples(make_all_samples())

    _, sizing, page = publish_samples(make_all_samples(), LATER_SETUP)

    assert SETUP.keyway not in sizing + publish.replace_block(page, "sustained", [])
    assert len(list_sections(tmp_path, "sustained")) == 2


def test_a_sustained_run_adds_its_row_with_its_own_label(publish_samples, tmp_path):
    publish_samples([make_sample("sustained", "keyway", 5)])
    later = [make_sample("sustained", "keyway", 9, nodes=20_000, failure="slow")]

    publish_samples(later, LATER_SETUP)
    readme = publish_samples(later, LATER_SETUP)[0]

    new, old = list_sections(tmp_path, "sustained")
    assert [row.cells["Nodes"] for row in new.list_rows() + old.list_rows()] == ["20,000", "5,000"]
    assert f"sustained 5,000 Kubernetes nodes on {SETUP.keyway}." in readme
    assert f"did not sustain 20,000 Kubernetes nodes on {LATER_SETUP.keyway}." in readme


@pytest.mark.parametrize(
    ("keyway", "verdicts", "widths"),
    [
        (25, [("verdict better", "4\u00d7 better"), ("verdict worse", "4\u00d7 worse")], ["55", "220"]),
        (200, [("verdict worse", "2\u00d7 worse"), ("verdict better", "2\u00d7 better")], ["220", "110"]),
        (101, [("verdict equal", "equal")] * 2, ["220", "218"]),
    ],
)
def test_the_chart_prefers_a_low_latency_and_a_high_rate(publish_samples, tmp_path, keyway, verdicts, widths):
    readme = publish_samples([make_sample("put", "keyway", keyway), make_sample("put", "etcd", 100)])[0]

    drawing = ElementTree.parse(tmp_path / publish.CHART)
    assert f"]({publish.CHART})" in readme and f"and worse in {int(keyway != 101)}." in readme
    assert list_verdicts(tmp_path) == verdicts
    assert [drawing.findall(f"*[@class='{name}']")[-1].get("width") for name in ("keyway", "etcd")] == widths


def test_a_row_without_a_ratio_leaves_the_chart(publish_samples, tmp_path):
    publish_samples(make_all_samples())
    before = len(list_verdicts(tmp_path))

    publish_samples([make_sample("put", "keyway", 1), make_sample("put", "etcd", 2, failure="slow")])

    assert len(list_verdicts(tmp_path)) == before - 2


def test_a_build_must_know_its_commit(publish_samples):
    label = parse_build_label("keyway 0.8.0\nABI 1.6\ncommit 0123456789ab\n")
    assert label == "Keyway 0.8.0 (commit 0123456789ab)" and re.fullmatch(BUILD_PATTERN, label)

    with pytest.raises(ValueError, match="names no commit"):
        publish_samples(
            make_all_samples(), dataclasses.replace(SETUP, keyway="Keyway 0.8.0 (commit unknown)")
        )


def test_the_readme_stays_short_with_every_result(publish_samples):
    failed = make_sample("sustained", "keyway", 9, nodes=20_000, failure="slow")

    readme = publish_samples([*make_all_samples(), failed])[0]

    assert len(readme.split()) < 780  # Further builds add their names, and the limit is 800.


def test_the_main_result_fits_on_one_screen():
    results = Results(SETUP, [100, 200], make_all_samples())

    lines = tables.join_paragraphs(
        tables.format_kubernetes(results), tables.format_requests(results), tables.format_faults(results)
    )

    assert len(lines) <= 36 and max(map(len, lines)) <= 132


def test_a_row_has_the_median_the_range_and_the_number_of_samples(publish_samples, tmp_path):
    samples = [make_sample("put", "keyway", value) for value in (1000, 9000, 2000)]
    samples += [make_sample("put", "etcd", value) for value in (400, 600)]

    page = publish_samples(samples)[2]

    assert "requests/s | 2,000 (1,000 to 9,000) | 500 (400 to 600) | 4.00 | 3 and 2 |" in page
    assert list_verdicts(tmp_path)[-1] == ("verdict better", "4\u00d7 better")


def test_a_group_without_results_for_all_servers_leaves_no_figure(publish_samples):
    samples = [
        make_sample("put", "keyway", 2),
        make_sample("put", "etcd", 1),
        make_sample("engines", "keyway", 777),
    ]

    readme, sizing, page = publish_samples(samples)

    assert "777" not in readme + sizing + page and "Kubernetes nodes" not in readme
    assert SETUP.keyway not in sizing and page.count(SETUP.keyway) == 1
    assert "make run" in readme and "## Method" in page


def test_a_failed_run_gives_its_reason_and_no_figure(publish_samples):
    samples = [
        make_sample("kubernetes", "keyway", 2),
        make_sample("kubernetes", "etcd", 777, failure="too\nslow"),
    ]
    samples += [
        make_sample("memory", "keyway", 777),
        make_sample("memory", "keyway", 777, failure="full"),
        make_sample("memory", "etcd", 3),
    ]

    readme, sizing, page = publish_samples(samples)

    assert "777" not in readme + sizing + page
    assert "| etcd | failed |" in page and "- etcd failed: too slow" in page


def test_the_largest_size_that_held_is_published_with_every_run(publish_samples):
    failed = make_sample("sustained", "keyway", 2000, nodes=40_000, failure="slow: a|b")
    assert "sustained 4" not in "".join(publish_samples([failed]))
    held = [
        make_sample("sustained", "rocksdb", 5, nodes=31_000),
        make_sample("sustained", "keyway", 5, nodes=22_000),
    ]

    readme, sizing, page = publish_samples([failed, *held])

    assert "with RocksDB sustained 31,000 Kubernetes nodes" in readme and "not sustain 40,000" in readme
    assert "| LMDB | Did not hold: slow: a/b | 40,000 |" in page and "| 2,000 or more |" in page
    assert "| 22,000 | 1 | LMDB |" in sizing and "40,000" not in sizing


def test_a_fault_shows_the_worst_harm_of_any_sample(publish_samples):
    harm = {"link.writes": 30_000, "link.failed": 1, "link.lost_leases": 2, "link.lost_writes": 1}
    samples = [make_sample("faults", "keyway", 5), make_sample("faults", "keyway", 5, figures=harm)]
    samples += [make_sample("faults", "etcd", 9)] * 2

    page = publish_samples(samples)[2]

    assert "leader | 5 / 5 | 0.0033% of writes, leases: 2, lost writes: 1 | 9 / 9 | none | 2 |" in page


def test_an_error_changes_no_file(publish_samples, tmp_path):
    page = tmp_path / "docs/reference/benchmarks.md"
    page.write_text(page.read_text().replace("<!-- sustained results: end -->", ""))
    before = read_pages(tmp_path)

    with pytest.raises(ValueError, match="--quick"):
        publish_samples(make_all_samples(), dataclasses.replace(SETUP, is_quick=True))
    with pytest.raises(ValueError, match="nothing to publish"):
        publish_samples([make_sample("put", "keyway", 1)])
    with pytest.raises(ValueError, match="benchmarks.md: .* 'sustained results'"):
        publish_samples(make_all_samples())

    assert read_pages(tmp_path) == before and not (tmp_path / publish.CHART).exists()


@pytest.fixture
def measure(tmp_path, monkeypatch):
    """Calls a group whose measurement has the given outcome. Returns the problems, and a summary of the file."""
    path = tmp_path / "bench.json"
    Results(SETUP, [100, 200]).save(path)

    def run(name, options, outcome):
        def invent(server, **_):
            if isinstance(outcome, Exception):
                raise outcome
            return [{"cores": outcome}]

        monkeypatch.setitem(GROUPS, name, dataclasses.replace(GROUPS[name], measure=invent))
        arguments = benchmark.parse_arguments(["--only", name, "--results", str(path), *options.split()])
        problems = benchmark.measure_group(name, Results.load(path), arguments)
        samples = Results.load(path).samples
        return problems, sorted(f"{s.group} {s.server} {s.failure or s.figures['cores']}" for s in samples)

    return run


def test_a_call_replaces_only_the_samples_that_it_repeats(measure):
    measure("engines", "", 1)
    measure("put", "--servers etcd --rounds 2", 2)
    puts = ["put etcd 2"] * 2

    assert measure("engines", "--servers rocksdb", 3) == (
        [],
        ["engines keyway 1", "engines rocksdb 3", *puts],
    )
    assert measure("engines", "--servers keyway --nodes 500", 4) == ([], ["engines keyway 4", *puts])
    problems, samples = measure("engines", "--servers keyway", RuntimeError("a wrong value"))
    assert samples == puts and "a wrong value" in problems[0]


def test_every_sustained_run_is_kept(measure):
    assert measure("sustained", "", OverloadError("slow", {}))[0] == ["sustained: keyway failed: slow"]

    assert measure("sustained", "--nodes 500", 1) == ([], ["sustained keyway 1", "sustained keyway slow"])


def test_tasks_of_other_sizes_and_traffic_are_kept_and_get_their_own_tables(
    tmp_path, monkeypatch, publish_samples
):
    path = tmp_path / "bench.json"
    Results(SETUP, [100, 200]).save(path)

    def run(options, keyway_s):
        def invent(server, tasks, **_):
            for task in tasks:
                failure = "no space" if (task, server) == ("restore", "etcd") else ""
                yield TaskResult(task, {"seconds": 10 if server == "etcd" else keyway_s}, failure)

        monkeypatch.setitem(GROUPS, "operator", dataclasses.replace(GROUPS["operator"], measure=invent))
        arguments = benchmark.parse_arguments(["--results", str(path), "--only", *options.split()])
        assert benchmark.measure_group("operator", Results.load(path), arguments) == []

    run("operator/restore operator/backup", 1)
    run("operator/backup --traffic light --megabytes 8000", 2)
    run("operator/backup --traffic light --servers keyway", 3)

    page = publish_samples(Results.load(path).samples)[2]
    assert re.findall(r"^(\d+ GB beside [^.]*)|^\| (Backup|Restore) \| (\S+ \| \S+ \| \S+)", page, re.M) == [
        ("1 GB beside light traffic", "", ""),
        ("", "Backup", "3 | 10 | 0.30"),
        ("", "Restore", "1 | failed | -"),
        ("8 GB beside light traffic", "", ""),
        ("", "Backup", "2 | 10 | 0.20"),
        ("1 GB beside 1,000 Kubernetes nodes with TLS", "", ""),
        ("", "Backup", "1 | 10 | 0.10"),
        ("", "Restore", "1 | failed | -"),
    ]
    assert "- etcd failed at `restore`: no space" in page
    assert list_verdicts(tmp_path) == [("verdict better", "5\u00d7 better")]  # The backup of 8 GB.


def test_a_recovery_is_compared_with_the_plain_copy_of_the_same_values(publish_samples):
    figures = {
        "copy": {"seconds": 4},
        "restore": {"seconds": 5, "with_start_s": 6},
        "encrypted-restore": {"seconds": 6},
        "new-member": {"seconds": 7, "write_p99_ms": 33},
    }
    [small] = GROUPS["operator"].list_runs(False, None, 3000, ["light"], value_bytes=500)
    [usual] = GROUPS["operator"].list_runs(False, None, 3000, ["light"])
    samples = [Sample("operator", "keyway", small, one, task=task) for task, one in figures.items()]
    samples.append(Sample("operator", "etcd", small, {"seconds": 1}, task="copy"))
    samples.append(Sample("operator", "keyway", usual, {"seconds": 1}, task="copy"))

    page = publish_samples(samples)[2].partition("3 GB in values of 500 bytes beside light traffic")[2]

    assert "| Restore and first start / plain copy | 1.50 | - |" in page
    assert "| New member / plain copy | 1.75 | - |" in page
    assert "| Encrypted restore / restore | 1.20 | - |" in page
    assert "| Write p99 while the new member catches up, ms | 33 | - |" in page


def test_results_of_another_build_or_program_are_refused(tmp_path):
    with pytest.raises(ValueError, match="build = 'a sample build', but this run has 'another'"):
        Results(SETUP, [100, 200]).check_setup(dataclasses.replace(SETUP, build="another"))
    (tmp_path / "bench.json").write_text('{"rows": []}')
    with pytest.raises(ValueError, match="bench.json has no results of this benchmark"):
        Results.load(tmp_path / "bench.json")
