# SPDX-License-Identifier: Apache-2.0
"""The release check resumes, and its page hides no failure. A small Makefile stands for the real one."""

import os
import re
import subprocess

import pytest

from harness import paths
from harness.build_label import ignore_result_edits
from runner import release_changes
from runner.release_check import MARKER, STEPS, ReleaseCheck, UncommittedChangesError, list_settings
from runner.report import Report

MAKEFILE = """
PACKAGES_BUILD := cmake \\
\tlibssl-dev
PACKAGES_ARM64 := qemu
PACKAGES_TEST := curl
sim fuzz soak-rocksdb:
\ttest -z "$(FAIL)"
test-all:
\tcp build/skips $(RELEASE_CHECK_SKIPS)
mutants:
\ttouch edited.cc
coverage: sim
\tmkdir -p build/coverage; printf 'host 1 1.0 %% 2 2.0 %%\\ntotal 8 87.5 %% 4 75.0 %%\\n' >build/coverage/coverage.txt
"""
PLAIN = {"PATH": os.environ["PATH"]}
FAILING = {**PLAIN, "FAIL": "1"}
PLATFORMS = set(release_changes.PLATFORMS)
DEFAULT_STEPS = set(STEPS) - PLATFORMS - {"soak-rocksdb"}


def commit(root):
    script = "git add . && git -c user.name=test -c user.email=test@localhost commit -qm change && git rev-parse HEAD"
    return subprocess.check_output(["sh", "-c", script], cwd=root, env=PLAIN, text=True)[:8]


def append(root, name, text="changed\n"):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    with (root / name).open("a") as file:
        file.write(text)


def read_rows(root):
    """Returns the result, the shortening and the change of the product for each step on the page."""
    rows = re.findall(r"(?m)^\| `(.*?)` \| (.*) \|$", (root / "docs/stability.md").read_text())
    assert tuple(step for step, _ in rows) == STEPS
    return {step: cells.split(" | ")[:3] for step, cells in rows}


@pytest.fixture
def check(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/stability.md").write_text(f"Labels\n{MARKER}outdated\n")
    (tmp_path / "Makefile").write_text(MAKEFILE)
    (tmp_path / ".gitignore").write_text("build\n")
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, env=PLAIN, check=True)
    append(tmp_path, "lib/CMakeLists.txt", "find_package(ZLIB)\nadd_compile_options(-Wall)\n")
    return ReleaseCheck(tmp_path, previous_release=commit(tmp_path))


def list_done(check):
    return DEFAULT_STEPS - set(check.list_open_steps())


def test_only_a_full_pass_on_the_same_sources_is_skipped(check, tmp_path):
    assert not check.run(["asan", "sim"], PLAIN)
    assert check.run(["fuzz"], {**PLAIN, "SECONDS": "5"})
    commit(tmp_path)  # Only the page has changed.
    assert list_done(check) == {"sim"}

    (tmp_path / "new.cc").touch()
    assert not list_done(check)
    commit(tmp_path)
    assert not list_done(check)


@pytest.mark.parametrize("name", ["Makefile", "new.cc", "docs/new.md"])
def test_uncommitted_changes_are_refused(check, tmp_path, name):
    append(tmp_path, name)
    with pytest.raises(UncommittedChangesError, match=f"(?s)Commit or remove.*{name}"):
        check.run(["sim"], PLAIN)
    assert not check.read_records()


def test_the_files_that_the_check_rewrites_do_not_block_it(check, tmp_path):
    for pathspec in release_changes.RESULTS:
        names = release_changes.run_git(paths.ROOT, "ls-files", pathspec).splitlines()
        assert names, pathspec
        for name in names:
            append(tmp_path, name, "[]\n")
    assert check.run(["sim"], PLAIN)
    assert list_done(check) == {"sim"}


def test_the_page_names_every_shortcoming(check, tmp_path):
    check.run(["sim", "fuzz"], FAILING)
    check.run(["sim"], PLAIN)
    check.run(["coverage"], {**PLAIN, "TIER": "quick"})

    page, rows = (tmp_path / "docs/stability.md").read_text(), read_rows(tmp_path)
    assert page.startswith(f"Labels\n{MARKER}\n| Step ")
    assert rows.pop("sim") == ["passed", "no", "no"]
    assert check.read_records()["sim"][0].earlier_failures == 1
    assert rows.pop("fuzz") == ["failed", "no", "no"]
    assert rows.pop("coverage") == ["passed", "yes: `TIER=quick`", "no"]
    for step, (result, *_) in rows.items():
        assert re.fullmatch("not run" if step in DEFAULT_STEPS else "skipped: .+", result)
    assert "87.5 % of lines and 75.0 % of branches" in page
    check.run(["coverage"], FAILING)
    assert "Coverage: not measured." in check.write_page()


