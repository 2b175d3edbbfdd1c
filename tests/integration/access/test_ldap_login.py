# SPDX-License-Identifier: Apache-2.0
"""The example webhook-ldap, between a real slapd and a cluster, used with etcdctl."""

import signal
import subprocess
import tomllib

import pytest

from harness import paths, peers, slapd
from harness.auth import log_in, refusal
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.ctl import run_keywayctl
from harness.manual import read_blocks
from harness.oidc_users import DENIED, enable_auth, post, put
from harness.webhook import make_section

pytestmark = pytest.mark.usefixtures("keyway_only")

EXAMPLE = paths.ROOT / "sdk/examples/webhook-ldap"
PASSWORDS = {"ada": "of-ada", "root": "of-the-directory", "guest": "of-guest"}
GROUPS = {"dev": ["ada", "root"]} | {
    f"team-{number}-of-the-platform-department": ["ada"] for number in range(300)
}


def test_the_example_is_short():
    assert (EXAMPLE / "main.go").read_text().count("\n") < 100


@pytest.fixture
def directory(need, tmp_path):
    """Yields slapd's process and the example's socket."""
    program = need(peers.ldap_webhook)
    entries, path = slapd.format_entries(PASSWORDS, GROUPS), tmp_path / "s"
    entries = entries.replace("uid: ada\n", "uid: boss\nuid: ada\n")  # A second uid must not become the name.
    with (
        slapd.run_slapd(need(peers.slapd), tmp_path / "slapd", entries) as (server, url),
        subprocess.Popen([*DIE_WITH_PARENT, program, "-socket", path, "-ldap", url]) as service,
    ):
        try:
            wait_until("the service listens", path.exists)
            yield server, path
        finally:
            service.kill()


@pytest.mark.slow
def test_directory_users_log_in_with_etcdctl(make_cluster, need, directory):
    server, path = directory
    options = tomllib.loads(read_blocks("docs/extend/webhook.md", "toml")[0])["auth"][1]
    del options["plugin"]
    section = make_section(
        "auth", **options | {"socket": path, "group_roles": ["dev=a"], "login_timeout": "1m"}
    )
    node = enable_auth(make_cluster(1, tls="0", check="cheap", observers=section).one)

    def etcdctl(user, *words):
        flags = [
            f"--endpoints={node.endpoint}",
            f"--user={user}",
            "--dial-timeout=60s",
            "--command-timeout=60s",
        ]
        done = subprocess.run(
            [need(peers.etcdctl), *flags, *words], capture_output=True, text=True, timeout=150
        )
        return done.stdout + done.stderr

    assert "OK\n" in etcdctl("ada:of-ada", "put", "a", "1")
    assert DENIED in etcdctl("ada:of-ada", "put", "b", "1")
    assert post(node, "/v3/keyway/whoami", {}, log_in(node, "ADA", "of-ada"))[1]["user"] == "ldap:ada"
    for user in ("ada:wrong", "nobody:of-ada", "a*:of-ada", "root:of-the-directory"):
        assert "authentication failed" in etcdctl(user, "put", "a", "2"), user
    assert "no rule in group_roles" in etcdctl("guest:of-guest", "put", "a", "2")
    assert "authentication failed" in refusal(log_in, node, "ada", "")
    tests = ["--only=AuthenticatorLogin.*", "--login=ada:of-ada", f"--option=socket={path}"]
    assert (
        "3 passed"
        in run_keywayctl("plugin", "test", paths.BUILD / "lib/keyway/plugins/webhook.so", *tests).stdout
    )

    session = log_in(node, "ada", "of-ada")
    server.send_signal(signal.SIGSTOP)
    settings = [f"--endpoints={node.endpoint}", "--user=root:secret", "settings"]
    run_keywayctl(*settings, "set", "webhook.login_timeout", "200ms")
    wait_until("the new deadline applies", lambda: "name=webhook.login_timeout" in node.log())
    assert "did not answer in time" in refusal(log_in, node, "ada", "of-ada")
    assert put(node, session) == "OK"
    assert "OK\n" in etcdctl("root:secret", "put", "b", "1")
    server.send_signal(signal.SIGCONT)
    run_keywayctl(*settings, "reset", "webhook.login_timeout")
    node.wait_for_log("name=webhook.login_timeout old=200ms")
    assert "OK\n" in etcdctl("ada:of-ada", "put", "a", "3")
