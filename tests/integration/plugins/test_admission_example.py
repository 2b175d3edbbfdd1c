# SPDX-License-Identifier: Apache-2.0
"""The plugin of docs/extend/admission.md, built with the installed SDK and run in a node."""

import os
import shlex
import shutil
import subprocess

import pytest

from harness import paths
from harness.busy_machine import LOW_PRIORITY
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.compiler_cache import make_cache_variables
from harness.manual import read_blocks, read_steps
from harness.versions import run_ctl

PAGE = "docs/extend/admission.md#Refuse invalid JSON"
DELAY_SECTION = "docs/extend/admission.md#Pass, delay or refuse with `admit`"
EXAMPLE = paths.ROOT / "sdk" / "examples" / "admission-json"


@pytest.fixture(scope="module")
def library(kind, sdk, tmp_path_factory):
    """The guide's plugin, with the guide's line that delays each request once."""
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    folder = shutil.copytree(EXAMPLE, tmp_path_factory.mktemp("admission") / "example")
    source, delay = (EXAMPLE / "plugin.cc").read_text(), *read_blocks(DELAY_SECTION, "cpp")
    signature = "kw_admission_verdict*, kw_error* error) {\n"
    assert source.count(signature) == 1
    extended = source.replace(signature, f"kw_admission_verdict* verdict, kw_error* error) {{\n{delay}\n")
    (folder / "plugin.cc").write_text(extended)
    flags = {"asan": "-fsanitize=address,undefined", "tsan": "-fsanitize=thread"}.get(paths.SANITIZED, "")
    environment = {**os.environ, "CMAKE_PREFIX_PATH": str(sdk), "CXXFLAGS": flags}
    environment |= make_cache_variables(tmp_path_factory.getbasetemp())
    for command in ([*LOW_PRIORITY, "cmake", "-B", "build"], [*LOW_PRIORITY, "cmake", "--build", "build"]):
        done = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, timeout=300, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
    return folder / "build" / "admission-json.so"


def test_the_example_passes_delays_and_refuses(make_cluster, library):
    section = read_blocks(PAGE, "toml")[0].replace("/path/to/admission-json.so", str(library))
    node = make_cluster(1, of="keyway", tls="0", observers=[section]).one
    for step in read_steps(PAGE):
        code = 1 if step.output[0].startswith("Error") else 0
        assert run_ctl(node.endpoint, *shlex.split(step.command)[1:], code=code).splitlines() == step.output

    def make_put(value):
        return rpc.RequestOp(request_put=rpc.PutRequest(key=b"/config/app", value=value))

    for value in (b"", b"{", b"{}\0junk", b'"\xff"'):
        nested = rpc.RequestOp(request_txn=rpc.TxnRequest(failure=[make_put(value)]))
        with pytest.raises(grpc.RpcError) as refusal:
            node.client.KV.Txn(rpc.TxnRequest(success=[nested]))
        assert refusal.value.code() == grpc.StatusCode.INVALID_ARGUMENT
    node.client.put(b"/other", b"{")
    node.client.KV.Put(rpc.PutRequest(key=b"/config/app", ignore_value=True))
    assert run_ctl(node.endpoint, "get", "/config/app", "--print-value-only") == '{"replicas": 3}\n'
    wait_until(
        "the count of refused requests",
        lambda: node.metric('keyway_admission_refused_total{plugin="org.example.admission-json"}') == 5,
    )
    wait_until(
        "the count of delayed requests",
        lambda: node.metric('keyway_admission_delayed_total{plugin="org.example.admission-json"}') >= 4,
    )

    # The default plugin still runs beside it.
    run_ctl(node.endpoint, "limit", "set", "--prefix=/other", "--requests=1")
    wait_until("the rule applies", lambda: node.metric("keyway_admission_rules") == 1)
    assert node.metric("keyway_admission_unenforced_rules") == 0
