# SPDX-License-Identifier: Apache-2.0
"""The validator and the host against the defects of faulty_policy.c."""

import json
import pathlib
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.cluster import wait_until
from harness.oidc_users import outcome

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(paths.SANITIZED), reason="the plugin is not built with sanitizers"),
]


@pytest.fixture(scope="module")
def library(kind: str, tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    built = tmp_path_factory.mktemp("policy") / "faulty-policy.so"
    source = paths.ROOT / "tests/integration/plugins/faulty_policy.c"
    flags = ["-shared", "-fPIC", "-fvisibility=hidden", "-pthread", f"-I{paths.ROOT}/sdk/include"]
    subprocess.run(["gcc", *flags, source, "-o", built], check=True)
    return built


def validate(library: pathlib.Path, bug: str, only: str) -> set[str]:
    """Returns the verdicts of the selected tests."""
    command = [paths.KEYWAYCTL, "plugin", "test", library, "--json", f"--option=bug={bug}", f"--only={only}"]
    done = subprocess.run(
        command, cwd=library.parent, capture_output=True, text=True, timeout=300, check=False
    )
    return {test["verdict"] for test in json.loads(done.stdout)["tests"]}


def test_a_correct_policy_passes(library: pathlib.Path) -> None:
    assert validate(library, "none", "Admission.*") == {"passed"}
    assert validate(library, "none", "Node.*") == {"passed"}


@pytest.mark.parametrize(
    ("bug", "test"),
    [
        ("checks_the_first_access", "DeniesEveryRequestThatContainsADeniedAccess"),
        ("ignores_ranges", "DeniesEveryRequestThatContainsADeniedAccess"),
        ("allows_watches", "DeniesEveryRequestThatContainsADeniedAccess"),
        ("keeps_the_query", "CopiesTheQueryAndDecidesAlikeOnAllThreads"),
        ("blocks", "AnswersEveryQuestionWithoutBlocking"),
        ("answers_twice", "KeepsTheContract"),
        ("forgets_to_answer", "KeepsTheContract"),
    ],
)
def test_the_validator_finds_the_defect(library: pathlib.Path, bug: str, test: str) -> None:
    assert validate(library, bug, f"Admission.{test}") == {"failed"}


def test_the_host_refuses_a_request_whose_decision_is_late(library: pathlib.Path, make_cluster: Any) -> None:
    section = ["[[admission]]", f'plugin = "{library}"', 'bug = "answers_at_stop"']
    node = make_cluster(1, start=False, tls="0", observers=section).one.launch()
    wait_until(
        "the member has a leader", lambda: node.client.status().leader and "ready to serve" in node.log()
    )
    assert "faulty-policy gave no decision: it did not answer in time" in outcome(
        node.client.put, b"k", b"v", 60
    )
    assert node.stop() == 0
    node.cluster.options["observers"] = []
    node.start()
    assert node.client.get(b"k").count == 0
