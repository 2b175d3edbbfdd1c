# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that puts tests into tiers, keeps tests that share state on one worker, and orders the files."""

import collections
import functools
import os
import pathlib
import re

import pytest

from harness import paths

# A test that uses one of these fixtures builds another project's program, builds packages, or needs root.
SLOW_FIXTURES = {"need", "packages", "make_root"}
# These run make or ninja in the build directory, or write into the source tree.
BUILD_USERS = ("integration/test_dist.py", "integration/test_rust_plugins.py")
# The tests of these long files share nothing, so each of them can run on any worker.
SPLIT_FILES = ("test_lifecycle", "test_durability")
# Optional plugins, and the word in the name of a test that needs one.
OPTIONAL_PLUGINS = {"storage-rocksdb": "rocksdb", "transport-grpc": r"\[.*grpc"}
# These files take longest, so they start first. Otherwise one of them would end the run alone.
LONG_FILES = (
    "test_rolling_upgrade",
    "test_packages",
    "test_operator",
    "test_fault_matrix",
    "test_restore_io_faults",
    "test_kill",
    "test_tour",
    "test_stored_data",
    "test_lifecycle",
    "test_backup",
    "test_certificates",
    "test_damage",
    "test_keywayctl",
    "test_encrypted_cluster",
    "test_recover",
    "test_s3_protocol",
    "test_backup_history",
    "test_operators_day",
    "test_admission_example",
    "test_backup_resumed",
)


def drop_subfolders(test_id: str) -> str:
    """Turns `suite/folder/test_x.py::test_y` into `suite/test_x.py::test_y`."""
    return re.sub(r"^(\w+/)(?:\w+/)+", r"\1", test_id)


def find_files(pattern: str) -> list[pathlib.Path]:
    """Returns the files that `suite/test_x.py` names, in any subfolder of the suite."""
    suite, _, name = pattern.partition("/")
    return sorted(file for file in (paths.ROOT / "tests" / suite).rglob(name) if file.suffix == ".py")


def read_markers() -> list[tuple[str, str]]:
    """Returns the lines of tiers.txt as pairs of a marker and a pattern."""
    lines = pathlib.Path(__file__).with_name("tiers.txt").read_text().splitlines()
    rows = (line.split(maxsplit=1) for line in lines if line and not line.startswith("#"))
    return [(marker, pattern) for marker, pattern in rows]


@functools.cache
def compile_pattern(pattern: str) -> re.Pattern[str]:
    return re.compile(".*".join(map(re.escape, pattern.split("*"))) + r"((::|\[).*)?", re.DOTALL)


def is_match(test_id: str, pattern: str) -> bool:
    """Matches a file, a test, or one case of a test. Only `*` is special in the pattern."""
    return compile_pattern(pattern).fullmatch(test_id) is not None


def put_long_files_first(items: list[pytest.Item]) -> None:
    """The files that LONG_FILES does not name follow by their number of tests."""
    counts = collections.Counter(item.path for item in items)
    ranks = {stem: rank for rank, stem in enumerate(LONG_FILES)}
    items.sort(key=lambda item: (ranks.get(item.path.stem, len(ranks)), -counts[item.path], item.path))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if os.environ.get("KEYWAY_REORDER"):
        items.reverse()
    if paths.WORKER_COUNT > 1:
        put_long_files_first(items)
    markers = read_markers()
    left_out = paths.read_left_out()
    for item in items:
        test_id = drop_subfolders(item.nodeid)
        fixtures = set(getattr(item, "fixturenames", ()))
        # The last matching line counts, so that `quick` can take one test out of a slow file.
        tiers = [marker for marker, pattern in markers if is_match(test_id, pattern)]
        if tiers and tiers[-1] != "quick":
            item.add_marker(tiers[-1])
        if fixtures & SLOW_FIXTURES or item.get_closest_marker("release"):
            item.add_marker("slow")
        if "packages" in fixtures or test_id.startswith(BUILD_USERS):
            item.add_marker(pytest.mark.xdist_group("build"))
        elif item.path.stem not in SPLIT_FILES:  # The tests of a file share its module fixtures.
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
        for plugin, word in OPTIONAL_PLUGINS.items():
            if plugin in left_out and re.search(word, item.name):
                item.add_marker(pytest.mark.skip(left_out[plugin]))