def read_runs(root, step):
    """Returns the step's last result, its shortening, and the result of its last full run."""
    (row,) = re.findall(rf"(?m)^\| `{step}` \| (.*) \|$", (root / "docs/stability.md").read_text())
    result, shortened, *_, full_run = row.split(" | ")
    return [result, shortened, full_run.split()[0]]


def test_a_repetition_hides_neither_the_full_run_nor_a_failure(check, tmp_path):
    check.run(["sim"], FAILING)
    append(tmp_path, "kernel/fix.cc")
    commit(tmp_path)
    check.run(["sim"], {**PLAIN, "ARGS": "--seed 7"})
    check.run(["sim"], {**PLAIN, "SECONDS": "5"})

    assert read_runs(tmp_path, "sim") == ["passed after a failure", "yes: `SECONDS=5`", "failed"]
    assert [run.settings for run in check.read_records()["sim"]] == [[], ["ARGS=--seed 7"], ["SECONDS=5"]]
    assert not list_done(check)
    check.run(["sim"], PLAIN)
    assert read_runs(tmp_path, "sim") == ["passed", "no", "passed"]


def test_a_shortened_failure_stays_on_the_page(check, tmp_path):
    check.run(["sim"], {**FAILING, "SECONDS": "9"})
    check.run(["sim"], {**PLAIN, "SECONDS": "5"})

    assert read_runs(tmp_path, "sim") == ["passed after a failure", "yes: `SECONDS=5`", "none"]


def test_only_a_repetition_that_fails_reopens_a_step(check):
    check.run(["sim"], PLAIN)
    check.run(["sim"], {**PLAIN, "SECONDS": "5"})
    assert list_done(check) == {"sim"}
    check.run(["sim"], {**FAILING, "ARGS": "--seed 7"})
    assert not list_done(check)
    check.run(
        ["sim"], {**PLAIN, "ARGS": "--seed 8"}
    )  # The sources are the same, so nothing has fixed the failure.
    assert not list_done(check)


def test_a_clone_resumes_the_check(check, tmp_path):
    check.run(["sim"], PLAIN)
    release = commit(tmp_path)
    clone = tmp_path / "build" / "clone"
    subprocess.run(["git", "clone", "-q", tmp_path, clone], env=PLAIN, check=True)

    resumed = ReleaseCheck(clone, previous_release=release)
    assert list_done(resumed) == {"sim"}
    assert resumed.write_page() == check.write_page()


def test_a_skipped_step_runs_if_it_is_named(check, tmp_path):
    assert check.run(["soak-rocksdb"], PLAIN)
    assert read_rows(tmp_path)["soak-rocksdb"][0] == "passed"


@pytest.mark.parametrize(
    ("names", "answer"),
    [
        (["kernel/raft/raft.cc"], "yes"),
        (["packaging/debian/rules"], "yes"),
        (["sdk/cpp/keyway/testing/kernel.hpp"], "yes"),
        (["tests/run.py", "docs/a.svg", "kernel/README.md", "host/a/a_test.cc", "lib/a/testing/a.h"], "no"),
    ],
)
def test_the_page_says_whether_the_product_has_changed(check, tmp_path, names, answer):
    check.run(["sim"], PLAIN)
    for name in names:
        append(tmp_path, name)
    commit(tmp_path)
    check.write_page()
    assert read_rows(tmp_path)["sim"] == ["passed", "no", answer]


@pytest.mark.parametrize(
    ("name", "text", "steps"),
    [
        ("lib/CMakeLists.txt", "add_library(log-files new.cc)", set()),
        ("host/CMakeLists.txt", "find_package(ZLIB)", set()),
        ("Makefile", "PACKAGES_TEST += jq", set()),
        ("lib/CMakeLists.txt", "find_package(Boost)", PLATFORMS),
        ("lib/CMakeLists.txt", "add_compile_options(-march=native)", PLATFORMS),
        ("cmake/KeywayDependencies.cmake", "set(a b)", PLATFORMS),
        ("Makefile", "PACKAGES_BUILD += libz-dev", PLATFORMS),
        ("Makefile", "define compile\n\tcmake -DCMAKE_CXX_FLAGS=-O0\nendef", PLATFORMS),
        ("lib/CMakeLists.txt", "option(KEYWAY_UNITY unity OFF)", PLATFORMS),
        ("Makefile", "PACKAGES_ARM64 += jq", {"image-arm64"}),
        ("packaging/arm64/toolchain.cmake", "set(a -mcpu=b)", {"image-arm64"}),
        ("tests/fresh-root.sh", "true", {"test-debian13"}),
    ],
)
def test_another_platform_is_checked_only_if_its_build_has_changed(check, tmp_path, name, text, steps):
    append(tmp_path, name, text)
    commit(tmp_path)
    assert set(check.list_open_steps()) == DEFAULT_STEPS | steps


