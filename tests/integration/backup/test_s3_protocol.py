# SPDX-License-Identifier: Apache-2.0
"""The S3 client against a strict loopback mock: URLs, checksums, retries and overwriting."""

import json
import os
import ssl
import subprocess
import threading

import pytest

from harness import paths, pki
from harness.cluster import Cluster, wait_until
from harness.ctl import ctl
from harness.mock_http import MockServer, Response
from harness.strict_s3 import StrictStore, error, secret_of

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def store():
    with StrictStore() as started:
        yield started


@pytest.fixture
def node(make_cluster):
    return make_cluster(1, tls="0").one


@pytest.fixture(scope="module")
def large_node():
    """A node whose backup needs two parts."""
    cluster = Cluster("keyway", 1, "s3-protocol-large", tls="0")
    try:
        cluster.start()
        for number in range(9):
            cluster.one.client.put(b"k/%d" % number, os.urandom(1_000_000))
        yield cluster.one
    finally:
        cluster.close()


def step_of(request):
    for field, step in (
        ("list-type", "list"),
        ("uploads", "start"),
        ("partNumber", "part"),
    ):
        if field in request.query:
            return step
    return "complete" if request.method == "POST" else request.method


def fail_once(store, **failures):
    """Answers the first request of each named step with its failure. Returns the failures that are left."""
    store.respond = lambda request: (
        failures.pop(step_of(request)) if step_of(request) in failures else store.serve(request)
    )
    return failures


def list_names(environment):
    listed = ctl("snapshot", "list", "s3://backups", "-w", "json", env=environment)
    return [each["name"] for each in json.loads(listed)]


def test_endpoint_without_a_scheme_gets_no_request(store):
    bare = store.url.removeprefix("http://")
    by_variable = ctl(
        "snapshot",
        "list",
        "s3://b",
        env=store.environment(AWS_ENDPOINT_URL_S3=bare),
        code=3,
    )
    by_flag = ctl(
        "snapshot",
        "list",
        "s3://b",
        f"--s3-endpoint={bare}",
        env=store.environment(),
        code=3,
    )

    assert "AWS_ENDPOINT_URL_S3: the URL must begin with https://" in by_variable
    assert "the URL must begin with https://" in by_flag
    assert store.requests == []


def test_https_trusts_the_named_ca_only(store):
    made = pki.session()
    certificate = made.issue("store")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    with MockServer(store.serve, context) as secure:
        environment = store.environment(AWS_ENDPOINT_URL_S3=secure.url, AWS_CA_BUNDLE=str(made.members.cert))
        assert "to the CA certificate" in ctl("snapshot", "list", "s3://b", env=environment, code=3)
        assert secure.requests == []
        assert list_names({**environment, "AWS_CA_BUNDLE": str(made.authority.cert)}) == []


def test_listing_follows_tokens_with_entities_and_decodes_keys(store):
    names = sorted(["a b.db", "a+b.db", "a&b.db", "a%20b.db", "ü.db"])
    store.objects = {f"backups/{name}": b"x" for name in names}

    assert list_names(store.environment()) == names
    assert len(store.requests) == 3


def test_dot_segments_stay_in_their_bucket(store, node):
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "snapshot", "save", "s3://a/../b/./x.db"]
    done = subprocess.run(command, env=store.environment(), capture_output=True, text=True)

    # libcurl 8.14 and later cannot sign such a key.
    expected = (1, []) if "path-as-is" in done.stderr else (0, ["a/../b/./x.db"])
    assert (done.returncode, list(store.objects)) == expected, done.stderr


@pytest.mark.parametrize("style, hosts", [("auto", ["", "backups."]), ("virtual", ["backups."])])
def test_store_that_refuses_path_style_gets_virtual_host_urls(store, style, hosts):
    store.objects["backups/full.db"] = b"x"
    store.respond = lambda request: (
        store.serve(request) if request.path == "/" else error(403, "SecondLevelDomainForbidden")
    )
    # libcurl resolves every name below localhost to loopback without asking a name server.
    host = f"localhost:{store.port}"
    environment = store.environment(AWS_ENDPOINT_URL_S3=f"http://{host}", AWS_S3_ADDRESSING_STYLE=style)

    assert list_names(environment) == ["full.db"]
    assert [request.headers["Host"] for request in store.requests] == [prefix + host for prefix in hosts]


def test_small_upload_and_listing_are_retried(store, node):
    left = fail_once(store, list=error(503, "SlowDown"), PUT=None)

    ctl("snapshot", "save", "s3://backups/full.db", node=node, env=store.environment())

    assert left == {}
    ctl("snapshot", "status", "s3://backups/full.db", env=store.environment())


