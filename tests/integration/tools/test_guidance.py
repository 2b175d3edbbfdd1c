# SPDX-License-Identifier: Apache-2.0
"""The help, the suggestions and the first log lines guide a newcomer."""

import contextlib
import json
import os
import pty
import re
import subprocess
from concurrent import futures

import grpc
import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.ctl import ctl, run_keywayctl


def run_keywayd(*flags):
    return subprocess.run([paths.KEYWAYD, *flags], capture_output=True, text=True, timeout=60)


def test_help_lists_each_command_once_in_a_group():
    text = run_keywayctl("--help").stdout
    sections = {
        title: re.findall(r"(?m)^ +([\w-]+)", body)
        for title, body in re.findall(r"(.+):\n((?:  .*\n)+)", text)
    }
    listed = [name for title, names in sections.items() if title.endswith("commands") for name in names]
    assert sorted(listed) == sorted(run_keywayctl("__complete").stdout.split())
    assert sections["Other commands"] == ["completion", "help", "options", "version"]
    assert len(sections["Examples"]) == 3
    assert sections["Connection flags"] == ["--endpoints", "--user", "--cacert", "--cert", "--key"]


@pytest.mark.parametrize(
    ("typed", "suggested"),
    [
        ("status", "endpoint status"),
        ("cluster status", "endpoint status --cluster"),
        ("backup x.db", "snapshot save"),
        ("delete k", "del"),
        ("set a b", "put"),
        ("finalize", "cluster finalize"),
    ],
)
def test_an_unknown_command_gets_the_right_suggestion(typed, suggested):
    assert f"Did you mean this?\n\tkeywayctl {suggested}\n" in run_keywayctl(*typed.split(), code=1).stderr


def test_the_flags_of_an_offline_restore_lead_to_that_command():
    assert "keywayctl restore --help" in run_keywayctl("restore", "x.db", "--data-dir=d", code=1).stderr
    assert "see `snapshot restore`" in run_keywayctl("restore", "--help").stdout


def test_keywayd_hides_internal_flags_and_points_to_etcd_flags():
    text = run_keywayd("--help").stdout
    assert "Internal" not in text and "--data-dir" in text and "--log-format" in text
    refused = run_keywayd("--listen-client-urls=http://127.0.0.1:1")
    assert refused.returncode == 2 and "put --etcd-flags first" in refused.stderr


def read_first_start(directory, *flags):
    """Starts a node on a terminal with the configuration that keywayd suggests. Returns its log until it is ready."""
    refused = run_keywayd()
    assert refused.returncode == 2
    config = re.sub(r":23\d\d", lambda _: f":{free_port()}", refused.stderr.split("\n\n")[1])
    (directory / "keyway.toml").write_text(config + '\n[log]\nsegment_bytes = "512KiB"\n')
    terminal, device = pty.openpty()
    command = [*DIE_WITH_PARENT, paths.KEYWAYD, "--config", "keyway.toml", *flags]
    with (
        subprocess.Popen(command, cwd=directory, stderr=device) as node,
        open(terminal) as output,
        contextlib.ExitStack() as stack,
    ):
        stack.callback(node.kill)
        os.close(device)
        lines = [next(output)]
        while "ready to serve client requests" not in lines[-1]:
            lines.append(next(output))
    return lines


def test_a_first_start_is_brief_on_a_terminal(tmp_path):
    text = "".join(line for line in read_first_start(tmp_path) if " INFO " in line)
    assert "leader_elected member=a " in text and "api_listening url=" in text
    assert not re.search(
        "defaults_derived|store_opened|log_recovered|upgrade_finalized|published|caller=", text
    )


def test_the_json_log_keeps_all_events_and_ids_and_adds_names(tmp_path):
    events = {line["msg"]: line for line in map(json.loads, read_first_start(tmp_path, "--log-format=json"))}
    assert {"defaults_derived", "store_opened", "log_recovered", "upgrade_finalized"} <= set(events)
    assert events["leader_elected"]["member"] == events["ready to serve client requests"]["member_id"]
    assert events["leader_elected"]["member_name"] == "a"


def test_peers_are_named_in_the_log(make_cluster):
    cluster = make_cluster(2, tls="0")
    a, b = cluster
    assert re.search(rf"(?m)peer_connected peer={cluster.member_id(b):x} .* peer_name=b$", a.log())


NO_REPORT = b"\x1a\x0b\x08\x01\x12\x01a\x1a\x04late"  # members { ID: 1, name: "a", error: "late" }
ONE_SETTING = b"\x12\x05\x0a\x03x.y"  # settings { name: "x.y" }


def list_settings(responses, code):
    methods = {"ListSettings": grpc.unary_unary_rpc_method_handler(lambda *_: responses.pop(0))}
    server = grpc.server(
        futures.ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("keywaypb.Settings", methods)]
    )
    flags = [f"--endpoints=127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}", "--dial-timeout=0"]
    server.start()
    try:
        return run_keywayctl(*flags, "--command-timeout=60s", "settings", "list", "-w", "json", code=code)
    finally:
        server.stop(0)


def test_settings_list_is_never_empty_because_reports_are_late():
    assert json.loads(list_settings([NO_REPORT, ONE_SETTING], 0).stdout) == {"settings": [{"name": "x.y"}]}
    failed = list_settings([NO_REPORT] * 5, 1)
    assert failed.stdout == ""
    assert "no member reported its settings" in failed.stderr and "a is not listed: late" in failed.stderr


def test_a_cluster_that_never_had_a_quorum_is_not_healthy(make_cluster):
    node = next(iter(make_cluster(3, start=False, tls="0")))
    node.launch()
    wait_until("the client port", lambda: "api_listening" in node.log())

    error = ctl("endpoint", "health", "--cluster", "--command-timeout=60s", node=node, code=1)

    assert "Start a majority" in error


def test_a_name_that_is_too_long_is_refused_with_the_limit(make_cluster):
    node = make_cluster(1, of="keyway", tls="0").one
    for command in (("user", "add", "--no-password"), ("role", "add")):
        assert "the name has 1025 bytes, and the limit is 1024" in ctl(
            *command, "n" * 1025, node=node, code=1
        )
        ctl(*command, "n" * 1024, node=node)
