# SPDX-License-Identifier: Apache-2.0
"""Replays the manual's sessions on a real node, and compares the output with the page."""

import os
import re
import subprocess

import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.manual import read_blocks, read_steps
from harness.stalls import StallMeter

SEPARATOR = "--- next command ---"


@pytest.fixture
def replay(make_cluster, tmp_path):
    """replay(page, ...) runs the pages' commands in one shell, and returns everything that they print."""
    cluster = make_cluster(1, of="keyway", tls="0", start=False)
    node, meter = cluster.one, StallMeter(cluster)
    environment = {
        **os.environ,
        "PATH": f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}",
        "KEYWAYCTL_ENDPOINTS": node.endpoint,
    }

    def adapt(step, changes):
        command = step.command.replace("127.0.0.1:2379", node.endpoint).removeprefix("build/bin/")
        for pattern, replacement in changes.items():
            command = re.sub(pattern, replacement, command)
        if command.startswith("keywayctl watch"):  # A watch runs until it is stopped.
            return f"exec 3< <(exec {command}); head -n {len(step.output)} <&3; kill $!"
        return command

    def run(*pages, setup="", changes=None):
        steps = [step for page in pages for step in read_steps(page) if not step.command.startswith("make ")]
        assert steps
        script = setup + "".join(f"\necho '{SEPARATOR}'\n{adapt(step, changes or {})}" for step in steps)
        done = subprocess.run(
            ["bash", "-euc", script],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=120 * paths.SLOWNESS,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        for step, output in zip(steps, done.stdout.split(f"{SEPARATOR}\n")[1:], strict=True):
            if step.output is not None:
                lines = output.splitlines()
                notes = [line for line in lines if re.match("Note: .* of the last 5 minutes", line)]
                if notes and meter.excuses("a note of doctor"):
                    lines = [line for line in lines if line not in notes]
                assert lines == step.output, step.command
        return done.stdout

    with meter:
        cluster.start()
        wait_until("the first sample of the metrics", lambda: node.metric("etcd_server_has_leader"))
        yield run


def test_readme(replay):
    assert "Nothing is wrong." in replay("README.md")


def test_the_readme_configuration_uses_rocksdb_and_an_audit_log(tmp_path):
    port = str(free_port())
    example = read_blocks("README.md", "toml")[0]
    ports = {"2379": port, "2380": str(free_port())}
    (tmp_path / "keyway.toml").write_text(re.sub("2379|2380", lambda match: ports[match[0]], example))
    data = tmp_path / "keyway-rocksdb-data"
    put = [paths.KEYWAYCTL, f"--endpoints=127.0.0.1:{port}", "put", "greeting", "hello"]

    with subprocess.Popen([*DIE_WITH_PARENT, paths.KEYWAYD, "--config=keyway.toml"], cwd=tmp_path) as node:
        try:
            wait_until("the node serves", lambda: subprocess.run(put, check=False).returncode == 0)
            wait_until("the audit record", lambda: "greeting" in (data / "observer/audit.log").read_text())
        finally:
            node.kill()

    assert (data / "storage/db/CURRENT").exists()


def test_quick_start(replay):
    assert '"value":"cmVk"' in replay("docs/start/quick-start.md")  # The last value, "red", in base64.


def test_monitoring(replay):
    assert "etcd_server_has_leader 1" in replay("docs/operate/monitoring.md")


def test_compaction(replay):
    output = replay(
        "docs/operate/compaction.md",
        setup="keywayctl put a 1; keywayctl put a 2",
        changes={"keywayctl usage": r"\g<0> --sample=100ms"},
    )
    assert "compacted revision 3" in output


def test_runaway_client(replay):
    assert "│ /registry/events/ │" in replay("docs/operate/runaway-client.md")


def test_flight_recorder(replay):
    assert "cpu_cores" in replay("docs/operate/flight-recorder.md")


def test_settings(replay):
    assert "No option changed." in replay("docs/operate/settings.md")


def test_quotas(replay):
    assert "2 of 2" in replay("docs/operate/quotas.md")


def test_enabling_authentication(replay):
    output = replay(
        "docs/operate/authentication.md#Enable authentication",
        setup="keywayctl put /app/name keyway",
        changes={r"user add \w+": r"\g<0>:secret", "--user alice": "--user alice:secret"},
    )
    assert output.endswith("/app/name\nkeyway\n")
