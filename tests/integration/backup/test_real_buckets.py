# SPDX-License-Identifier: Apache-2.0
"""Buckets that are locked, versioned, archived, throttled, slow or hanging, on MinIO and on a mock."""

import datetime
import json
import os
import re
import shutil
import ssl
import threading
import time

import pytest

from harness import manual, peers, pki
from harness.backups import everything, restore
from harness.cluster import wait_until
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import ctl
from harness.mock_http import MockServer
from harness.s3 import ACCESS_KEY, SECRET_KEY, ObjectStore
from harness.strict_s3 import StrictStore, error, secret_of

pytestmark = pytest.mark.usefixtures("keyway_only")

SAVE = ("snapshot", "save", "s3://backups/full.db")
DEFAULT_LOCK = (
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
    "<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
)


@pytest.fixture
def store():
    with StrictStore() as started:
        yield started


@pytest.fixture
def node(make_cluster):
    return make_cluster(1, tls="0").one


def list_uploads(store):
    return [request for request in store.requests if request.method == "PUT"]


def test_requests_share_a_connection_and_an_upload_needs_no_listing(store, node):
    store.keeps_connections = True

    ctl(*SAVE, node=node, env=store.environment())

    upload, check = store.requests[-2:]
    assert (upload.method, check.method, check.query) == ("PUT", "GET", {})
    assert upload.client_port == check.client_port


def test_renewed_ca_file_applies_although_a_connection_is_open(store, make_cluster, tmp_path):
    made, ca_file = pki.session(), tmp_path / "ca.pem"
    certificate = made.issue("store")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    shutil.copy(made.authority.cert, ca_file)
    with MockServer(store.serve, context) as secure:
        secure.keeps_connections = True
        options = [f's3_endpoint = "{secure.url}"', f's3_ca_file = "{ca_file}"', 's3_access_key = "static"']
        section = make_section("s3://backups", *options, f's3_secret_key = "{secret_of("static")}"')
        node = make_cluster(1, tls="0", observers=section).one
        wait_until_saved(node)

        pki.replace_file(ca_file, made.members.cert.read_text())
        node.client.put(b"key", b"value")

        wait_until("the store is no longer trusted", lambda: "to the CA certificate" in node.log())


@pytest.mark.slow
def test_hung_upload_is_sent_again_while_it_still_hangs(store, node, stopwatch):
    retried, outcomes = threading.Event(), []

    def hang_once(request):
        if request.method == "PUT" and len(list_uploads(store)) == 1:
            outcomes.append(retried.wait(120))
            return None
        if request.method == "PUT":
            retried.set()
        return store.serve(request)

    store.respond = hang_once

    ctl(*SAVE, node=node, env=store.environment())

    assert wait_until("the first attempt ends", lambda: outcomes) == [True]
    first, second, *_ = list_uploads(store)
    stopwatch.check(second.time - first.time < 25, "the second attempt came late")


@pytest.mark.slow
def test_slow_upload_is_not_cut_off(store, node):
    node.client.put(b"key", os.urandom(900_000))  # The kernel buffers all of it at once.
    store.read_bytes_per_s = 150_000

    ctl(*SAVE, node=node, env=store.environment())

    assert len(list_uploads(store)) == 1


@pytest.mark.parametrize("is_stored", [True, False])
def test_lock_that_refuses_a_retry_counts_only_if_the_first_attempt_arrived(store, node, is_stored):
    def lose_response(request):
        if request.method != "PUT":
            return store.serve(request)
        if len(list_uploads(store)) > 1:
            return error(409, "ObjectLockedByBucketPolicy")
        store.objects["backups/full.db"] = request.body if is_stored else bytes(len(request.body))
        return None

    store.respond = lose_response

    said = ctl(*SAVE, node=node, env=store.environment(), code=0 if is_stored else 1)

    assert ("Snapshot saved" if is_stored else "wait until the bucket's lock") in said


@pytest.mark.parametrize(
    "failure, advice",
    [(error(403, "InvalidObjectState"), "restore-object"), (error(503, "SlowDown"), "try again later")],
)
def test_unreadable_object_gets_the_right_advice(store, failure, advice):
    store.respond = lambda _: failure
    environment = store.environment(AWS_MAX_ATTEMPTS="1")

    assert advice in ctl("snapshot", "status", "s3://backups/full.db", env=environment, code=3)


