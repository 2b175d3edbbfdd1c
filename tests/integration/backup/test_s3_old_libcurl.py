# SPDX-License-Identifier: Apache-2.0
"""S3 against MinIO, with upstream builds of the libcurl versions that enterprise distributions ship."""

import json
import os

import pytest

from harness import peers
from harness.ctl import ctl, run_keywayctl
from harness.s3 import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore

pytestmark = [pytest.mark.release, pytest.mark.usefixtures("keyway_only")]

RHEL_8, RHEL_9, UBUNTU_22_04 = peers.OLD_LIBCURLS.values()
PLACE = f"s3://{BUCKET}/a folder/with+signs=ä"


@pytest.fixture
def store(need, tmp_path):
    with ObjectStore(need(peers.minio), tmp_path / "store") as started:
        yield started


@pytest.mark.parametrize("uses_session_token", [False, True])
@pytest.mark.parametrize("version", [RHEL_9, UBUNTU_22_04])
def test_a_backup_is_saved_listed_and_restored(
    make_cluster, need, store, tmp_path, version, uses_session_token
):
    library = need(lambda: peers.libcurl(version))
    environment = store.environment | {"LD_PRELOAD": str(library)}
    if uses_session_token:
        (tmp_path / "config").write_text(
            "[default]\nrole_arn = arn:aws:iam::123456789012:role/backup\nsource_profile = base\n"
            f"[profile base]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n"
        )
        environment |= {"AWS_CONFIG_FILE": str(tmp_path / "config"), "AWS_ENDPOINT_URL_STS": store.endpoint}
        del environment["AWS_ACCESS_KEY_ID"], environment["AWS_SECRET_ACCESS_KEY"]
    node = make_cluster(1, tls="0").one
    value = os.urandom(1 << 20)
    for number in range(20):  # The upload has several parts.
        node.client.put(b"key-%d" % number, value)

    ctl("snapshot", "save", f"{PLACE}/one.db", node=node, env=environment)
    listed = run_keywayctl("snapshot", "list", PLACE, "-w", "json", env=environment | {"LD_DEBUG": "files"})
    assert node.stop() == 0
    node.data_dir.rename(tmp_path / "old-data")
    ctl("snapshot", "restore", f"{PLACE}/one.db", "--config", node.config_path, env=environment)

    assert [each["name"] for each in json.loads(listed.stdout)] == ["one.db"]
    loaded = {line.split()[-1] for line in listed.stderr.splitlines() if "calling init" in line}
    assert {path for path in loaded if "/libcurl.so" in path} == {str(library)}
    node.start()
    assert node.client.get(b"key-19").kvs[0].value == value


def test_a_libcurl_that_is_too_old_is_named(need, store):
    environment = store.environment | {"LD_PRELOAD": str(need(lambda: peers.libcurl(RHEL_8)))}

    error = ctl("snapshot", "list", PLACE, env=environment, code=3)

    assert f"libcurl (version {RHEL_8}) is too old" in error and "7.62 or later" in error
    assert "install the package" not in error
