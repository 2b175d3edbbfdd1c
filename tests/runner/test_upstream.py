# SPDX-License-Identifier: Apache-2.0
"""The rules of `make test-upstream`, and the agreement of its records with the manual."""

import pytest
from upstream import results
from upstream.catalog import SUITES
from upstream.suite import (
    COMPATIBILITY_PAGE,
    Outcome,
    Server,
    Suite,
    list_problems,
    parse_go_output,
    run_suite,
)

PAGE = """
## Upstream tests that fail

| Suite | Tests | Reason |
| --- | --- | --- |
| `fake` | `TestListed`, `TestPart/listed`, `TestGlob*` | A reason. |
| `fake` | `TestWithoutReason` | |
| `other` | `TestOfOtherSuite` | A reason. |

## Next section

| `fake` | `TestElsewhere` | A reason. |
"""


class FakeSuite(Suite):
    """Takes each server's outcomes as words such as `FAIL:TestA/b`."""

    name, module = "fake", "example.com/fake"

    def __init__(self, keyway, etcd=""):
        self.words = {Server.KEYWAY: keyway.split(), Server.ETCD: etcd.split()}
        self.calls = []

    def read_version(self):
        return "1.0.0"

    def list_tests(self):
        return [word.partition(":")[2] for word in self.words[Server.KEYWAY] if "/" not in word]

    def run_tests(self, server, tests, logs):
        self.calls.append((server, list(tests)))
        return parse_go_output(
            "".join(f"  --- {word.replace(':', ': ')} (0.1s)\n" for word in self.words[server])
        )


def judge(suite, logs):
    return [
        problem.split()[0]
        for problem in list_problems(suite, run_suite(suite, suite.list_tests(), logs), PAGE)
    ]


def test_only_failures_run_on_etcd_and_nothing_runs_twice(tmp_path):
    suite = FakeSuite("PASS:A SKIP:B FAIL:C FAIL:D CRASH:E", etcd="FAIL:C PASS:D PASS:E")
    result = run_suite(suite, suite.list_tests(), tmp_path)

    assert suite.calls == [(Server.KEYWAY, list("ABCDE")), (Server.ETCD, list("CDE"))]
    assert (result.passed, result.skipped, result.failed_on_both) == (["A"], ["B"], ["C"])
    assert result.failed_only_on_keyway == {"D": ["D"], "E": ["E"]}


@pytest.mark.parametrize("outcomes", ["SKIP:A", "PASS:A SKIP:B SKIP:C", "PASS:A FAIL:B FAIL:C"])
def test_a_run_that_judges_few_tests_fails(tmp_path, outcomes):
    assert judge(FakeSuite(outcomes), tmp_path) != []


def test_another_failed_subtest_on_etcd_excuses_nothing(tmp_path):
    suite = FakeSuite("FAIL:A FAIL:A/x FAIL:A/y", etcd="FAIL:A FAIL:A/x PASS:A/y")
    assert judge(suite, tmp_path) == ["A/y"]


@pytest.mark.parametrize(
    ("failure", "is_listed"),
    [
        *((name, True) for name in ("TestListed", "TestListed/any", "TestPart/listed", "TestGlobal")),
        *((name, False) for name in ("TestListedToo", "TestPart", "TestPart/other", "TestWithoutReason")),
        *((name, False) for name in ("TestOfOtherSuite", "TestElsewhere")),
    ],
)
def test_a_failure_only_on_keyway_must_be_listed(tmp_path, failure, is_listed):
    test = failure.partition("/")[0]
    suite = FakeSuite(" ".join({f"FAIL:{test}", f"FAIL:{failure}"}), etcd=f"PASS:{test}")
    assert judge(suite, tmp_path) == ([] if is_listed else [failure])


def test_a_suite_that_must_pass_accepts_no_excuse(tmp_path):
    suite = FakeSuite("PASS:A SKIP:B FAIL:C FAIL:TestListed", etcd="FAIL:C PASS:TestListed")
    suite.must_pass = True
    assert judge(suite, tmp_path) == ["B", "C", "TestListed"]


def test_a_setup_in_which_everything_fails_is_not_accepted(tmp_path):
    assert judge(FakeSuite("FAIL:A", etcd="FAIL:A"), tmp_path)


def test_a_filtered_run_is_not_recorded(tmp_path):
    suite = FakeSuite("PASS:A PASS:B")
    part = results.Record("0123abcd", run_suite(suite, ["A"], tmp_path / "part"))
    full = results.Record("0123abcd", run_suite(suite, ["A", "B"], tmp_path / "full"))

    assert not results.save_record(part, tmp_path)
    assert "No full run" in results.format_table(["fake"], tmp_path)
    assert results.save_record(full, tmp_path)
    assert not results.save_record(part, tmp_path)
    assert "1.0.0 | 2 | 0 | 0 | 0 | 0123abcd |" in results.format_table(["fake"], tmp_path)


@pytest.mark.parametrize(
    ("suite", "status", "revision", "started_own_server", "outcome"),
    [
        ("storage", 0, None, True, Outcome.PASSED),
        ("storage", 0, None, False, Outcome.SKIPPED),
        ("storage", 1, None, True, Outcome.FAILED),
        ("kubernetes", 0, 2, False, Outcome.PASSED),
        ("kubernetes", 0, 1, True, Outcome.PASSED),
        ("kubernetes", 0, 1, False, Outcome.SKIPPED),
        ("kubernetes", 0, None, True, Outcome.FAILED),
        ("kubernetes", 1, 2, False, Outcome.FAILED),
    ],
)
def test_a_test_of_kubernetes_passes_only_if_it_used_a_store_that_survived(
    suite, status, revision, started_own_server, outcome
):
    output = f"--- PASS: TestA (0.1s)\nExit status of the test: {status}\n"
    if revision:
        output += f'Final status of the server: {{"header":{{"revision":"{revision}"}}}}\n'
    assert SUITES[suite]._judge("package.TestA", output, started_own_server) == {"package.TestA": outcome}


def test_the_manual_shows_the_records():
    assert results.PAGE.read_text() == results.format_page(SUITES)


@pytest.mark.parametrize("name", SUITES)
def test_the_manual_explains_every_recorded_failure(name):
    if record := results.read_record(name):
        assert record.result.version == SUITES[name].read_version(), "Run the suite again."
        assert list_problems(SUITES[name], record.result, COMPATIBILITY_PAGE.read_text()) == []
