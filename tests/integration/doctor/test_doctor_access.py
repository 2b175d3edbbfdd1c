# SPDX-License-Identifier: Apache-2.0
"""`doctor` works without a quorum for each kind of login, and says what to do if it cannot begin."""

import pathlib
from typing import Any

import pytest

from harness import oidc, webhook
from harness.auth import log_in
from harness.cluster import add_member, wait_until
from harness.ctl import run_ctl, run_keywayctl
from harness.doctor import diagnose
from harness.fault_matrix import Scene
from harness.fault_matrix.scene import add_lines
from harness.leaks import FAULTY_ADDRESS
from harness.oidc_users import STATIC, enable_auth, static_section

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]


def check_password(login: dict[str, Any]) -> dict[str, Any]:
    return {"allow": (login["name"], login["password"]) == ("ada", "secret"), "groups": ["dev"]}


def test_every_kind_of_login_diagnoses_a_lost_quorum(label: str, tmp_path: pathlib.Path) -> None:
    with Scene(label) as scene:
        key = oidc.Key(tmp_path, "key")
        directory = scene.enter_context(webhook.Service(check_password))
        survivor, *victims = cluster = scene.make_tls_cluster(3)
        for node in cluster:
            add_lines(node, *static_section(tmp_path, key), *directory.make_section(group_roles=["dev=a"]))
        scene.start()
        scene.run_ctl("limit", "set", f"--address={FAULTY_ADDRESS}", "--block")
        enable_auth(survivor)
        token = wait_until("a login", lambda: log_in(survivor, "bob", "secret"))

        def present(common_name: str) -> list[str]:
            return [
                f"--endpoints={survivor.client_url}",
                *cluster.pki.client_files(common_name).ctl_arguments(),
            ]

        unknown = present("nobody")
        logins = {
            "root's password": [*unknown, "--user=root:secret"],
            "root's certificate": present("root"),
            "a password": [*unknown, "--user=bob:secret"],
            "a certificate": present("bob"),
            "an earlier token": [*unknown, f"--auth-jwt-token={token}"],
            "a directory's password": [*unknown, "--user=ada:secret"],
            "single sign-on": [*unknown, f"--auth-jwt-token={key.issue(STATIC)}"],
        }
        for node in victims:
            node.kill()

        causes = {("no_quorum", "cluster"), ("member_down", "b"), ("member_down", "c")}
        for kind, flags in logins.items():

            def read_findings(flags: list[str] = flags) -> Any:
                diagnosis = diagnose(*flags)
                if diagnosis.list_causes() != {*causes, ("client_blocked", "cluster")}:
                    raise ValueError(f"doctor says {diagnosis.findings}")
                return diagnosis.findings

            findings = wait_until(f"doctor works with {kind}", read_findings, interval=0.5)
            assert findings[0]["name"] == "no_quorum"
            assert (FAULTY_ADDRESS in str(findings)) == kind.startswith("root"), f"{kind}: {findings}"

        forged = oidc.Key(tmp_path, "forged").issue(STATIC, header={"kid": key.kid})
        for login in ("--user=root:wrong", "--user=ada:wrong", f"--auth-jwt-token={forged}"):
            done = run_keywayctl(*unknown, login, "doctor", code=None)
            assert done.returncode != 0 and FAULTY_ADDRESS not in done.stdout + done.stderr, login


def test_doctor_says_what_to_do_if_no_endpoint_lists_the_members(make_cluster: Any) -> None:
    cluster = make_cluster(1, tls="0")
    node, learner = cluster.one, add_member(cluster, "b").launch()

    def wait_for_hint(member: Any, hint: str) -> None:
        def has_hint() -> bool:
            done = run_ctl(member, "doctor", code=None)
            return done.returncode != 0 and hint in done.stderr

        wait_until(f"doctor advises {hint}", has_hint, interval=0.2)

    wait_for_hint(learner, "name a voter in --endpoints")
    enable_auth(node)
    wait_for_hint(node, "--user=NAME")
    node.kill()
    wait_for_hint(node, "`journalctl -u keyway`")