@pytest.mark.slow
@pytest.mark.parametrize("refusal", [error(403, "AccessDenied"), error(403, "RetentionPolicyNotMet")])
def test_backup_continues_while_deletions_are_refused(store, make_cluster, label, refusal):
    store.respond = lambda request: refusal if request.method == "DELETE" else store.serve(request)
    options = [
        f's3_endpoint = "{store.url}"',
        's3_access_key = "static"',
        f's3_secret_key = "{secret_of("static")}"',
    ]
    node = make_cluster(1, tls="0", observers=make_section("s3://backups", *options)).one
    wait_until(
        "a deletion is refused", lambda: wait_until_saved(node) and "backup_upkeep_failed" in node.log()
    )

    node.client.put(b"later", b"value")
    wait_until_saved(node)

    assert any(request.method == "DELETE" for request in store.requests)
    copy = make_cluster(1, start=False, name=f"{label}-copy", tls="0").one
    restore(copy, "s3://backups", env=store.environment())
    copy.start()
    assert everything(copy.client)[1] == everything(node.client)[1]


def test_invalid_version_time_is_refused(store):
    environment = store.environment(AWS_S3_VERSION_AT="2026-12-30 14:05")

    assert "expected a time with a zone" in ctl("snapshot", "list", "s3://backups", env=environment, code=3)
    assert store.requests == []


def convert_to_xml(value):
    """Converts a JSON document of the AWS CLI into the XML that the CLI would send."""
    if isinstance(value, dict):
        return "".join(f"<{name}>{convert_to_xml(child)}</{name}>" for name, child in value.items())
    return value if isinstance(value, str) else json.dumps(value)


@pytest.mark.slow
def test_locked_bucket_restores_backups_that_were_deleted_or_overwritten(need, make_cluster, label, tmp_path):
    to = "s3://locked/production"
    (rule,) = json.loads(
        manual.read_blocks("docs/operate/object-storage.md#Add a lifecycle rule", "json")[0]
    )["Rules"]
    with ObjectStore(need(peers.minio), tmp_path / "store") as minio:
        lock = ["x-amz-bucket-object-lock-enabled: true"]
        wait_until("the bucket is made", lambda: minio.request("PUT", "/locked", headers=lock) == "")
        assert minio.request("PUT", "/locked?object-lock=", DEFAULT_LOCK) == ""
        assert (
            minio.request(
                "PUT", "/locked?lifecycle=", convert_to_xml({"LifecycleConfiguration": {"Rule": rule}})
            )
            == ""
        )
        keys = [f's3_access_key = "{ACCESS_KEY}"', f's3_secret_key = "{SECRET_KEY}"']
        node = make_cluster(
            1, tls="0", observers=make_section(to, f's3_endpoint = "{minio.endpoint}"', *keys)
        ).one
        for number in range(18):  # A merge then replaces 16 files.
            node.client.put(b"key/%d" % number, b"value" * 1000)
            wait_until_saved(node)
        wait_until("a deletion adds a marker", lambda: "backup_bucket_is_versioned" in node.log())
        expected = everything(node.client)
        node.stop()
        ctl("snapshot", "verify", to, env=minio.environment)
        intact_s = int(time.time()) + 1
        wait_until("the next second has begun", lambda: time.time() > intact_s + 0.1)

        listing = minio.request("GET", "/locked?versions=")
        versions = re.findall("<Version>.*?<Key>(.*?)</Key>.*?<VersionId>(.*?)</VersionId>", listing)
        for key, version in versions:
            assert "WORM protected" in minio.request("DELETE", f"/locked/{key}?versionId={version}")
            assert minio.request("PUT" if key.endswith(".db") else "DELETE", f"/locked/{key}") == ""

        ctl("snapshot", "restore", to, "--data-dir", tmp_path / "none", env=minio.environment, code=3)
        intact_at = datetime.datetime.fromtimestamp(intact_s, datetime.UTC).isoformat()
        earlier = {**minio.environment, "AWS_S3_VERSION_AT": intact_at}
        copy = make_cluster(1, start=False, name=f"{label}-copy", tls="0").one
        restore(copy, to, env=earlier)
        copy.start()
        assert everything(copy.client)[1] == expected[1]
        assert "unset it" in ctl("snapshot", "save", f"{to}/new.db", node=copy, env=earlier, code=1)
