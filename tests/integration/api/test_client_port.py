# SPDX-License-Identifier: Apache-2.0
"""The addresses, protocols and host names that api-etcd serves, and the JWT keys that auth-password accepts."""

import base64
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import socket
import struct
import subprocess
import urllib.request

import pytest

from harness import http2
from harness.client import Client, grpc, rpc
from harness.cluster import free_port, wait_until


@pytest.fixture
def make_node(make_cluster):
    """Returns a function that configures a node. `api` adds options to [[api]]; `edit` changes the whole file."""

    def make(api=None, edit=lambda text: text, tls=False, **options):
        node = make_cluster(1, start=False, tls=tls, **options).one
        plain_config = node.config
        lines = "".join(f"{name} = {json.dumps(value)}\n" for name, value in (api or {}).items())
        node.config = lambda: edit(plain_config().replace("[[api]]\n", "[[api]]\n" + lines))
        return node

    return make


def start(node):
    node.start()
    return node


def status_of(port, path="/livez", address="127.0.0.1", host=None, body=None, context=None, agent=None):
    if context:
        connection = http.client.HTTPSConnection(address, port, timeout=20, context=context)
    else:
        connection = http.client.HTTPConnection(address, port, timeout=20)
    headers = {name: value for name, value in (("Host", host), ("User-Agent", agent)) if value}
    connection.request("POST" if body else "GET", path, body, headers)
    with connection.getresponse() as response:
        return response.status


def json_status_of(port, **options):
    return status_of(port, "/v3/kv/range", body='{"key":"YQ=="}', **options)


def grpc_refusal(port, client_files=None):
    with Client(f"127.0.0.1:{port}", client_files) as client, pytest.raises(grpc.RpcError) as error:
        client.KV.Put(rpc.PutRequest(key=b"a"), timeout=20)
    return error.value.code()


def test_wildcards_cover_both_ip_families(make_node):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6 loopback address")
    hosts = [["0.0.0.0"], ["[::]"], [""], ["0.0.0.0", "[::]"], ["0.0.0.0", "[::1]"]]
    ports = [free_port() for _ in hosts]
    node = make_node()
    node.more_client_urls = [
        f"http://{host}:{port}" for port, some in zip(ports, hosts, strict=True) for host in some
    ]
    start(node)
    for port in ports:
        assert [status_of(port, address=address) for address in ("127.0.0.1", "::1")] == [200, 200]


def test_one_port_serves_repeated_urls_with_and_without_tls(make_node):
    node = make_node(tls=True)
    port = node.client_port
    node.more_client_urls = [node.client_url, f"http://127.0.0.1:{port}/", f"http://localhost:{port}"]
    start(node)
    with Client(node.endpoint, None) as plain:
        plain.put(b"a", b"plain")
    assert node.client.get(b"a").kvs[0].value == b"plain"
    assert status_of(port) == status_of(port, context=node.cluster.client_files.context()) == 200


def test_a_probe_port_with_tls_serves_no_keys(make_node):
    port = free_port()
    node = start(make_node({"probe_listen": [f"https://127.0.0.1:{port}"]}, tls=True))
    context = node.cluster.client_files.context()
    assert status_of(port, "/metrics", context=context) == 200
    assert json_status_of(port, context=context) == status_of(port, "/debug/vars", context=context) == 404
    assert grpc_refusal(port, node.cluster.client_files) == grpc.StatusCode.UNIMPLEMENTED


def test_a_probe_port_is_never_merged_with_a_client_port(make_node):
    url = f"http://127.0.0.1:{free_port()}"
    node = make_node({"probe_listen": [url]})
    node.more_client_urls = [url]
    assert node.launch().wait_exit() != 0
    assert f"cannot listen on {url}: Address already in use" in node.log()


def test_http_listen_separates_http_from_grpc(make_node):
    port = free_port()
    node = start(make_node({"http_listen": [f"http://127.0.0.1:{port}"]}))
    assert status_of(port) == json_status_of(port) == 200
    assert status_of(node.client_port) == json_status_of(node.client_port) == 404
    assert grpc_refusal(port) == grpc.StatusCode.UNIMPLEMENTED


@pytest.mark.parametrize("is_enabled", [True, False])
def test_latency_histograms_can_be_omitted(make_node, is_enabled):
    port = start(make_node({"latency_histograms": is_enabled})).client_port
    assert json_status_of(port) == 200
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=20) as response:
        metrics = response.read().decode()
    assert "grpc_server_handled_total" in metrics
    assert ("grpc_server_handling_seconds" in metrics) == is_enabled


