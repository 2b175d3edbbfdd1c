# SPDX-License-Identifier: Apache-2.0
"""Each request of an upload or a download fails in turn. A command that reports success has the whole backup."""

import hashlib
import itertools
import os

import pytest

from harness.cluster import wait_until
from harness.ctl import ctl, run_keywayctl
from harness.mock_http import Response
from harness.strict_s3 import StrictStore, error

pytestmark = pytest.mark.usefixtures("keyway_only")
NAME = "backups/full.db"
URL = f"s3://{NAME}"
FAULTS = {
    "error": error(500, "InternalError"),
    "closed connection": None,
    "page of a proxy": Response(200, "<html>Sign in</html>"),
}


@pytest.fixture
def store():
    with StrictStore() as started:
        yield started


def run_once(store, *words, code=None):
    return run_keywayctl(*words, env=store.environment(AWS_MAX_ATTEMPTS="1"), code=code)


def fail_each_request(store, *words, faults=tuple(FAULTS)):
    """Yields the result of the command for each fault of each of its requests."""
    objects = dict(store.objects)
    for number, name in ((n, each) for n in itertools.count(1) for each in faults):
        store.objects = dict(objects)
        store.requests.clear()
        store.respond = lambda request, number=number, fault=FAULTS[name]: (
            fault if len(store.requests) == number else store.serve(request)
        )
        done = run_once(store, *words)
        if len(store.requests) < number:
            assert number > 1 and done.returncode == 0, done.stderr
            return
        print(f"request {number}, {name}: {done.stderr}")
        assert done.returncode == 0 or (done.returncode > 0 and "s3://backups" in done.stderr)
        yield done


@pytest.mark.parametrize(
    "value_bytes, faults",
    [(1, list(FAULTS)), pytest.param(1_000_000, ["page of a proxy"], marks=pytest.mark.slow)],
    ids=["one_part", "two_parts"],
)
def test_an_upload_is_whole_or_absent_and_leaves_no_parts(store, make_cluster, value_bytes, faults):
    node = make_cluster(1, tls="0").one
    for number in range(9):
        node.client.put(b"k/%d" % number, os.urandom(value_bytes))

    for done in fail_each_request(
        store, f"--endpoints={node.endpoint}", "snapshot", "save", URL, faults=faults
    ):
        # The command waits only two seconds for the response to its abort.
        wait_until("the upload is complete or aborted", lambda: store.parts is None)
        assert list(store.objects) == ([NAME] if done.returncode == 0 else [])
        for backup in store.objects.values():
            assert hashlib.sha256(backup[:-32]).digest() == backup[-32:]


def test_a_failed_download_restores_nothing(store, make_cluster, tmp_path):
    ctl("snapshot", "save", URL, node=make_cluster(1, tls="0").one, env=store.environment())
    place = tmp_path / "restored"

    for done in fail_each_request(store, "snapshot", "restore", URL, "--keep-revisions", "--data-dir", place):
        assert done.returncode != 0 and not place.exists()


def test_an_upload_that_the_store_drops_is_no_backup(store, make_cluster):
    accepted = Response(headers={"ETag": '"1"'})
    store.respond = lambda request: accepted if request.method == "PUT" else store.serve(request)
    endpoint = make_cluster(1, tls="0").one.endpoint

    assert (
        "does not list it"
        in run_once(store, f"--endpoints={endpoint}", "snapshot", "save", URL, code=1).stderr
    )


def test_an_outage_lets_no_save_overwrite_another_object(store, make_cluster):
    """These credentials cannot list, so only a read shows what the object is."""

    def fail_reads(request):
        if "list-type" in request.query:
            return error(403, "AccessDenied")
        return error(503, "SlowDown") if request.method == "GET" else store.serve(request)

    store.objects[NAME], store.respond = b"my notes", fail_reads

    done = run_once(store, f"--endpoints={make_cluster(1, tls='0').one.endpoint}", "snapshot", "save", URL)

    assert done.returncode == 1 and "SlowDown" in done.stderr
    assert store.objects[NAME] == b"my notes"


def test_a_partial_listing_is_an_error(store):
    store.objects = {f"backups/{number}.db": b"x" for number in range(5)}
    for done in fail_each_request(store, "snapshot", "list", "s3://backups"):
        assert done.returncode == 3 and done.stdout == ""

    store.respond = lambda _: Response(
        body="<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"
    )
    assert "no continuation token" in run_once(store, "snapshot", "list", "s3://backups", code=3).stderr


def test_each_refusal_names_its_remedy(store):
    for code, remedy in {
        "InvalidAccessKeyId": "check the access key",
        "ExpiredToken": "renew the session token",
        "PathStyleDomainForbidden": "AWS_S3_ADDRESSING_STYLE",
        "NoSuchBucket": "create the bucket",
        "RequestTimeTooSkewed": "correct this machine's clock",
        "PermanentRedirect": "set AWS_REGION",
        "PreconditionFailed": "replaced during the download",
    }.items():
        store.respond = lambda _, code=code: error(400, code)
        assert remedy in run_once(store, "snapshot", "status", URL, code=3).stderr
