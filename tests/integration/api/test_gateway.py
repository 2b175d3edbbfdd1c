# SPDX-License-Identifier: Apache-2.0
"""etcd's HTTP/JSON gateway on real nodes, with a plain HTTP client."""

import base64
import http.client
import json
import urllib.request

import pytest

from harness import pki
from harness.websocket import open_websocket_watch


@pytest.fixture
def node(make_cluster):
    if pki.is_on():
        pytest.skip("the same with TLS")
    return make_cluster(1).one


def encode(data):
    return base64.b64encode(data).decode()


def ask(node, path, body, method="POST", **fields):
    """The status and the JSON of one request."""
    connection = http.client.HTTPConnection(node.endpoint, timeout=20)
    text = body if isinstance(body, (bytes, str)) else json.dumps(body)
    connection.request(method, path, text, fields)
    reply = connection.getresponse()
    content = reply.read()
    connection.close()
    assert reply.headers["Content-Type"] == "application/json", content
    return reply.status, json.loads(content)


def test_what_json_writes_grpc_reads(node):
    key = {"key": encode(b"k\xff"), "value": encode(b"v")}
    status, put = ask(node, "/v3/kv/put", key)
    assert status == 200 and int(put["header"]["revision"]) == node.client.revision()
    assert node.client.get(b"k\xff").kvs[0].value == b"v"

    compare = {"key": key["key"], "target": "VERSION", "version": "1", "result": "EQUAL"}
    success = [{"request_delete_range": {"key": key["key"], "prev_kv": True}}]
    status, txn = ask(node, "/v3/kv/txn", {"compare": [compare], "success": success})
    assert status == 200 and txn["succeeded"] is True
    assert txn["responses"][0]["response_delete_range"]["prev_kvs"][0]["value"] == key["value"]


def test_each_kind_of_service_answers(node):
    lease = ask(node, "/v3/lease/grant", {"TTL": 60, "ID": "7"})[1]
    assert (lease["ID"], lease["TTL"]) == ("7", "60")
    for path in ("/v3/lease/timetolive", "/v3/kv/lease/timetolive"):
        assert ask(node, path, {"ID": 7})[1]["grantedTTL"] == "60"
    assert ask(node, "/v3/lease/keepalive", {"ID": 7})[1]["result"]["TTL"] == "60"
    assert ask(node, "/v3/lease/leases", {})[1]["leases"] == [{"ID": "7"}]
    members = ask(node, "/v3/cluster/member/list", "")[1]["members"]
    assert members[0]["clientURLs"] == [node.client_url]
    assert "version" in ask(node, "/v3/maintenance/status", {})[1]


def test_errors_are_etcds(node):
    assert ask(node, "/v3/lease/revoke", {"ID": 9}) == (
        404,
        {"code": 5, "message": "etcdserver: requested lease not found"},
    )
    assert ask(node, "/v3/kv/range", {"key": "YQ==", "revision": 1000})[0] == 400
    assert ask(node, "/v3/kv/range", {}, method="GET") == (501, {"code": 12, "message": "Method Not Allowed"})
    for body in ("{", "[1]", '{"key": 5}', '{"limit": "many"}', b"\x00\xff"):
        status, error = ask(node, "/v3/kv/range", body)
        assert (status, error["code"]) == (400, 3), body


def test_a_watch_sends_lines_until_its_client_leaves(node):
    connection = http.client.HTTPConnection(node.endpoint, timeout=20)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encode(b"k")}}))
    reply = connection.getresponse()
    assert json.loads(reply.readline())["result"]["created"] is True
    for value in (b"1", b"2"):
        node.client.put(b"k", value)
        event = json.loads(reply.readline())["result"]["events"][0]
        assert event["kv"]["value"] == encode(value)
    connection.close()


def test_a_large_value_goes_in_and_out(node):
    value = encode(b"x" * 1_000_000)
    assert ask(node, "/v3/kv/put", {"key": "YQ==", "value": value})[0] == 200
    assert ask(node, "/v3/kv/range", {"key": "YQ=="})[1]["kvs"][0]["value"] == value
    too_large = {"key": "YQ==", "value": encode(b"x" * 1_600_000)}
    assert ask(node, "/v3/kv/put", too_large) == (
        400,
        {"code": 3, "message": "etcdserver: request is too large"},
    )


def read_websocket_message(reader):
    """Returns the next text message, and the number of its frames."""
    frames = []
    while True:
        first, length = reader.read(2)
        assert first & 0x0F == (0 if frames else 1)
        if length >= 126:
            length = int.from_bytes(reader.read(2 if length == 126 else 8), "big")
        frames.append(reader.read(length))
        if first & 0x80:
            return b"".join(frames), len(frames)


def test_long_watch_responses_are_whole_lines_and_websocket_messages(node):
    value = bytes(range(256)) * 5000
    create = json.dumps({"create_request": {"key": encode(b"a1")}})
    with (
        open_websocket_watch(node, "ignored") as websocket,
        websocket.makefile("rb") as frames,
        urllib.request.urlopen(f"{node.client_url}/v3/watch", create.encode(), timeout=20) as lines,
    ):
        assert json.loads(lines.readline())["result"]["created"]
        for written in (value, b"short", value[::-1]):
            node.client.put(b"a1", written)
            message, frame_count = read_websocket_message(frames)
            assert frame_count == 1
            for text in (message, lines.readline()):
                assert json.loads(text)["result"]["events"][0]["kv"]["value"] == encode(written)
