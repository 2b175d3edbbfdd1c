# SPDX-License-Identifier: Apache-2.0
"""keywayctl plugin check: what can be known of a plugin without a node; and what a node says of plugins."""

import json
import shutil
import struct
import subprocess

import pytest

from harness import paths, pki
from harness.client import grpc, rpc

FIXTURES = paths.BUILD / "tests" / "fixtures"
MUTANTS = paths.BUILD / "tests" / "mutants"
PLUGINS = paths.BUILD / "lib" / "keyway" / "plugins"
SHIPPED = sorted(path.stem for path in PLUGINS.glob("*.so"))


def check(path, *arguments):
    """The exit code, and what is wrong by the name of its check."""
    command = [str(paths.KEYWAYCTL), "plugin", "check", "--json", str(path), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300 * paths.SLOWNESS)
    report = json.loads(done.stdout)
    assert report["ok"] == (done.returncode == 0) == all(one["ok"] for one in report["findings"])
    return {one["check"]: one["text"] for one in report["findings"] if not one["ok"]}


@pytest.mark.parametrize("name", SHIPPED)
def test_shipped_plugins_are_well(name):
    needed = {"auth-mtls": ["cert_file", "key_file", "ca_file"]}.get(name, [])
    assert check(PLUGINS / f"{name}.so", *[f"--option={option}=/x" for option in needed]) == {}


@pytest.mark.parametrize(
    "fixture, at, text",
    [
        ("fixture-minor", "ABI", "needs ABI 1.9, this keywayd offers 1.8"),  # It traps when it is loaded.
        ("fixture-major", "ABI", "needs ABI 2.0"),
        ("fixture-mismatch", "manifest and descriptor", "version=0.2.9, its descriptor 0.3.0"),
        ("fixture-noteless", "manifest", "no Keyway manifest"),
        ("fixture-entryless", "exported symbols", "kw_plugin_entry"),
        ("fixture-short", "functions", "the mandatory function render is missing"),
        ("fixture-tableless", "functions", "keyway.backup/1: get() returned no function table"),
        ("fixture-options", "descriptor", "the option count is in the schema twice"),
        ("fixture-hasty", "create", "create() uses a service of the host"),
        ("fixture-throws-create", "load", "create() of fixture-throws-create crashed"),
    ],
)
def test_what_is_wrong_with_a_plugin_is_named(fixture, at, text):
    assert text in check(FIXTURES / f"{fixture}.so")[at]


def verdict_of(mutant, *arguments):
    """That of the test of random use, on an engine with this defect."""
    options = [f"--option=mutant={mutant}", f"--option=real={PLUGINS}/storage-lmdb.so"]
    command = [str(paths.KEYWAYCTL), "plugin", "test", str(MUTANTS / "mutant-storage.so"), "--json", "--seed=1"]
    command += ["--only=KvStore.BehavesLikeAMap", *options, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120 * paths.SLOWNESS)
    (test,) = json.loads(done.stdout)["tests"]
    return test["verdict"], test["reason"]


def test_the_steps_to_a_fault_do_not_hide_it():
    verdict, reason = verdict_of("loses-the-fifth-of-five")
    assert verdict == "failed" and reason.startswith("pair "), reason


def test_an_engine_that_is_too_slow_is_not_called_wrong():
    verdict, reason = verdict_of("hangs-in-write", "--time-limit=1")
    assert verdict == "timed out" and "did not finish within 1 s" in reason, reason


def test_a_library_that_is_not_there_is_named(tmp_path):
    library = tmp_path / "fixture-good.so"
    library.write_bytes((FIXTURES / "fixture-good.so").read_bytes().replace(b"libc.so.6\0", b"libq.so.6\0"))
    assert "libq.so.6" in check(library)["libraries"]


def test_code_that_is_changed_when_it_is_loaded_is_named(tmp_path):
    relocation_count, text_relocations = struct.pack("<Q", 0x6FFFFFF9), struct.pack("<Q", 22)
    library = tmp_path / "fixture-good.so"
    library.write_bytes((FIXTURES / "fixture-good.so").read_bytes().replace(relocation_count, text_relocations))
    assert "-fPIC" in check(library)["text relocations"]


def test_the_report_for_people_has_a_line_each():
    command = [str(paths.KEYWAYCTL), "plugin", "check", str(PLUGINS / "storage-lmdb.so")]
    lines = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.splitlines()
    assert len(lines) >= 8 and all(line.startswith("ok     ") for line in lines), lines


def test_inspect_refuses_what_a_node_would_refuse():
    command = [str(paths.KEYWAYCTL), "plugin", "inspect", "--load", str(FIXTURES / "fixture-minor.so")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode != 0 and "needs ABI 1.9" in done.stderr


def test_a_single_node_runs_without_a_transport_and_says_why_it_takes_no_member(make_cluster, kind, monkeypatch):
    if kind != "keyway":
        pytest.skip("about Keyway's plugins")
    cluster = make_cluster(1, start=False)
    node = cluster.one
    (node.directory / "bin").mkdir(parents=True)
    program = shutil.copy(paths.KEYWAYD, node.directory / "bin")
    folder = node.directory / "lib" / "keyway" / "plugins"
    folder.mkdir(parents=True)
    for library in PLUGINS.glob("*.so"):
        if not library.name.startswith("transport-"):
            (folder / library.name).symlink_to(library)
    monkeypatch.setattr(paths, "KEYWAYD", program)
    config = node.config()
    begin = config.index("[transport]")
    config = config[:begin] + config[config.index("[[api]]", begin) :]
    monkeypatch.setattr(node, "config", lambda: config)

    node.start()
    node.client.put(b"k", b"v")
    with pytest.raises(grpc.RpcError) as refusal:
        node.client.Cluster.MemberAdd(rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"]))

    assert "has no [transport] plugin" in refusal.value.details()
    assert node.client.get(b"k").kvs[0].value == b"v"


# Of each kind that `plugin new` makes, and of those that watch requests.
@pytest.mark.parametrize(
    "name, figures",
    [("storage-lmdb", 7), ("log-segmented", 3), ("transport-tcp", 2), ("api-etcd", 3), ("auth-password", 4),
     ("auth-mtls", 1), ("metrics-prometheus", 1), ("audit-file", 1), ("backup", 1)],
)  # fmt: skip
def test_bench_compares_a_plugin_of_each_kind_with_the_shipped_one(name, figures, tmp_path):
    options = {"storage-lmdb": ["--records=1000"], "api-etcd": ["--option=listen=http://127.0.0.1:0"],
               "backup": [f"--option=to={tmp_path}"]}  # fmt: skip
    options = options.get(name, [])
    if name == "auth-mtls":
        authority = pki.Authority(tmp_path, "authority")
        own = authority.issue("node")
        files = {"cert_file": own.cert, "key_file": own.key, "ca_file": authority.cert}
        options = [f"--option={option}={path}" for option, path in files.items()]
    command = [str(paths.KEYWAYCTL), "plugin", "bench", str(PLUGINS / f"{name}.so"), "--rounds=1", *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300 * paths.SLOWNESS)
    ratios = [float(line.split()[-1]) for line in done.stdout.splitlines()[1:]]
    assert done.returncode == 0 and len(ratios) >= figures and all(ratio > 0 for ratio in ratios), done


def test_bench_says_what_it_cannot_measure():
    command = [str(paths.KEYWAYCTL), "plugin", "bench", str(PLUGINS / "check-host.so")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert "check-host provides keyway.checker/1, which has no benchmark" in done.stderr
