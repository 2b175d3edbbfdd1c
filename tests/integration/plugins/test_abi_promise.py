# SPDX-License-Identifier: Apache-2.0
"""Plugins that were built with a released SDK (tests/abi/history) run in today's node, and pass today's validator.
The promise: docs/extend/abi-stability.md."""

import hashlib
import json
import os
import re
import shutil
import socket
import subprocess
import urllib.request

import pytest

from abi.promise import sdk_history
from harness import paths, webhook
from harness.busy_machine import LOW_PRIORITY
from harness.client import rpc
from harness.cluster import free_port, wait_until
from harness.compiler_cache import LAUNCHER, make_cache_variables
from harness.ctl import run_keywayctl
from harness.oidc_users import DENIED, outcome

SDK = paths.ROOT / "sdk"
RELEASES = sdk_history.list_releases()
LONG_TESTS = ["KvStoreScale.*", "KvStorePowerCut.NeverSplits*", "KvStorePowerCut.KeepsSyncedWrites*", "KvStoreDamage.*"]
COMPILERS = {".c": ["cc", "-std=gnu11"], ".cc": ["c++", "-std=c++20"]}


@pytest.fixture(params=RELEASES)
def part(request, tmp_path):
    """part(name): a folder of the SDK as that release had it."""
    return sdk_history.check_out(request.param, tmp_path / "sdk").joinpath


@pytest.fixture
def build(part, tmp_path):
    """build(source): the library as its author has it."""

    def compile_it(source, *libraries):
        library = tmp_path / f"{source.parent.parent.name}-{source.parent.name}.so"
        name = library.stem
        copy = shutil.copytree(source.parent, tmp_path / name) / source.name
        copy.write_text(copy.read_text().replace("@NAME@", name))
        includes = [f"-I{part('include')}", f"-I{part('cpp')}"]
        command = [*COMPILERS[source.suffix], *includes, "-fPIC", "-pthread"]
        options = {"cwd": tmp_path, "env": os.environ | make_cache_variables(tmp_path), "check": True}
        subprocess.run([*LOW_PRIORITY, *LAUNCHER, *command, "-c", "-o", f"{name}.o", copy], **options)
        exports = f"-Wl,--version-script={paths.ROOT / 'cmake/plugin.version'}"
        subprocess.run([*command, "-shared", exports, "-o", library, f"{name}.o", *libraries], **options)
        return library

    return compile_it


def stop(node):
    assert node.stop() == 0, node.log()[-3000:]
    assert "broke the contract" not in node.log()


def validate(library, *flags):
    """Leaves out the tests that measure an engine with much data."""
    run_keywayctl("plugin", "check", library)
    skips = [f"--skip={test}" for test in LONG_TESTS]
    done = run_keywayctl("plugin", "test", library, "--json", "--seed=1", *flags, *skips)
    verdicts = {test["verdict"] for test in json.loads(done.stdout)["tests"]}
    assert verdicts - {"skipped"} == {"passed"}, done.stdout


def test_there_is_a_release():
    assert RELEASES


def test_an_old_api_plugin_runs(make_cluster, build):
    library = build(paths.ROOT / "tests/abi/promise/api_witness.c")
    node = make_cluster(1, observers=["[[api]]", f'plugin = "{library}"']).one

    wait_until("the plugin has seen its own write", lambda: "witness_saw" in node.log())

    line = re.search(r".*witness_saw.*", node.log())[0]
    pair = node.client.get(b"abi/witness").kvs[0]
    assert pair.value == b"seen"
    assert "seen" in line and str(pair.mod_revision) in line, line
    stop(node)


@pytest.mark.parametrize("example", [["storage-memory/memory.c"], ["storage-sqlite/engine.cc", "-lsqlite3"]],
                         ids=lambda example: example[0])  # fmt: skip
def test_an_old_engine_runs(make_cluster, part, build, example):
    source, *libraries = example
    cluster = make_cluster(1, start=False)
    cluster.one.storage = str(build(part("examples") / source, *libraries))
    node = cluster.start().one

    for number in range(100):
        node.client.put(f"key-{number}".encode(), b"value")
    node.client.hash_kv(0)  # Makes the node write its engine first, and read it.

    assert node.client.get(b"key-99").kvs[0].value == b"value"
    stop(node)
    validate(node.storage)


def test_an_old_admission_plugin_runs_before_a_policy(make_cluster, part, build):
    library = build(part("examples") / "admission-json" / "plugin.cc")
    with webhook.Service(lambda asked: asked["accesses"][0]["key"] != "denied") as service:
        old = ["[[admission]]", f'plugin = "{library}"', 'prefix = ""']
        node = make_cluster(1, observers=[*service.make_section("admission", timeout="5s"), *old]).one

        assert outcome(node.client.put, b"key", b"{") == "values under  must be valid JSON"
        assert "txn" not in [asked["operation"] for asked in service.inputs]
        assert outcome(node.client.put, b"key", b"{}") == "OK"
        assert outcome(node.client.put, b"denied", b"{}") == DENIED
        stop(node)
    validate(library)


