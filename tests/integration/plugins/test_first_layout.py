# SPDX-License-Identifier: Apache-2.0
"""An API plugin that was built with the first layout of ABI 1.0 runs through the host's adapter."""

import re
import subprocess

import pytest
from abi.promise import sdk_history

from harness import paths
from harness.client import rpc
from harness.cluster import wait_until

ABI = paths.ROOT / "tests" / "abi"
SEEN = "ttl:600,count:1,records:0,watched:2,hashed:1,members:2,limit:1572864"


def witness_section(tmp_path, headers, user=""):
    library = tmp_path / "first.so"
    command = [
        "cc",
        "-std=gnu11",
        f"-I{sdk_history.check_out(headers, tmp_path / 'sdk') / 'include'}",
        "-fPIC",
        "-shared",
        "-pthread",
    ]
    subprocess.run([*command, "-o", library, ABI / "promise/first_layout_witness.c"], check=True)
    return ["[[api]]", f'plugin = "{library}"', f'user = "{user}"']


def verdict(node):
    return wait_until(
        "the plugin's verdict",
        lambda: re.search(r"witness_(saw|refused).*", node.log()),
    )[0]


@pytest.mark.parametrize(("headers", "check"), [("3d2d571", "off"), ("3d2d571", "full"), ("1.0", "off")])
def test_requests_replies_and_watches_work_in_both_layouts(make_cluster, tmp_path, headers, check):
    node = make_cluster(1, check=check, observers=witness_section(tmp_path, headers)).one

    assert SEEN in verdict(node)
    pair = node.client.get(b"witness").kvs[0]
    assert (pair.value, pair.lease) == (b"seen", 77)
    assert ("plugin_unchecked" in node.log()) == (check == "full")
    assert node.stop() == 0


@pytest.mark.parametrize(
    ("user", "expected"),
    [("root", SEEN), ("guest", "permission denied"), ("", "user name is empty")],
)
def test_the_principal_is_authorized_as_a_user(make_cluster, tmp_path, user, expected):
    cluster = make_cluster(1, tls="0")
    node = cluster.one
    for name in ("root", "guest"):
        node.client.Auth.UserAdd(rpc.AuthUserAddRequest(name=name, options={"no_password": True}))
    node.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    node.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    assert node.stop() == 0

    cluster.options["observers"] = witness_section(tmp_path, "3d2d571", user)
    node.launch()

    assert expected in verdict(node)
    assert node.stop() == 0
