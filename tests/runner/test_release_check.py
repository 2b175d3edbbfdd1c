# SPDX-License-Identifier: Apache-2.0
"""The release check resumes, and its page hides no failure. A small Makefile stands for the real one."""

import os
import re
import subprocess

import pytest

from harness import paths
from runner.release_check import MARKER, STEPS, ReleaseCheck, list_settings
from runner.report import Report

MAKEFILE = """
sim fuzz:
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


def commit(root):
    script = "git add . && git -c user.name=test -c user.email=test@localhost commit -qm change && git rev-parse HEAD"
    return subprocess.check_output(["sh", "-c", script], cwd=root, env=PLAIN, text=True)[:8]


@pytest.fixture
def check(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/stability.md").write_text(f"Labels\n{MARKER}outdated\n")
    (tmp_path / "Makefile").write_text(MAKEFILE)
    (tmp_path / ".gitignore").write_text("build\n")
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, env=PLAIN, check=True)
    commit(tmp_path)
    return ReleaseCheck(tmp_path)


def list_done(check):
    return set(STEPS) - set(check.list_open_steps())


def test_only_a_full_pass_on_the_same_sources_is_skipped(check, tmp_path):
    assert not check.run(["asan", "sim"], PLAIN)
    assert check.run(["fuzz"], {**PLAIN, "SECONDS": "5"})
    commit(tmp_path)  # Only the page has changed.
    assert list_done(check) == {"sim"}

    (tmp_path / "new.cc").touch()
    assert check.run(["fuzz"], PLAIN)
    assert "-dirty" in check.write_page()
    assert not list_done(check)
    commit(tmp_path)
    assert not list_done(check)


def test_the_page_names_every_shortcoming(check, tmp_path):
    assert "has not run" in check.write_page()
    head = commit(tmp_path)
    check.run(["sim", "fuzz"], FAILING)
    check.run(["sim"], PLAIN)
    check.run(["coverage"], {**PLAIN, "TIER": "quick"})

    page = (tmp_path / "docs/stability.md").read_text()
    assert page.startswith(f"Labels\n{MARKER}\n| Step ")
    assert dict(re.findall(rf"\| `(.*?)` \| {head} \| [\d.]+ \| (.*) \|", page)) == {
        "sim": "passed (earlier failures: 1)",
        "fuzz": "FAILED",
        "coverage": "passed, shortened or changed by `TIER=quick`",
    }
    assert set(re.findall("`(.*?)`", page.partition("Not run:")[2])) == set(STEPS) - {
        "sim",
        "fuzz",
        "coverage",
    }
    assert "87.5 % of lines and 75.0 % of branches" in page
    check.run(["coverage"], FAILING)
    assert "Coverage: not measured." in check.write_page()


def test_an_interrupted_step_replaces_its_earlier_result(check, monkeypatch, tmp_path):
    call = subprocess.call

    def interrupt_make(command, **options):
        if command[0] == "make":
            raise KeyboardInterrupt
        return call(command, **options)

    check.run(["sim"], PLAIN)
    monkeypatch.setattr(subprocess, "call", interrupt_make)
    with pytest.raises(KeyboardInterrupt):
        check.run(["sim"], PLAIN)
    assert "unfinished" in (tmp_path / "docs/stability.md").read_text()
    assert not list_done(check)


def test_settings_are_the_differences_from_a_full_run():
    harmless = {"HOME": "/home", "ARGS": "", "KEYWAY_TEST_DISK": "1", "KEYWAY_RELEASE_28071D33": "/opt/old"}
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


def test_an_edit_during_a_step_is_reported(check, capsys):
    check.run(["sim", "mutants"], PLAIN)
    assert check.read_records()["mutants"].commit.endswith("-dirty")
    assert "sim" in capsys.readouterr().out.partition("Not passed")[2].split()


def test_make_cannot_ignore_a_failure(check):
    assert not check.run(["sim"], {**PLAIN, "MAKEFLAGS": "ik -- FAIL=1"})
