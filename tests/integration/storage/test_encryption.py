# SPDX-License-Identifier: Apache-2.0
"""Encryption at rest of the store and the log: docs/operate/encryption.md."""

import functools
import hashlib
import json
import re
import shutil
import subprocess
import urllib.request

import pytest

from harness import releases
from harness.client import rpc
from harness.cluster import outrun, wait_until
from harness.ctl import ctl
from harness.doctor import wait_for_doctor
from harness.encryption import (
    SECRETS,
    SMALL_SEGMENTS,
    find_secrets,
    fingerprint,
    make_stopped_node,
    new_key,
    read_all,
    read_files,
    restart,
    set_mode,
    start_and_fail,
    write_secrets,
)
from harness.loadgen import kill_under_load

pytestmark = pytest.mark.usefixtures("keyway_only")

ENGINES = ["lmdb", pytest.param("rocksdb", marks=pytest.mark.slow)]


@pytest.fixture
def make_node(make_cluster):
    return functools.partial(make_stopped_node, make_cluster)


def find_page_of_large_value(data):
    """Only the large value fills pages that have no zeros of padding. Earlier copies of it do not exist."""
    full = [at for at in range(0, len(data), 4096) if b"\0" * 4 not in data[at : at + 4096]]
    return full[len(full) // 2]


def key_ids(node):
    with urllib.request.urlopen(f"{node.client_url}/metrics") as reply:
        lines = re.findall(r"^keyway_encryption_key_info\{(.*)\} 1$", reply.read().decode(), re.MULTILINE)
    samples = [dict(re.findall(r'(\w+)="(\w+)"', line)) for line in lines]
    return {labels["section"]: labels["key"] for labels in samples}


@pytest.mark.parametrize("storage", ENGINES)
@pytest.mark.slow
def test_turning_it_on_and_off_keeps_the_data_and_leaves_no_clear_text(make_node, storage):
    node, contents = make_node("off", storage=storage)
    assert find_secrets(read_files(node.data_dir)) == set(SECRETS)
    set_mode(node, "encrypt")
    assert restart(node) == contents
    write_secrets(node.client, batch=1)
    contents = read_all(node.client)
    node.kill()
    assert find_secrets(read_files(node.data_dir)) == set()
    for mode in ("encrypt", "decrypt", "decrypt", "off"):
        set_mode(node, mode)
        assert restart(node) == contents
        assert bool(key_ids(node)) == (mode == "encrypt")
        assert node.stop() == 0
    assert not [path for path in node.data_dir.rglob("*") if "crypt" in path.name.lower()]


def test_a_missing_or_wrong_key_is_reported_as_that_and_changes_nothing(make_node, tmp_path):
    node, contents = make_node()
    before = fingerprint(node.data_dir)
    (tmp_path / "wrong").write_text(new_key())
    (tmp_path / "malformed").write_text("not-a-key\n")
    cases = [
        ([f'key_file = "{tmp_path}/wrong"'], 1, "wrong master key: the data needs key"),
        ([f'key_file = "{tmp_path}/wrong"', 'mode = "decrypt"'], 1, "wrong master key"),
        ([f'key_file = "{tmp_path}/absent"'], 1, "cannot read the master key file"),
        ([f'key_file = "{tmp_path}/malformed"'], 1, "no valid key in line 1"),
        (['key_command = ["false"]'], 1, "exited with status 1"),
        (['mode = "encrypt"'], 2, "set exactly one of key_file and key_command"),
        ([], 2, "is encrypted, but the configuration has no section [encryption]"),
    ]
    for node.encryption, status, message in cases:
        log = start_and_fail(node, status)
        assert message in log
        assert not re.search("damage|corrupt|DATA_LOSS|not-a-key", log)
    wrong = f"--encryption-key-file={tmp_path}/wrong"
    for command in (
        ["member", "recover", "--yes"],
        ["defrag"],
        ["export", tmp_path / "out.db", "--allow-clear-text"],
    ):
        assert "no master key was given" in ctl(*command, "--data-dir", node.data_dir, code=1)
        assert "wrong master key" in ctl(*command, "--data-dir", node.data_dir, wrong, code=1)
    assert fingerprint(node.data_dir) == before
    node.encryption = [f"key_command = {json.dumps(['cat', str(node.cluster.master_key_file)])}"]
    assert restart(node) == contents


def test_rotation_rewrites_only_the_wrapped_keys(make_node):
    node, contents = make_node()
    key_file, key = node.cluster.master_key_file, new_key()
    data = (node.data_dir / "storage/encrypted/data.mdb").read_bytes()
    ciphertext = data[find_page_of_large_value(data) :]
    key_file.write_text(key + key_file.read_text())
    assert restart(node) == contents
    rotated = key_ids(node)
    assert rotated.keys() == {"storage", "log"}
    assert node.stop() == 0
    assert node.log().count("master_key_rotated") == 2
    assert "encryption_conversion_started" not in node.log()
    assert ciphertext[:4000] in (node.data_dir / "storage/encrypted/data.mdb").read_bytes()
    key_file.write_text(key)
    assert restart(node) == contents
    assert key_ids(node) == rotated


def test_damage_and_a_newer_format_are_not_taken_for_a_wrong_key(make_node):
    node, contents = make_node()
    path = node.data_dir / "storage/ENCRYPTED"
    intact = path.read_bytes()
    path.write_bytes(intact[:22] + bytes([intact[22] ^ 1]) + intact[23:])
    assert "the data key is damaged" in start_and_fail(node, 1)
    newer = intact[:-32].replace(b"encryption 1", b"encryption 2")
    path.write_bytes(newer + hashlib.sha256(newer).digest())
    assert "the data has a newer one" in start_and_fail(node, 1)
    path.unlink()
    assert "the data key is lost" in start_and_fail(node, 1)
    path.write_bytes(intact)
    assert restart(node) == contents


@pytest.mark.slow
def test_a_damaged_value_is_detected_and_recovery_keeps_the_rest(make_node):
    node, contents = make_node()
    path = node.data_dir / "storage/encrypted/data.mdb"
    data = bytearray(path.read_bytes())
    data[find_page_of_large_value(data) + 100] ^= 1
    path.write_bytes(data)
    assert "fails authentication" in ctl("defrag", "--data-dir", node.data_dir, *with_key(node), code=1)
    ctl("member", "recover", "--data-dir", node.data_dir, "--yes", "--accept-data-loss", *with_key(node))
    assert find_secrets(read_files(node.data_dir)) == set()
    kept = {pair.key: pair.value for pair in restart(node)[:-2]}
    assert kept == {pair.key: pair.value for pair in contents[:-2] if pair.key != b"secret-key/large"}


@pytest.mark.parametrize("storage", ENGINES)
def test_the_index_checkpoint_is_encrypted(make_cluster, storage):
    options = {"log_options": SMALL_SEGMENTS, "limits": ["[index]", "checkpoint_after = 100"]}
    node = make_cluster(1, tls="0", encryption="1", storage=storage, **options).one
    for batch in range(4):  # Long keys without a common prefix make the checkpoint's values large.
        puts = [rpc.PutRequest(key=b"%d/%d/" % (n, batch) + b"secret-key" * 1000) for n in range(100)]
        node.client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
    wait_until(
        "a checkpoint", lambda: node.client.put(b"more", b"") and "index_checkpoint_created" in node.log()
    )
    count = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
    before = node.client.hash_kv().hash
    assert node.stop() == 0
    assert find_secrets(read_files(node.data_dir)) == set()
    node.start()
    assert "index_checkpoint_loaded" in node.log()
    assert (node.client.KV.Range(count).count, node.client.hash_kv().hash) == (401, before)


def with_key(node):
    return ["--encryption-key-file", node.cluster.master_key_file]


def test_offline_tools_keep_the_data_encrypted(make_node, tmp_path):
    node, contents = make_node()
    keys = node.cluster.master_key_file.read_bytes()
    ctl("defrag", "--data-dir", node.data_dir, "--encryption-key-file=/dev/stdin", input=keys)
    copy = node.data_dir / "copy"
    rewrite = ["store", "rewrite", "--from-plugin=storage-lmdb", f"--from=dir={node.data_dir}/storage"]
    rewrite += ["--to-plugin=storage-lmdb", f"--to=dir={copy}"]
    assert "no master key was given" in ctl(*rewrite, code=3)
    assert "encryption around storage-lmdb" in ctl(*rewrite, *with_key(node))
    for number, source in enumerate(
        [["--config", node.config_path], ["--data-dir", node.data_dir, *with_key(node)]]
    ):
        if number == 1:
            shutil.rmtree(node.data_dir / "storage")
            copy.rename(node.data_dir / "storage")
        ctl("export", tmp_path / f"{number}.db", *source, "--allow-clear-text")
        assert find_secrets({"export": (tmp_path / f"{number}.db").read_bytes()}) == set(SECRETS)
    ctl("member", "recover", "--config", node.config_path, "--yes")
    assert find_secrets(read_files(node.data_dir)) == set()
    assert restart(node) == contents


def test_clear_text_that_would_stay_behind_stops_the_start(make_node):
    node, contents = make_node("off")
    set_mode(node, "encrypt")
    before = fingerprint(node.data_dir)
    ctl("member", "recover", "--dry-run", "--config", node.command()[-1])
    assert fingerprint(node.data_dir).keys() == before.keys()
    leftover = shutil.copytree(node.data_dir / "storage", node.data_dir / "storage.recovered")
    assert f"hold old data in clear text: {leftover}." in start_and_fail(node, 1)
    shutil.rmtree(leftover)
    third_party = node.data_dir / "old-engine"  # Only its lock file shows that it is a store.
    third_party.mkdir()
    (third_party / "store.db").write_text("clear")
    (third_party / "LOCK").touch()
    assert f"hold old data in clear text: {third_party}." in start_and_fail(node, 1)
    (third_party / "LOCK").unlink()  # An operator's own directory does not stop the start.
    (third_party / "journal").write_bytes(bytes(12) + b"KWJ1")  # Earlier SDKs created no lock file.
    assert f"hold old data in clear text: {third_party}." in start_and_fail(node, 1)
    (third_party / "journal").write_text("The operator's own journal.")
    notes = node.data_dir / "storage/notes.txt"
    notes.write_text("of the operator")
    assert "Move this file elsewhere" in start_and_fail(node, 1)
    assert sorted(path.name for path in notes.parent.iterdir()) == [
        "LOCK",
        "data.mdb",
        "lock.mdb",
        "notes.txt",
    ]
    notes.unlink()
    node.cluster.options["observers"] = ["[[observer]]", 'plugin = "audit-file"']
    assert "would write key names and user names in clear text" in start_and_fail(node, 2)
    node.cluster.options["observers"] = []
    assert restart(node) == contents


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["[storage.wrapper]", 'plugin = "storage-lmdb"'], "storage-lmdb is not a wrapper"),
        (["[storage.wrapper]", 'plugin = "encryption"'], "Configure it in the section [encryption]"),
        (["[log.wrapper]", 'plugin = "absent"'], "log.wrapper.plugin: "),
        (["[log.wrapper]", 'plugin = "encryption"', 'dir = "/x"'], "a stack has one directory"),
        (["[log.wrapper]", "plugin = 3"], "expected a plugin's name or an absolute path"),
        (["[encryption]", 'key_command = ["true"]', 'plugin = "storage-lmdb"'], "is not a wrapper"),
        (["[encryption]", 'key_command = ["true"]', 'key_file = "/x"'], "exactly one of"),
        (["[encryption]", 'key_file = "/nonexistent"'], "cannot read the master key file"),
        (["[[encryption]]", 'key_file = "/x"'], "expected [encryption]"),
    ],
)
def test_a_stack_that_cannot_work_is_a_configuration_error(make_cluster, lines, message):
    node = make_cluster(1, start=False, tls="0", encryption="0", observers=lines).one
    node.directory.mkdir()
    done = subprocess.run([*node.command(), "--check-config"], capture_output=True, text=True, check=False)
    assert (done.returncode, message in done.stderr) == (2, True), done.stderr


