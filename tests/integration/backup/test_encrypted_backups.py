# SPDX-License-Identifier: Apache-2.0
"""Backups with encryption at rest, and the stored data of encryption format 1."""

import hashlib
import json
import subprocess

import pytest

from harness import paths, stored_data
from harness.backup_schedule import NAME, chain, section, sort_backups
from harness.cluster import wait_until
from harness.ctl import ctl
from harness.encryption import (
    SECRETS,
    SMALL_SEGMENTS,
    find_secrets,
    new_key,
    read_all,
    read_files,
    set_mode,
    write_secrets,
)
from harness.strict_s3 import StrictStore, secret_of

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def node(make_cluster):
    return make_cluster(1, start=False, tls="0", encryption="1", log_options=SMALL_SEGMENTS).one


def restore_and_read(node, *arguments, **options):
    """Restores into the member's configuration with a new data directory, and returns what it then serves."""
    node.close()
    node.cluster.options["observers"] = []
    node.data_dir = node.data_dir.with_name(node.data_dir.name + "-restored")
    ctl("snapshot", "restore", *arguments, "--keep-revisions", "--config", node.command()[-1], **options)
    assert find_secrets(read_files(node.data_dir)) == set()
    node.start()
    return read_all(node.client)


def wait_for_full_backups(list_names, count):
    wait_until(f"{count} full backups", lambda: sum(name.endswith(".db") for name in list_names()) == count)


def wait_for_segment(node, list_names):
    """Returns the newest chain once it ends with a segment at the current revision."""
    revision = str(node.client.revision())

    def find():
        names = sort_backups(list_names())
        return (
            names and names[-1].endswith(".seg") and NAME.fullmatch(names[-1])[1] == revision and chain(names)
        )

    return wait_until(f"a segment of revision {revision}", find)


@pytest.mark.slow
def test_scheduled_backups_to_a_directory_outlast_a_rotation(node, tmp_path):
    def list_names():
        return [path.name for path in tmp_path.glob("*") if path.suffix != ".part"]

    node.start()
    write_secrets(node.client)
    assert node.stop() == 0
    node.cluster.options["observers"] = section(tmp_path, 'full_every = "1h"')
    node.start()
    wait_for_full_backups(list_names, 1)
    node.client.put(b"secret-key/later", b"secret-value")
    contents, names = read_all(node.client), wait_for_segment(node, list_names)
    assert node.stop() == 0
    key_file = node.cluster.master_key_file
    key_file.write_text(new_key() + key_file.read_text())
    node.start()
    wait_for_full_backups(list_names, 2)  # No incremental backup follows one with another key.
    assert node.stop() == 0
    assert find_secrets(read_files(tmp_path)) == set()
    assert restore_and_read(node, *(tmp_path / name for name in names)) == contents


@pytest.mark.slow
def test_scheduled_backups_to_a_bucket_are_encrypted_unless_clear_ones_are_requested(node):
    with StrictStore() as store:

        def list_names():
            return [name.removeprefix("bucket/") for name in list(store.objects)]

        node.start()
        write_secrets(node.client)
        assert node.stop() == 0
        access = [
            f's3_endpoint = "{store.url}"',
            's3_access_key = "static"',
            f's3_secret_key = "{secret_of("static")}"',
        ]
        node.cluster.options["observers"] = section("s3://bucket", 'full_every = "1h"', *access)
        node.start()
        wait_for_full_backups(list_names, 1)
        node.client.put(b"secret-key/later", b"secret-value")
        contents, names = read_all(node.client), wait_for_segment(node, list_names)
        assert node.stop() == 0
        assert find_secrets(store.objects | read_files(node.data_dir)) == set()
        node.encryption.append('backups = "clear"')
        node.start()
        wait_for_full_backups(list_names, 2)
        assert find_secrets(dict(store.objects)) == set(SECRETS)
        assert (
            restore_and_read(node, *(f"s3://bucket/{name}" for name in names), env=store.environment())
            == contents
        )