@pytest.mark.slow
def test_uploads_can_carry_the_encryption_header_that_a_policy_demands(store, node, large_node):
    def enforce_policy(request):
        """Amazon S3 also refuses the header on every other request."""
        expected = "aws:kms" if step_of(request) in ("PUT", "start") else None
        is_allowed = request.headers["x-amz-server-side-encryption"] == expected
        return store.serve(request) if is_allowed else error(403, "AccessDenied")

    store.respond = enforce_policy
    save, variable = ("snapshot", "save", "s3://backups/full.db"), "AWS_S3_SERVER_SIDE_ENCRYPTION"

    assert variable in ctl(*save, node=node, env=store.environment(), code=1)
    assert "expected AES256" in ctl(*save, node=node, env=store.environment(**{variable: "kms"}), code=1)
    for source in (node, large_node):
        ctl(*save, "--replace", node=source, env=store.environment(**{variable: "aws:kms"}))
    assert {"PUT", "start", "part"} <= set(map(step_of, store.requests))


def test_scheduled_backups_carry_the_configured_encryption_header(store, make_cluster):
    section = ["[backup]", 'to = "s3://backups/main"', 'every = "1s"', f's3_endpoint = "{store.url}"']
    section += ['s3_access_key = "static"', f's3_secret_key = "{secret_of("static")}"']
    make_cluster(1, tls="0", observers=[*section, 's3_server_side_encryption = "AES256"'])

    wait_until("a backup", lambda: store.objects)

    uploads = [request for request in store.requests if request.method == "PUT"]
    assert {request.headers["x-amz-server-side-encryption"] for request in uploads} == {"AES256"}


def test_every_step_of_a_multipart_upload_is_retried(store, large_node):
    left = fail_once(
        store,
        start=error(503, "SlowDown"),
        part=error(400, "RequestTimeout"),
        complete=error(200, "InternalError"),
    )

    ctl(
        "snapshot",
        "save",
        "s3://backups/full.db",
        node=large_node,
        env=store.environment(),
    )

    assert left == {}
    ctl("snapshot", "status", "s3://backups/full.db", env=store.environment())


@pytest.mark.parametrize("is_completed", [True, False])
@pytest.mark.slow
def test_lost_completion_response_counts_only_if_the_object_is_new(store, large_node, is_completed):
    def lose_response(request):
        if step_of(request) != "complete" or store.parts is None:
            return store.serve(request)
        store.serve(request)
        if not is_completed:  # An older object of the same size is there instead.
            store.objects["backups/full.db"] = bytes(len(store.objects["backups/full.db"]))
        return None

    store.respond = lose_response

    save = ["snapshot", "save", "s3://backups/full.db"]
    said = ctl(*save, node=large_node, env=store.environment(), code=0 if is_completed else 1)

    assert ("Snapshot saved" if is_completed else "NoSuchUpload") in said


@pytest.mark.slow
def test_silent_completion_is_not_cut_off(store, large_node):
    def complete_slowly(request):
        if step_of(request) == "complete":
            threading.Event().wait(45)  # Other requests are abandoned after 30 s of silence.
        return store.serve(request)

    store.respond = complete_slowly

    ctl(
        "snapshot",
        "save",
        "s3://backups/full.db",
        node=large_node,
        env=store.environment(),
    )

    assert [step_of(request) for request in store.requests].count("complete") == 1


@pytest.mark.parametrize("failure, attempts", [(error(500, "InternalError"), 2), (error(403, "AccessDenied"), 1),
                                               (Response(301, headers={"Location": "/other"}), 1)])  # fmt: skip
def test_only_transient_failures_are_retried_up_to_the_limit(store, failure, attempts):
    store.respond = lambda _: failure

    ctl(
        "snapshot",
        "list",
        "s3://backups",
        env=store.environment(AWS_MAX_ATTEMPTS="2"),
        code=3,
    )

    assert len(store.requests) == attempts


@pytest.mark.parametrize("denied", ["nothing", "list", "GET"])
def test_save_replaces_a_backup_but_no_other_object(store, node, denied):
    store.respond = lambda request: (
        error(403, "AccessDenied") if step_of(request) == denied else store.serve(request)
    )
    store.objects["backups/notes.txt"] = b"my notes"

    said = ctl(
        "snapshot",
        "save",
        "s3://backups/notes.txt",
        node=node,
        env=store.environment(),
        code=1,
    )

    assert "exists and is not a backup" in said
    assert store.objects["backups/notes.txt"] == b"my notes"
    save = ("snapshot", "save", "s3://backups/notes")
    ctl(*save, node=node, env=store.environment())
    if denied == "GET":
        assert "cannot be compared" in ctl(*save, node=node, env=store.environment(), code=1)
        save += ("--replace",)
    ctl(*save, node=node, env=store.environment())
