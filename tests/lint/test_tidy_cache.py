# SPDX-License-Identifier: Apache-2.0
"""The cache may skip a run of clang-tidy only if that run would find nothing."""

import shutil

import pytest
from tidy_cache import TidyCache


@pytest.fixture
def clone(tmp_path):
    (tmp_path / "clone").mkdir()
    (tmp_path / "clone/a.cc").write_text("source")
    (tmp_path / "clone/a b.h").write_text("header")
    return tmp_path / "clone"


def check(root, findings, settings="-O2", reported=("a.cc",), inputs="{0}/a.cc \\\n {0}/a\\ b.h"):
    def run(folder):
        (folder / "a.d").write_text("a.o: " + inputs.format(root))
        return findings

    cache = TidyCache(root, [root / name for name in reported], root.parent / "cache")
    return cache.check(f"{settings} -I{root}", run)


def test_another_clone_skips_a_clean_run(clone):
    check(clone, "")
    assert check(shutil.copytree(clone, clone.with_name("second")), "it ran") == ""


def test_a_run_with_findings_or_without_known_inputs_is_repeated(clone):
    check(clone, "finding")
    assert check(clone, "finding") == "finding"
    check(clone, "", inputs="")
    assert check(clone, "finding") == "finding"


def test_every_input_counts(clone):
    check(clone, "")
    assert check(clone, "finding", settings="-O0") == "finding"
    assert check(clone, "finding", reported=("a.cc", "a b.h")) == "finding"
    (clone / "a b.h").write_text("changed")
    assert check(clone, "finding") == "finding"
