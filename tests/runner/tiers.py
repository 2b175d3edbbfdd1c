# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that puts tests into tiers."""

import functools
import json
import pathlib
import re
import subprocess

import pytest

from harness import paths
from harness.stalls import IS_TIMED

# If several sources name a tier for a test, the first of these wins.
TIERS = ("timed", "release", "slow", "quick")
TIER = pytest.StashKey[tuple[str, str]]()
# A test that uses one of these fixtures builds another project's program, builds packages, or needs root.
SLOW_FIXTURES = {"need", "packages", "make_root"}
# Optional plugins, and the word in the name of a test that needs one.
OPTIONAL_PLUGINS = {"storage-rocksdb": "rocksdb", "transport-grpc": r"\[.*grpc"}


def drop_subfolders(test_id: str) -> str:
    """Turns `suite/folder/test_x.py::test_y` into `suite/test_x.py::test_y`."""
    return re.sub(r"^(\w+/)(?:\w+/)+", r"\1", test_id)


def find_files(pattern: str) -> list[pathlib.Path]:
    """Returns the files that `suite/test_x.py` names, in any subfolder of the suite."""
    suite, _, name = pattern.partition("/")
    return sorted(file for file in (paths.ROOT / "tests" / suite).rglob(name) if file.suffix == ".py")


@functools.cache
def read_patterns() -> list[tuple[int, str, str]]:
    """Returns the line number, the tier and the pattern of each line of tiers.txt."""
    patterns = []
    for number, line in enumerate(pathlib.Path(__file__).with_name("tiers.txt").read_text().splitlines(), 1):
        if line and not line.startswith("#"):
            tier, pattern = line.split(maxsplit=1)
            patterns.append((number, tier, pattern))
    return patterns


@functools.cache
def compile_pattern(pattern: str) -> re.Pattern[str]:
    return re.compile(".*".join(map(re.escape, pattern.split("*"))) + r"((::|\[).*)?", re.DOTALL)


def is_match(test_id: str, pattern: str) -> bool:
    """Matches a file, a test, or one case of a test. Only `*` is special in the pattern."""
    return compile_pattern(pattern).fullmatch(test_id) is not None


def assign_tier(item: pytest.Item) -> tuple[str, str]:
    """Returns the tier of a Python test and the reason. The test must have only its own markers so far."""
    test_id, fixtures = drop_subfolders(item.nodeid), set(getattr(item, "fixturenames", ()))
    claims = [(tier, f"marker {tier}") for tier in TIERS if item.get_closest_marker(tier)]
    # The last matching line counts, so that `quick` can take one test out of a slow file.
    claims += [
        (tier, f"line {number} of tiers.txt")
        for number, tier, pattern in read_patterns()
        if is_match(test_id, pattern)
    ][-1:]
    claims += [("slow", f"fixture {name}") for name in sorted(fixtures & SLOW_FIXTURES)]
    tier, reason = min(claims, key=lambda claim: TIERS.index(claim[0]), default=("quick", "default"))
    if "stopwatch" in fixtures and tier != "timed":
        if IS_TIMED:
            return "timed", "fixture stopwatch"
        reason += "; also timed, by fixture stopwatch"
    return tier, reason


def list_ctest_tiers() -> dict[str, tuple[str, str]]:
    """Returns the tier of each of ctest's tests and the reason. A configuration includes the tests that name none."""
    tiers: dict[str, tuple[str, str]] = {}
    for tier, configuration in (("quick", ""), ("slow", "Slow"), ("timed", "Timed")):
        command = ["ctest", "--test-dir", str(paths.BUILD), "--show-only=json-v1"]
        command += ["--build-config", configuration] if configuration else []
        for test in json.loads(subprocess.check_output(command))["tests"]:
            properties = {each["name"]: each["value"] for each in test.get("properties", [])}
            if tier == "slow" and "release" in properties.get("LABELS", []):
                claim = "release", "ctest label release"
            else:
                claim = tier, f"ctest configuration {configuration}" if configuration else "default"
            tiers.setdefault(test["name"], claim)
    return tiers


def format_tier(test: str, tier: str, reason: str) -> str:
    return f"{tier:8}{test}  ({reason})"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--list", action="store_true", help="run nothing, and print each test's tier and the reason"
    )


def pytest_report_collectionfinish(config: pytest.Config, items: list[pytest.Item]) -> list[str]:
    return [format_tier(item.nodeid, *item.stash[TIER]) for item in items if config.getoption("list")]


def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Runs no test if the option --list is set."""
    return session.config.getoption("list") or None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    left_out = paths.read_left_out()
    for item in items:
        tier, _ = item.stash[TIER] = assign_tier(item)
        if tier != "quick":
            item.add_marker(tier)
        if tier == "release":
            item.add_marker("slow")
        for plugin, word in OPTIONAL_PLUGINS.items():
            if plugin in left_out and re.search(word, item.name):
                item.add_marker(pytest.mark.skip(left_out[plugin]))