def test_an_old_api_for_another_protocol_runs(make_cluster, part, build):
    library, port = build(part("examples") / "api-redis" / "plugin.cc"), free_port()
    section = ["[[api]]", f'plugin = "{library}"', f'listen = "127.0.0.1:{port}"']
    node = make_cluster(1, observers=section).one

    with socket.create_connection(("127.0.0.1", port), 90) as client:
        client.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n")
        assert client.recv(100) == b"+OK\r\n"

    assert node.client.get(b"a").kvs[0].value == b"1"
    stop(node)
    validate(library, f"--option=listen=127.0.0.1:{port}")


def enable_auth(client):
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", options={"no_password": True}))
    client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    client.Auth.AuthEnable(rpc.AuthEnableRequest())


def put_as(node, token):
    node.client.KV.Put(rpc.PutRequest(key=b"a", value=b"1"), metadata=[("token", token)])


def test_an_old_authenticator_works_in_a_chain_and_passes_its_tests(make_cluster, part, build):
    library = build(part("templates") / "auth" / "c" / "@NAME@.c")
    tokens = part("templates") / "auth" / "c" / "tokens"
    cluster = make_cluster(1, start=False)
    shipped = cluster.one.auth_section()
    cluster.one.auth_section = lambda: ["[[auth]]", f'plugin = "{library}"', f'file = "{tokens}"', *shipped]
    node = cluster.start().one
    node.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="ada", password="secret"))
    node.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="ada", role="root"))
    enable_auth(node.client)

    put_as(node, "secret-of-root")
    # The old plugin issues no tokens and refuses this one, so auth-password does both.
    put_as(node, node.client.Auth.Authenticate(rpc.AuthenticateRequest(name="ada", password="secret")).token)

    stop(node)
    validate(library, f"--option=file={tokens}", "--token=secret-of-root")


def test_an_old_log_transport_authenticator_and_metrics_run(make_cluster, part, build):
    cluster = make_cluster(2, start=False, transport="tcp", tls="0", log_options=[])
    kinds = ["log", "transport", "auth", "metrics"]
    made = {kind: build(part("templates") / kind / "cpp" / "@NAME@.cc") for kind in kinds}
    shipped = {"log": "log-segmented", "transport": "transport-tcp", "metrics": "metrics-prometheus"}
    tokens = part("templates") / "auth" / "cpp" / "tokens"
    for node in cluster:
        node.auth_section = lambda: ["[[auth]]", f'plugin = "{made["auth"]}"', f'file = "{tokens}"', ""]
        text = node.config()
        for kind, name in shipped.items():
            assert f'"{name}"' in text
            text = text.replace(f'"{name}"', f'"{made[kind]}"')
        node.config = lambda text=text: text
    cluster.start()
    one, other = cluster
    enable_auth(one.client)

    put_as(other, "secret-of-root")

    with urllib.request.urlopen(f"http://{one.endpoint}/metrics", timeout=90) as page:
        assert len(page.read().splitlines()) > 20
    for node in (other, one):
        stop(node)
    validate(made.pop("auth"), f"--option=file={tokens}", "--token=secret-of-root")
    for library in made.values():
        validate(library)


@pytest.mark.skipif(shutil.which("cargo") is None, reason="no cargo; install the package cargo")
@pytest.mark.skipif(bool(paths.SANITIZED), reason="plugins of others are not built with sanitizers")
def test_an_old_plugin_in_rust_runs(make_cluster, part, tmp_path):
    crate = shutil.copytree(part("examples") / "auth-api-keys", tmp_path / "crate")
    manifest = crate / "Cargo.toml"
    text = manifest.read_text().replace("/usr/share/keyway/rust/keyway", str(part("rust") / "keyway"))
    manifest.write_text(text)
    environment = {**os.environ, "CARGO_TARGET_DIR": str(tmp_path / "target")}
    environment |= {"CARGO_PROFILE_DEV_DEBUG": "0", "CARGO_INCREMENTAL": "0"}
    subprocess.run([*LOW_PRIORITY, "cargo", "build", "--offline"], cwd=crate, check=True, env=environment)
    (tmp_path / "keys").write_text(f"{hashlib.sha256(b'secret').hexdigest()} root\n")
    cluster = make_cluster(1, start=False, tls="0")
    library = tmp_path / "target" / "debug" / "libauth_api_keys.so"
    cluster.one.auth_section = lambda: ["[[auth]]", f'plugin = "{library}"', f'file = "{tmp_path}/keys"', ""]
    node = cluster.start().one
    enable_auth(node.client)

    put_as(node, "secret")

    stop(node)
    validate(library, f"--option=file={tmp_path}/keys", "--token=secret")