def test_the_rules_name_existing_files_and_variables():
    makefile = (paths.ROOT / "Makefile").read_text()
    for files, variables in release_changes.PLATFORMS.values():
        assert all((paths.ROOT / file).exists() for file in (*release_changes.SHARED_BUILD_FILES, *files))
        assert all(f"\n{name} " in makefile for name in variables)


def test_an_interrupted_step_is_open_and_keeps_its_earlier_result(check, monkeypatch, tmp_path):
    call = subprocess.call

    def interrupt_make(command, **options):
        if command[0] == "make":
            # A killed check writes nothing more.
            assert read_runs(tmp_path, "sim") == ["unfinished", "no", "passed"]
            raise KeyboardInterrupt
        return call(command, **options)

    check.run(["sim"], PLAIN)
    monkeypatch.setattr(subprocess, "call", interrupt_make)
    with pytest.raises(KeyboardInterrupt):
        check.run(["sim"], PLAIN)
    assert "unfinished" in (tmp_path / "docs/stability.md").read_text()
    assert not list_done(check)


def test_settings_are_the_differences_from_a_full_run():
    harmless = {"HOME": "/home", "ARGS": "", "KEYWAY_TEST_DISK": "1", "KEYWAY_RELEASE_30D4AB45": "/opt/old"}
    changed = {"KEYWAY_KUBEADM": "", "KEYWAY_BUILD": "/opt/new"}
    assert list_settings(harmless | changed) == ["KEYWAY_BUILD=PATH", "KEYWAY_KUBEADM="]


def test_every_step_is_a_target():
    assert set(STEPS) <= set(re.findall(r"(?m)^([\w-]+):", (paths.ROOT / "Makefile").read_text()))


def test_the_page_counts_unexpected_skips(check, tmp_path):
    (tmp_path / "build").mkdir()
    report = Report(skipped={"peer not available:\netcd": ["a", "b"], "there is none": ["c"]})
    report.append_unexpected_skips(tmp_path / "build/skips")
    check.run(["test-all"], PLAIN)
    assert "passed (skipped tests: 2)" in check.write_page()


def test_an_edit_during_a_step_voids_it_and_ends_the_check(check, tmp_path):
    with pytest.raises(UncommittedChangesError, match="edited"):
        check.run(["sim", "mutants", "fuzz"], PLAIN)
    rows = read_rows(tmp_path)
    assert [rows[step][0].split(":")[0] for step in ("sim", "mutants", "fuzz")] == [
        "passed",
        "void",
        "not run",
    ]
    assert not list_done(check)
    (tmp_path / "edited.cc").unlink()
    assert list_done(check) == {"sim"}
    assert not check.run(["mutants"], PLAIN)


def test_a_failed_step_stays_open_although_it_is_usually_skipped(check):
    assert not check.run(["soak-rocksdb"], FAILING)
    assert check.run(["soak-rocksdb"], {**PLAIN, "SECONDS": "1"})
    assert set(check.list_open_steps()) == DEFAULT_STEPS | {"soak-rocksdb"}


def test_a_change_of_the_manual_outdates_only_the_steps_that_use_it(check, tmp_path):
    append(tmp_path, "build/skips", "")
    assert check.run(["sim", "test-all"], PLAIN)
    assert list_done(check) == {"sim", "test-all"}
    append(tmp_path, "docs/install.md")
    commit(tmp_path)
    assert list_done(check) == {"sim"}


@pytest.mark.parametrize("flags", ["ik", "-i", "-n", "--dry-run"])
def test_make_cannot_ignore_a_failure(check, flags):
    assert not check.run(["sim"], {**PLAIN, "MAKEFLAGS": f"{flags} -- FAIL=1"})


def test_published_results_count_only_edited_sources_as_dirty(check, tmp_path):
    head = release_changes.run_git(tmp_path, "rev-parse", "--short=12", "HEAD")
    assert check.run(["sim"], PLAIN)
    assert ignore_result_edits(f"(commit {head}-dirty)", tmp_path) == f"(commit {head})"
    append(tmp_path, "lib/CMakeLists.txt")
    assert ignore_result_edits(f"(commit {head}-dirty)", tmp_path) == f"(commit {head}-dirty)"
