# SPDX-License-Identifier: Apache-2.0
"""The server side of the web console: the plugin, the cluster inspection, and `keywayctl console`."""

import contextlib
import hashlib
import http.client
import json
import re
import socket
import subprocess

import pytest

from harness import paths, pki
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.console_api import CONSOLE, add_reader, b64, log_in, require_login, send

pytestmark = pytest.mark.usefixtures("keyway_only")

PUT = {"success": [{"request_put": {"key": b"k", "value": b"v"}}]}
WRITES = (
    "kv/txn",
    "kv/compaction",
    "lease/revoke",
    "maintenance/alarm",
    "maintenance/defragment",
    "cluster/member/remove",
    *(f"auth/role/{verb}" for verb in ("add", "delete", "grant", "revoke")),
    *(f"auth/user/{verb}" for verb in ("add", "changepw", "delete", "grant", "revoke")),
    "keyway/connections/close",
    *(f"keyway/{rules}/{verb}" for rules in ("limits", "quotas") for verb in ("set", "remove")),
    *(f"keyway/settings/{verb}" for verb in ("set", "reset", "reload")),
)


@pytest.fixture
def closed_url():
    """The URL of a port that this test holds without listening on it."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{held.getsockname()[1]}"


def expect(reply, status):
    """Checks the status, and the headers that every response must have."""
    assert reply.status == status, reply.body
    policy = reply.headers["content-security-policy"]
    for rule in ("default-src 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"):
        assert rule in policy
    assert "unsafe" not in policy
    assert reply.headers["content-type"]
    assert reply.headers["x-content-type-options"] == "nosniff"
    assert reply.headers["cache-control"] == "no-store"
    assert reply.headers["referrer-policy"] == "no-referrer"
    assert "access-control-allow-origin" not in reply.headers
    return reply


def check_site(endpoint, headers):
    """Checks what the plugin and `keywayctl console` have in common."""
    web = paths.ROOT / "plugins" / "console" / "web"
    page = expect(send(endpoint, "/ui/?x=1", method="GET"), 200)
    assert (page.body, page.headers["content-type"]) == (
        (web / "index.html").read_bytes(),
        "text/html; charset=utf-8",
    )
    assert expect(send(endpoint, "/ui", method="GET"), 308).headers["location"].endswith("ui/")
    for path in ("/ui/../metrics", "/ui/%2e%2e/", "/ui/<script>"):
        assert b"script" not in expect(send(endpoint, path, method="GET"), 404).body
    expect(send(endpoint, "/ui/api/kv/txn", None, headers, method="GET"), 405)
    for path in ("auth/disable", "kv/put", "../v3/kv/put", "kv/range/../txn"):
        expect(send(endpoint, f"/ui/api/{path}", {}, headers), 404)
    for body in ("{", "[]", '{"key": 5}', "[" * 100_000):
        expect(send(endpoint, "/ui/api/kv/range", body, headers), 400)
    rebound = {"Host": "rebound.example", "Origin": "http://rebound.example"}
    expect(send(endpoint, "/ui/api/kv/txn", PUT, {**headers, **rebound}), 421)
    for origin in ("http://other.example", "null", "http://127.0.0.1:1"):
        expect(send(endpoint, "/ui/api/kv/txn", PUT, {**headers, "Origin": origin}), 403)
    own = {**headers, "Origin": f"http://{endpoint}"}
    assert "kvs" not in expect(send(endpoint, "/ui/api/kv/range", {"key": b"k"}, own), 200).json

    with contextlib.closing(http.client.HTTPConnection(endpoint, timeout=30)) as watch:
        watches = "\n".join(json.dumps({"create_request": {"key": b64(key)}}) for key in (b"j", b"k"))
        watch.request("POST", "/ui/api/watch", watches, own)
        events = watch.getresponse()
        assert all(json.loads(events.readline())["result"]["created"] for _ in range(2))
        expect(send(endpoint, "/ui/api/kv/txn", PUT, own), 200)
        assert json.loads(events.readline())["result"]["events"][0]["kv"]["value"] == b64(b"v")

    backup = expect(send(endpoint, "/ui/api/keyway/backup", {}, own), 200)
    assert backup.headers["content-type"] == "application/octet-stream"
    assert backup.headers["content-disposition"].startswith("attachment")
    assert hashlib.sha256(backup.body[:-32]).digest() == backup.body[-32:]


@contextlib.contextmanager
def serve_console(node, *arguments):
    command = [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={node.client_url}", "console", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            address = re.fullmatch(
                r"http://(127\.0\.0\.1:\d+)/ui/#secret=([0-9a-f]{64})\n", process.stdout.readline()
            )
            yield address[1], {"Keyway-Console-Secret": address[2]}
        finally:
            process.kill()


def test_plugin_serves_the_site_and_ignores_cors_origins(make_cluster):
    cluster = make_cluster(1, start=False, tls="0", observers=CONSOLE)
    node = cluster.one
    config = node.config
    node.config = lambda: config().replace('plugin = "api-etcd"', 'plugin = "api-etcd"\ncors_origins = ["*"]')
    cluster.start()

    check_site(node.endpoint, {})
    assert re.search(rf"serving_pages .*url={node.client_url}/ui/", node.log())
    root = send(node.endpoint, "/", None, {"Accept": "text/html,*/*"}, method="GET")
    assert (root.status, root.headers["location"]) == (307, "ui/")
    assert send(node.endpoint, "/", None, {"Accept": "*/*"}, method="GET").status == 404
    assert send(node.endpoint, "/ui/api/config").json["read_only"] is False
    assert send(node.endpoint, "/ui/api/config", {}).headers["connection"] is None  # The body was read.
    over_http2 = ["curl", "-si", "--http2-prior-knowledge", "-d", "{}", f"{node.client_url}/ui/api/config"]
    assert re.search(
        r"content-security-policy.*read_only", subprocess.check_output(over_http2, text=True), re.S
    )


def test_read_only_console_refuses_writes_on_every_path_of_its_pages(make_cluster):
    node = make_cluster(
        1, tls="0", observers=[*CONSOLE, "read_only = true", 'secret_prefixes = ["/a\\"b/"]']
    ).one

    config = send(node.endpoint, "/ui/api/config").json
    assert (config["read_only"], config["secret_prefixes"]) == (
        True,
        [b64(b"/registry/secrets/"), b64(b'/a"b/')],
    )
    for path in WRITES:
        expect(send(node.endpoint, f"/ui/api/{path}", PUT), 403)
    upgrade = {"Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Key": "x"}
    for page in ({"Origin": node.client_url}, {"Origin": "null"}, {"Sec-Fetch-Site": "same-origin"}):
        for root in ("/v3", "/v3beta"):
            assert send(node.endpoint, f"{root}/kv/txn", PUT, page).status == 403
        assert (
            send(node.endpoint, "/v3/lease/keepalive", None, {**page, **upgrade}, method="GET").status == 403
        )
    assert "kvs" not in expect(send(node.endpoint, "/ui/api/kv/range", {"key": b"k"}), 200).json
    assert send(node.endpoint, "/v3/kv/txn", PUT).status == 200  # Programs are not affected.


def test_single_sign_on_opens_the_policy_only_for_the_issuer(make_cluster):
    options = ['sso_issuer = "https://login.test/realm"', 'sso_token_endpoint = "https://t.test:8443/token"']
    node = make_cluster(1, tls="0", observers=[*CONSOLE, *options, 'sso_scopes = ["a", "b"]']).one

    config = expect(send(node.endpoint, "/ui/api/config"), 200)

    assert (
        "connect-src 'self' https://login.test https://t.test:8443;"
        in config.headers["content-security-policy"]
    )
    assert config.json["sso"] == {
        "issuer": "https://login.test/realm",
        "client_id": "keyway",
        "token_endpoint": "https://t.test:8443/token",
        "scopes": ["a", "b"],
        "extra_scopes": [],
        "token": "id",
        "confidential_client": False,
        "logout_hint": False,
    }
    node.stop()
    node.config = lambda config=node.config: config().replace("https://login", "http://login")
    assert node.launch().wait_exit() != 0
    assert re.search("sso_issuer.*must begin with https://", node.log())


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--sso-issuer=login.test"], "--sso-issuer: expected a URL"),
        (["--sso-issuer=https://a.test; script-src *"], "--sso-issuer: expected a URL"),
        (["--sso-issuer=https://*.test"], "--sso-issuer: expected a DNS name"),
        (["--sso-issuer=https://a.test:1;x"], "--sso-issuer: expected a DNS name"),
        (["--sso-issuer=http://127.0.0.1.test"], "must begin with https://"),
        (["--sso-issuer=https://a.test", '--sso-client-id=a"b'], "--sso-client-id: expected one word"),
        (["--sso-client-id=other"], "need the issuer's URL"),
        (["--sso-confidential-client"], "need the issuer's URL"),
        (["--sso-issuer=https://a.test", "--sso-extra-scopes=a\\b"], "--sso-extra-scopes: expected one word"),
        (["--sso-issuer=https://a.test", "--sso-token=jwt"], "--sso-token: expected id, access or both"),
    ],
)
def test_keywayctl_console_refuses_bad_single_sign_on_flags(flags, message, closed_url):
    command = [paths.KEYWAYCTL, f"--endpoints={closed_url}", "console", *flags]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30)

    assert (done.returncode, message in done.stderr) == (128, True), done.stderr


def test_keywayctl_console_limits_requests_and_ends_abandoned_watches(make_cluster):
    node = make_cluster(1, tls="0").one
    with serve_console(node) as (endpoint, secret):
        for headers, status in (
            ({"Content-Length": str((16 << 20) + 1)}, 413),
            ({"Content-Length": "-1"}, 400),
            ({"Transfer-Encoding": "chunked"}, 400),
            ({"X-Long": "x" * 100_000}, 400),
            ({f"X-{number}": "x" * 4000 for number in range(20)}, 400),
            ({"Origin": f"http://{endpoint}", "origin": "null"}, 400),
        ):
            reply = expect(send(endpoint, "/ui/api/kv/range", '{"key": "aw=="}', secret | headers), status)
            assert reply.json["message"]
        page = send(endpoint, "/ui/", None, {"Range": "bytes=0-1", "Accept-Encoding": "br"}, method="GET")
        assert expect(page, 200).body.startswith(b"<!doctype")
        assert "connect-src 'self';" in page.headers["content-security-policy"]

        for _ in range(70):  # The server has 64 threads.
            with contextlib.closing(http.client.HTTPConnection(endpoint, timeout=30)) as watch:
                request = '{"create_request": {"key": "aw=="}}'
                watch.request("POST", "/ui/api/watch", request, {**secret, "Accept-Encoding": "gzip"})
                with watch.getresponse() as events:
                    assert json.loads(events.readline())["result"]["created"]

        command = [paths.KEYWAYCTL, f"--endpoints={node.client_url}", "console", f"--listen={endpoint}"]
        second = subprocess.run(command, capture_output=True, text=True, timeout=30)
        assert "Address already in use" in second.stderr


def connect(endpoint):
    host, port = endpoint.split(":")
    return socket.create_connection((host, int(port)), timeout=30)


def test_keywayctl_console_checks_its_secret_before_it_reads_a_body(make_cluster):
    with serve_console(make_cluster(1, tls="0").one) as (endpoint, secret):
        for start in ("POST /ui/api/kv/range", "POST /ui/"):
            for framing in (f"Content-Length: {16 << 20}", "Transfer-Encoding: chunked"):
                for end, guess in (("\r\n", "X: y"), ("\n", f"Keyway-Console-Secret: {'0' * 64}")):
                    with connect(endpoint) as connection:
                        lines = [f"{start} HTTP/1.1", f"Host: {endpoint}", framing, guess, "", ""]
                        connection.sendall(end.join(lines).encode())
                        assert connection.recv(4096).startswith(b"HTTP/1.1 401 ")
        padded = secret | {f"X-{number}": "x" * 4000 for number in range(10)}
        expect(send(endpoint, "/ui/api/kv/range", '{"key": "aw=="' + " " * (1 << 20) + "}", padded), 200)


@pytest.mark.slow
def test_keywayctl_console_closes_an_unused_connection_silently(make_cluster):
    with (
        serve_console(make_cluster(1, tls="0").one) as (endpoint, _),
        connect(endpoint) as unused,
        connect(endpoint) as stalled,
    ):
        stalled.sendall(b"GET /ui/ HTTP/1.1\r\n")
        assert unused.recv(4096) == b""
        assert stalled.recv(4096).startswith(b"HTTP/1.1 400 ")


def test_two_handlers_of_one_path_stop_the_start(make_cluster):
    node = make_cluster(1, start=False, observers=[*CONSOLE, *CONSOLE, "read_only = true"]).one

    assert node.launch().wait_exit() != 0
    assert "both handle /ui/" in node.log()


def test_inspection_follows_the_callers_rights_and_needs_no_leader(make_cluster, closed_url):
    secret = [
        "[[observer]]",
        'plugin = "traces-otlp"',
        f'collector = "{closed_url}"',
        'headers = "key=hidden"',
    ]
    cluster = make_cluster(3, start=False, tls="0", observers=[*CONSOLE, *secret])
    node = cluster.one
    for member in cluster:  # Every write takes longer than this.
        member.config = lambda config=member.config: config().replace(
            "[node]", '[node]\nslow_request = "1ms"'
        )
    stalls = [member.flush_switches()[0] for member in cluster]
    cluster.start()
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    alice, root = log_in(node.client, "alice"), log_in(node.client, "root")
    for stall in stalls:
        stall.write_text("20")
    expect(send(node.endpoint, "/ui/api/kv/txn", PUT, root), 200)
    for stall in stalls:
        stall.unlink()

    def call(path, headers=None, status=200):
        return expect(send(node.endpoint, f"/ui/api/keyway/{path}", {}, headers), status).json

    def inspect_all(headers):
        found = call("cluster/inspect", headers)
        roles = sorted(member.get("role", "") for member in found["members"] if "error" not in member)
        return roles == ["follower", "follower", "leader"] and found

    found = call("cluster/inspect", root)  # Later slow requests would displace the write.
    own = next(member for member in found["members"] if member["member"]["name"] == node.name)
    assert own["figures"]["requests_total"] == sum(own["request_seconds"]["counts"]) > 0
    slow = next(slow for slow in own["slow_requests"] if slow["kind"] == "txn")
    assert (slow["key"], slow["user"], slow["took_ms"] >= 1) == (b64(b"k"), b64(b"root"), True)

    assert {**call("whoami"), "header": None} == {"auth_enabled": True, "header": None}
    assert call("whoami", root)["is_admin"]
    caller = call("whoami", alice)
    assert (caller["user"], caller["roles"], "is_admin" in caller) == ("alice", ["alice-0"], False)
    assert caller["permissions"] == [{"key": b64(b"/app/"), "range_end": b64(b"/app0")}]
    call("cluster/inspect", status=400)
    call("backup", alice, status=403)
    for path in ("whoami", "cluster/inspect", "backup"):
        call(path, {"Authorization": "Bearer forged"}, status=401)

    found = wait_until("all reports", lambda: inspect_all(root))
    for member in found["members"]:
        assert int(member["status"]["dbSize"]) > 0
        assert sum(member["fsync_seconds"]["counts"]) > 0
        assert re.fullmatch(r"\d+\.\d+\.\d+", member["version"])
        assert "console" in [plugin["id"] for plugin in member["plugins"]]
    assert "hidden" not in json.dumps(found)
    for member in wait_until("all reports", lambda: inspect_all(alice))["members"]:
        assert "keys" not in member["figures"]
        assert not any("key" in slow or "user" in slow for slow in member.get("slow_requests", []))

    for other in list(cluster)[1:]:
        other.kill()

    def inspect_without_leader():
        found = call("cluster/inspect", alice)
        findings = [finding["finding"] for finding in found.get("findings", [])]
        return "leader" not in found and "has no leader: 1 of 3 voters answer" in findings and found

    found = wait_until("no leader", inspect_without_leader)
    assert sorted("error" in member for member in found["members"]) == [False, True, True]
    assert call("whoami", alice)["user"] == "alice"


def test_keywayctl_serves_a_cluster_that_requires_certificates(make_cluster):
    cluster = make_cluster(1, pki=pki.session())
    node = cluster.one
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    certificate = cluster.client_files.ctl_arguments()

    with serve_console(node, *certificate) as (endpoint, secret):
        for wrong in ({}, {"Keyway-Console-Secret": "0" * 64}, {"Keyway-Console-Secret": ""}):
            for path in ("config", "kv/txn", "keyway/backup"):
                expect(send(endpoint, f"/ui/api/{path}", PUT, wrong), 401)
        expect(send(endpoint, "/v3/kv/txn", PUT, secret), 404)
        check_site(endpoint, secret)
        assert send(endpoint, "/ui/api/keyway/whoami", {}, secret).json["user"] == "root"
        assert (
            send(endpoint, "/ui/api/keyway/cluster/inspect", {}, secret).json["members"][0]["figures"]["keys"]
            == 1
        )
        login = send(endpoint, "/ui/api/auth/authenticate", {"name": "alice", "password": "alice"}, secret)
        alice = {**secret, "Authorization": f"Bearer {login.json['token']}"}
        expect(send(endpoint, "/ui/api/kv/range", {"key": b"k"}, alice), 403)
        expect(
            send(endpoint, "/ui/api/kv/range", {"key": b"k"}, {**secret, "Authorization": "Bearer forged"}),
            401,
        )

    with serve_console(node, *certificate, "--read-only", "--secret-prefix=/vault/") as (
        endpoint,
        other_secret,
    ):
        assert other_secret != secret
        assert b64(b"/vault/") in send(endpoint, "/ui/api/config", {}, other_secret).json["secret_prefixes"]
        for path in WRITES:
            expect(send(endpoint, f"/ui/api/{path}", PUT, other_secret), 403)
        assert (
            send(endpoint, "/ui/api/kv/range", {"key": b"k"}, other_secret).json["kvs"][0]["version"] == "1"
        )


def test_a_proxys_certificate_gives_its_visitors_no_rights(make_cluster):
    cluster = make_cluster(1, pki=pki.session(), observers=CONSOLE)
    node, tls = cluster.one, cluster.client_files.context()
    node.client.put(b"k", b"secret")
    require_login(node.client)

    assert "user" not in send(node.endpoint, "/ui/api/keyway/whoami", {}, tls=tls).json
    for path, request in (("kv/range", {"key": b"k"}), ("kv/txn", PUT), ("keyway/backup", {})):
        assert b"user name is empty" in send(node.endpoint, f"/ui/api/{path}", request, tls=tls).body


def test_a_browsers_certificate_names_the_caller_only_in_a_console_that_allows_it(make_cluster):
    options = ["console_certificate_login = true"]
    cluster = make_cluster(1, pki=pki.session(), observers=CONSOLE, api_options=options)
    node, tls = cluster.one, cluster.client_files.context()
    require_login(node.client)

    assert (
        send(node.endpoint, "/ui/api/keyway/whoami", {}, {"Origin": node.client_url}, tls=tls).json["user"]
        == "root"
    )
    assert "user" not in send(node.endpoint, "/v3/keyway/whoami", {}, tls=tls).json
    expect(send(node.endpoint, "/ui/api/kv/txn", PUT, {"Origin": f"http://{node.endpoint}"}, tls=tls), 403)


@pytest.mark.parametrize("address", ["0.0.0.0:0", ":0", "[::]:0", "127.0.0.1", "127.0.0.1:70000"])
def test_keywayctl_console_listens_only_on_loopback(address, closed_url):
    command = [paths.KEYWAYCTL, f"--endpoints={closed_url}", "console", f"--listen={address}"]
    done = subprocess.run(command, capture_output=True, timeout=30)

    assert (done.returncode, b"must be a loopback address" in done.stderr) == (128, True)
