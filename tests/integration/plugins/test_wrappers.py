# SPDX-License-Identifier: Apache-2.0
"""Plugin stacks in the node and in the tools: docs/extend/wrapper.md."""

import json
import shutil
import subprocess

import pytest
from abi.promise import sdk_history

from harness import paths
from harness.ctl import ctl
from harness.distribution import NAME, run, write_files
from harness.encryption import SMALL_SEGMENTS, find_secrets, read_files

SDK = paths.ROOT / "sdk"

pytestmark = [
    pytest.mark.usefixtures("keyway_only"),
    pytest.mark.skipif(bool(paths.SANITIZED), reason="plugins of others are not built with sanitizers"),
]


def compile_c(source, library, headers=SDK / "include"):
    text = source.read_text().replace("@NAME@", library.stem).replace("PLUGIN_ID", "under_test")
    command = ["cc", "-std=gnu11", "-shared", "-fPIC", "-fvisibility=hidden", "-pthread", f"-I{headers}"]
    subprocess.run([*command, "-o", library, "-xc", "-"], input=text, text=True, check=True)
    return library


@pytest.fixture(scope="module")
def wrapper(tmp_path_factory):
    """The pass-through wrapper of the C template."""
    return compile_c(
        SDK / "templates/storage-wrapper/c/@NAME@.c", tmp_path_factory.mktemp("wrapper") / "pass.so"
    )


def test_a_stack_of_two_wrappers_and_encryption_works_in_the_node_and_offline(
    make_cluster, wrapper, tmp_path
):
    stack = [
        "[storage.wrapper]",
        f'plugin = "{wrapper}"',
        "[storage.wrapper.wrapper]",
        f'plugin = "{wrapper}"',
    ]
    node = make_cluster(
        1, tls="0", storage="lmdb", encryption="1", log_options=SMALL_SEGMENTS, observers=stack
    ).one
    node.client.put(b"secret-key", b"secret-value")
    running = json.loads(ctl("plugin", "list", "--running", "-w", "json", node=node))["plugins"]
    assert [(one["section"], one["id"]) for one in running if one["section"].startswith("storage")] == [
        ("storage", "storage-lmdb"),
        ("storage.encryption", "encryption"),
        ("storage.wrapper", "pass"),
        ("storage.wrapper.wrapper", "pass"),
    ]
    assert node.stop() == 0
    ctl("export", tmp_path / "export.db", "--config", node.config_path, "--allow-clear-text")
    assert b"secret-value" in (tmp_path / "export.db").read_bytes()
    store, copy = node.data_dir / "storage", tmp_path / "copy"
    rewrite = ["store", "rewrite", f"--encryption-key-file={node.cluster.master_key_file}"]
    for side, directory in (("from", store), ("to", copy)):
        rewrite += [
            f"--{side}-plugin=storage-lmdb",
            f"--{side}=dir={directory}",
            f"--{side}=wrapper.plugin={wrapper}",
        ]
    assert "(pass around encryption around storage-lmdb) is identical" in ctl(*rewrite)
    assert "unknown" in ctl(*rewrite, "--to=wrapper.unknown=1", code=3)
    shutil.rmtree(store)
    shutil.move(copy, store)
    assert find_secrets(read_files(node.data_dir)) == set()
    node.start()
    assert node.client.get(b"secret-key").kvs[0].value == b"secret-value"


@pytest.mark.parametrize("release", sdk_history.list_releases())
def test_a_volatile_engine_of_an_earlier_release_can_be_wrapped(make_cluster, wrapper, tmp_path, release):
    sdk = sdk_history.check_out(release, tmp_path / "sdk")
    engine = compile_c(sdk / "examples/storage-memory/memory.c", tmp_path / "memory.so", sdk / "include")
    tests = ["--only=Plugin.*", "--only=KvStore.BeginsEmptyWhenItIsVolatile"]
    assert "4 passed, 0 failed, 0 skipped" in ctl("plugin", "test", wrapper, "--inner", engine, *tests)
    stack = ["[storage.wrapper]", f'plugin = "{wrapper}"']
    node = make_cluster(
        1, tls="0", storage=str(engine), encryption="1", log_options=SMALL_SEGMENTS, observers=stack
    ).one
    node.client.put(b"secret-key", b"secret-value")
    node.kill()
    assert find_secrets(read_files(node.data_dir)) == set()
    node.start()
    assert node.client.get(b"secret-key").kvs[0].value == b"secret-value"


def test_the_encryption_plugin_includes_only_the_installed_sdk():
    command = [
        "c++",
        "-std=c++20",
        "-M",
        f"-I{paths.BUILD / 'include'}",
        *paths.ROOT.glob("plugins/encryption/*.cc"),
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "keyway/wrapper.hpp" in done.stdout


@pytest.mark.slow
def test_dist_build_needs_the_whole_stack_and_no_real_key(wrapper, tmp_path):
    def build():
        return run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    write_files(tmp_path, **{"formats = [": 'formats = ["dir"] # ['})
    with (tmp_path / "keyway.toml").open("a") as file:
        file.write(
            '[storage.wrapper]\nplugin = "pass"\n[encryption]\nkey_command = [\n  "false", # Never run.\n]\n'
        )
    spec = tmp_path / "dist.toml"
    whole = spec.read_text() + '[[plugin]]\nid = "encryption"\n'
    whole += f'[[plugin]]\nid = "pass"\nfile = "{wrapper}"\n[checks]\nconformance = "off"\n'
    spec.write_text(whole.replace('[[plugin]]\nid = "storage-lmdb"\n', ""))
    code, text = build()
    assert (code, "storage-lmdb.so" in text) == (1, True), text
    spec.write_text(whole)
    code, text = build()
    assert code == 0, text
    assert '"false"' in (tmp_path / "dist" / NAME / "etc/keyway/keyway.toml").read_text()