def test_the_json_gateway_can_be_disabled(make_node):
    port = start(make_node({"json_gateway": False})).client_port
    assert json_status_of(port) == status_of(port, "/v3beta/kv/range", body="{}") == 404
    assert status_of(port) == 200


def test_advertised_names_are_allowed_hosts(make_node):
    def advertise(text):
        return text.replace(
            "advertise_client_urls = [", 'advertise_client_urls = ["http://db1.example.test.:1", '
        )

    port = start(make_node(edit=advertise)).client_port
    expected = {"db1.example.test": 200, f"DB1.example.test.:{port}": 200, "db2.example.test": 421}
    assert {host: status_of(port, host=host, agent="Mozilla/5.0") for host in expected} == expected
    assert status_of(port, host="db2.example.test", agent="curl/8.0") == 200
    assert status_of(port, host="db2.example.test") == 200
    assert status_of(port, "/metrics", host="db2.example.test") == 421


def test_enforced_host_names_allow_nothing_else(make_node):
    port = start(make_node({"host_names": ["db.example.test"], "host_names_enforced": True})).client_port
    expected = {"db.example.test:1": 200, "localhost": 421, "127.0.0.1": 421}
    assert {host: json_status_of(port, host=host) for host in expected} == expected


def test_zero_streams_means_no_limit(make_node):
    with start(make_node({"max_concurrent_streams": 0})).connect() as connection:
        connection.sendall(http2.PREFACE + http2.SETTINGS)
        frames = connection.makefile("rb")
        settings = dict(struct.iter_unpack(">HI", frames.read(int.from_bytes(frames.read(9)[:3], "big"))))
    assert settings[3] == 2**32 - 1


def jwt_options(method, key):
    return [
        'tokens = "jwt"',
        f'jwt_method = "{method}"',
        f'jwt_private_key_file = "{key}"',
        'token_ttl = "168h"',
    ]


def test_jwt_claims_must_have_the_right_type(make_node, tmp_path):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    def is_accepted(**claims):
        message = encode(b'{"alg":"HS256"}') + b"." + encode(json.dumps({**issued, **claims}).encode())
        token = message + b"." + encode(hmac.digest(b"short", message, hashlib.sha256))
        try:
            return bool(
                node.client.KV.Range(rpc.RangeRequest(key=b"a"), metadata=[("token", token.decode())])
            )
        except grpc.RpcError as error:
            assert error.details() == "etcdserver: invalid auth token"
            return False

    (tmp_path / "secret").write_text("short")
    node = start(make_node(auth_options=jwt_options("HS256", tmp_path / "secret")))
    node.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="secret"))
    node.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    node.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    token = node.client.Auth.Authenticate(rpc.AuthenticateRequest(name="root", password="secret")).token
    issued = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))

    assert is_accepted() and is_accepted(nbf=1.5)
    assert not any(is_accepted(nbf=value) for value in ("1", None, issued["exp"]))
    assert not is_accepted(exp="never") and not is_accepted(username=["root"])
    assert "the HMAC secret has 5 bytes; use at least 32" in node.log()


def test_unusable_jwt_keys_stop_the_start(make_node, tmp_path):
    key = tmp_path / "key.pem"
    node = make_node(auth_options=jwt_options("RS256", key))
    node.directory.mkdir()
    short = subprocess.run(["openssl", "genrsa", "512"], check=True, capture_output=True).stdout
    for contents, reason in [(short, "the RSA key has 512 bits"), (b"", "empty")]:
        key.write_bytes(contents)
        result = subprocess.run(node.command(), capture_output=True, text=True, timeout=20, check=False)
        assert result.returncode != 0 and reason in result.stderr


def test_passwords_are_hashed_at_normal_priority(make_node):
    node = start(make_node())
    node.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="secret"))
    tasks = pathlib.Path(f"/proc/{node.pid}/task")
    hashing = wait_until(  # A thread may end while the names are read.
        "the threads",
        lambda: [
            int(task.name) for task in tasks.iterdir() if (task / "comm").read_text() == "auth-password\n"
        ],
    )
    assert {os.getpriority(os.PRIO_PROCESS, task) for task in hashing} == {
        os.getpriority(os.PRIO_PROCESS, node.pid)
    }
