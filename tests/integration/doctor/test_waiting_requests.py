# SPDX-License-Identifier: Apache-2.0
"""The log and `doctor` count the waits before the kernel, and name the limit or the plugin that causes them."""

import re

import pytest

from harness.auth import enable_auth
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import run_ctl
from harness.doctor import wait_for_doctor
from harness.faulty_plugin import build_faulty_plugin

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]


def wait_for_line(node, pattern):
    return wait_until(f"the log has {pattern}", lambda: re.search(pattern, node.log()))


def test_a_limit_that_delays_requests_is_named(make_cluster):
    node = make_cluster(1, tls="0").one
    run_ctl([node], "limit", "set", "--prefix=/app/", "--bytes=1B")
    wait_until("the rule", lambda: node.metric("keyway_admission_rules") == 1)
    node.client.put(b"/app/debt", bytes(3000))
    call = node.client.channel.unary_unary("/etcdserverpb.KV/Range", rpc.RangeRequest.SerializeToString)
    waiting = call.future(rpc.RangeRequest(key=b"/app/key"), timeout=120)

    with pytest.raises(grpc.RpcError):
        node.client.put(b"/app/key", b"v", timeout=1)
    wait_for_line(node, r"slow_request kind=put took_ms=\d{3,} longest_phase=inbox .* code=4")
    assert "because of the limit for prefix=/app/" in wait_for_doctor(node, "requests_delayed")

    run_ctl([node], "limit", "set", "--prefix=/app/", "--bytes=1B", "--expires=1h")
    assert "requests_delayed" not in wait_for_doctor(node, "because of the temporary limit for prefix=/app/")

    run_ctl([node], "limit", "remove", "--prefix=/app/")
    waiting.result()
    wait_for_line(node, r"slow_request kind=range took_ms=\d{4,} longest_phase=inbox .* code=0")


@pytest.mark.parametrize(
    ("section", "function", "level"),
    [
        ("auth", "authenticator.authenticate", "cheap"),
        ("admission", "admission.authorize", "off"),
        *(
            pytest.param(*row, marks=pytest.mark.release)
            for row in (
                ("auth", "authenticator.authenticate", "off"),
                ("auth", "authenticator.authenticate", "full"),
                ("admission", "admission.authorize", "cheap"),
                ("admission", "admission.authorize", "full"),
            )
        ),
    ],
)
def test_a_lost_completion_names_its_plugin(make_cluster, tmp_path, section, function, level):
    interface = "KW_AUTHENTICATOR" if section == "auth" else "KW_ADMISSION"
    library = build_faulty_plugin(tmp_path, interface, "-DLOSES_COMPLETIONS")
    node = make_cluster(1, tls="0", check=level).one
    enable_auth(node.client)
    assert node.stop() == 0
    node.close_client()
    node.cluster.options["observers"] = [f"[[{section}]]", f'plugin = "{library}"']
    node.wrapper = ["env", "FAULT_IN_POLICY=1"]
    since = len(node.log())
    node.launch().wait_for_log("ready to serve client requests", since)

    credential = "--auth-jwt-token=unknown" if section == "auth" else "--user=alice:of alice"
    run_ctl([node], credential, "--command-timeout=1s", "put", "a", "1", code=1)
    wait_for_line(node, r"slow_request kind=(refused|put) took_ms=\d{3,}")
    wait_for_line(node, f"plugin_call_slow plugin=faulty function={function} waits_for=completion")
    wait_until(
        "doctor names the plugin",
        lambda: (
            f"the plugin faulty 1.2.3 in {function}"
            in run_ctl([node], "--user=root:of root", "doctor", code=None).stdout
        ),
    )
    node.kill()