@pytest.mark.slow
def test_a_cluster_turns_it_on_one_member_at_a_time_and_repairs_as_before(make_cluster):
    options = {"check": "cheap", "log_options": SMALL_SEGMENTS, "snapshot_entries": 10}
    cluster = make_cluster(3, tls="0", encryption="0", storage="mixed", **options)
    write_secrets(cluster.one.client)
    for number, node in enumerate(cluster, start=1):
        assert node.stop() == 0
        set_mode(node, "encrypt")
        restart(node)
        write_secrets(node.client, batch=number)
        if number == 1:
            wait_for_doctor(cluster, "differ in encryption")
    leader, lagging, damaged = cluster.leader_first()
    lagging.kill()
    for _ in range(100):  # The log is cut in steps.
        damaged.client.put(b"secret-key/missed", b"secret-value" * 100)
    damaged.client.KV.Compact(rpc.CompactionRequest(revision=damaged.client.revision(), physical=True))
    outrun(leader, damaged)
    restart(lagging)
    assert "snapshot_install_started" in lagging.log()
    cluster.leader().client.put(b"secret-key/last", b"secret-value" * 1000)
    cluster.hashes_agree()
    assert damaged.stop() == 0
    for segment in damaged.data_dir.glob("log/encrypted/*.seg"):
        with segment.open("r+b") as file:
            file.seek(4096 + 20)  # The first record.
            file.write(b"damage")
    restart(damaged)
    assert "log_rebuilt" in damaged.log()
    cluster.hashes_agree()
    for node in cluster:
        assert node.stop() == 0
        assert find_secrets(read_files(node.data_dir)) == set()


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after"), [("off", "encrypt"), ("encrypt", "decrypt")])
def test_a_conversion_survives_a_kill_at_each_step(make_node, tmp_path, before, after):
    node, contents = make_node(before, check="off")
    original = shutil.copytree(node.data_dir, tmp_path / "original")
    kills = 0
    for calls in ("rename,renameat,renameat2", "?unlink", "unlinkat", "?rmdir"):
        for count in range(1, 100):
            shutil.rmtree(node.data_dir)
            shutil.copytree(original, node.data_dir)
            set_mode(node, after)
            injection = f"inject={calls}:signal=KILL:when={count}"
            node.wrapper = ["strace", "-D", "-o", "/dev/null", "-e", f"trace={calls}", "-e", injection]
            served = node.log().count("ready to serve")
            node.launch()
            wait_until(
                "a kill or a start",
                lambda n=served: not node.alive() or node.log().count("ready to serve") > n,
            )
            was_killed = not node.alive()
            node.kill()
            if not was_killed:
                break
            kills += 1
            node.wrapper = []
            # The operator may also change the mode after the crash.
            mode = ("encrypt", "decrypt")[count % 2]
            set_mode(node, mode)
            assert restart(node) == contents, injection
            node.kill()
            assert bool(find_secrets(read_files(node.data_dir))) == (mode == "decrypt"), injection
            assert not list(node.data_dir.glob("*/*crypting")) + list(node.data_dir.glob("*/decrypted")), (
                injection
            )
    assert kills >= 10


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_acknowledged_writes_survive_kills(make_cluster, storage):
    kill_under_load(make_cluster(1, storage=storage, encryption="1").one)


@pytest.mark.slow
def test_the_plugins_of_the_latest_release_can_be_wrapped(make_cluster, need):
    old = need(releases.build_latest_release)
    engine = str(old / "lib/keyway/plugins/storage-lmdb.so")
    node = make_cluster(
        1, start=False, tls="0", encryption="1", storage=engine, log_options=SMALL_SEGMENTS
    ).one
    config = node.config
    node.config = lambda: config().replace('"log-segmented"', f'"{old}/lib/keyway/plugins/log-segmented.so"')
    restart(node)
    write_secrets(node.client)
    contents = read_all(node.client)
    node.kill()
    assert restart(node) == contents
    assert node.stop() == 0
    assert find_secrets(read_files(node.data_dir)) == set()