@pytest.mark.slow
def test_saving_encrypts_on_request_and_an_export_is_plain_by_default(node, tmp_path):
    node.start()
    write_secrets(node.client)
    key = f"--encryption-key-file={node.cluster.master_key_file}"
    full, increment, plain, exported = (
        tmp_path / name for name in ("full.db", "1.inc", "plain.db", "export.db")
    )
    ctl("snapshot", "save", full, key, node=node)
    ctl("export", exported, key, "--allow-clear-text", node=node)
    ctl("snapshot", "decrypt", full, plain, key, "--allow-clear-text")
    assert find_secrets({"": plain.read_bytes()}) == find_secrets({"": exported.read_bytes()}) == set(SECRETS)
    assert hashlib.sha256(plain.read_bytes()[:-32]).digest() == plain.read_bytes()[-32:]
    assert ctl("hashkv", plain) == ctl("hashkv", full, key) == ctl("hashkv", exported)
    for target in (tmp_path / "refused.db", "-"):
        assert "would be in clear text" in ctl("snapshot", "save", target, node=node, code=1)
    assert not list(tmp_path.glob("refused*"))
    ctl("snapshot", "save", plain, "--allow-clear-text", node=node)
    (tmp_path / "etcdctl").symlink_to(paths.KEYWAYCTL)
    save = [tmp_path / "etcdctl", f"--endpoints={node.endpoint}", "snapshot", "save", exported]
    assert (
        "this backup is in clear text"
        in subprocess.run(save, capture_output=True, text=True, check=True).stderr
    )
    assert find_secrets({"": plain.read_bytes()}) == find_secrets({"": exported.read_bytes()}) == set(SECRETS)
    node.client.put(b"secret-key/later", b"secret-value")
    for _ in range(2):  # An incremental backup may replace another one.
        ctl("snapshot", "save", increment, "--base", full, key, node=node)
    assert find_secrets({"full": full.read_bytes(), "increment": increment.read_bytes()}) == set()

    key_id = json.loads(ctl("snapshot", "status", full, key, "-w", "json"))["master_key"]
    assert key_id in ctl("snapshot", "status", full, code=3)
    wrong = ctl(
        "snapshot", "status", full, "--encryption-key-file=/dev/stdin", input=new_key().encode(), code=3
    )
    assert f"needs master key {key_id}" in wrong
    assert "damage" not in wrong
    intact, bad = full.read_bytes(), tmp_path / "bad.db"
    for content, message in [
        (intact[:30] + bytes([intact[30] ^ 1]) + intact[31:], "is damaged"),
        (intact[:-4096], "is damaged"),
        (intact[:200], "truncated"),
        (intact.replace(b"backup 1", b"backup 2", 1), "has encrypted backup format 2"),
    ]:
        bad.write_bytes(content)
        assert message in ctl("snapshot", "status", bad, key, code=3)

    ctl("snapshot", "restore", full, "--data-dir", tmp_path / "data", key)
    assert find_secrets(read_files(tmp_path / "data")) == set()
    contents = read_all(node.client)
    node.encryption = [f'key_command = ["cat", "{node.cluster.master_key_file}"]']
    assert restore_and_read(node, full, increment) == contents


def test_stored_data_of_encryption_format_1_opens(node):
    record = stored_data.read_record("encryption1/killed")
    stored_data.unpack("encryption1/killed", node.cluster.directory)
    node.cluster.master_key_file.chmod(0o600)
    node.storage = "lmdb"
    set_mode(node, "encrypt")
    assert find_secrets(read_files(node.cluster.directory)) == set()

    def hash_contents():
        return stored_data.hash_contents(node.client, record["revision"], record["compact_revision"])

    node.start()
    assert hash_contents() == record["hash"]
    restore_and_read(node, node.cluster.directory / "full.db", node.cluster.directory / "next.inc")
    assert hash_contents() == record["hash"]
