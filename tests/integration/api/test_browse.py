# SPDX-License-Identifier: Apache-2.0
"""Listing one level of a prefix and searching: the RPCs of keywaypb.Keys, `keywayctl ls` and `keywayctl find`."""

import base64
import json
import random
import re

import pytest

from harness.client import rpc
from harness.cluster import wait_until
from harness.console_api import add_reader, b64, log_in, require_login, send
from harness.ctl import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")

LIST, FIND = "/v3/keyway/keys/list", "/v3/keyway/keys/find"


def put_all(node, pairs):
    operations = [
        rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)) for key, value in pairs.items()
    ]
    for at in range(0, len(operations), 128):
        node.client.KV.Txn(rpc.TxnRequest(success=operations[at : at + 128]))


def read_pages(node, path, headers=None, **request):
    pages = []
    while not pages or "next" in pages[-1]:
        reply = send(node.endpoint, path, {**request, "start": pages[-1]["next"] if pages else ""}, headers)
        assert reply.status == 200, reply.body
        pages.append(reply.json)
    return pages


def entries_of(pages):
    return [entry for page in pages for entry in page.get("entries", [])]


def keys_of(pages):
    return [base64.b64decode(entry["key"]) for entry in entries_of(pages)]


def counts_of(pages):
    return [(base64.b64decode(entry["key"]), int(entry["count"])) for entry in entries_of(pages)]


def expected_level(keys, prefix, separator):
    counts = {}
    for key in sorted(key for key in keys if key.startswith(prefix)):
        head, found, _ = key[len(prefix) :].partition(separator)
        counts[prefix + head + found] = counts.get(prefix + head + found, 0) + 1
    return list(counts.items())


def test_levels_and_searches_match_a_model_for_any_bytes(make_cluster):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    draw = random.Random(seed)
    node = make_cluster(1, tls="0").one
    pairs = {
        bytes(draw.choices(b"\0/aA\xff", k=draw.randint(1, 6))): draw.randbytes(3).hex().encode()
        for _ in range(900)
    }
    put_all(node, pairs)
    for key in draw.sample(sorted(pairs), 40):
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key))
        del pairs[key]

    for prefix in (b"", b"/", b"a", b"\xff", b"\xff\xff", b"\0", b"none"):
        for separator in (b"/", b"\xff", b"\0", b"a/"):
            pages = read_pages(node, LIST, prefix=prefix, separator=separator, limit=97)
            assert counts_of(pages) == expected_level(pairs, prefix, separator), (prefix, separator)
            assert all(len(page["entries"]) == 97 for page in pages[:-1])
        below = sorted(key for key in pairs if key.startswith(prefix))
        pages = read_pages(node, FIND, prefix=prefix, text=b"a/", ignore_case=True, budget=100, limit=9)
        assert keys_of(pages) == [key for key in below if b"a/" in key.lower()]
        assert sum(int(page.get("examined", 0)) for page in pages) == len(below)
        assert all(int(page.get("examined", 0)) <= 100 for page in pages)
        pages = read_pages(node, FIND, prefix=prefix, text=b"a", target="VALUES", skip_value_prefixes=[b"/"])
        assert keys_of(pages) == [key for key in below if b"a" in pairs[key] and not key.startswith(b"/")]


def test_sizes_cover_the_newest_versions_of_live_keys(make_cluster):
    node = make_cluster(1, tls="0").one
    put_all(node, {b"a/1": b"x" * 50_000, b"a/2": b"x" * 2000, b"a/3": b"x" * 50_000, b"b": b"x" * 500})
    node.client.put(b"a/1", b"x" * 1000)
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"a/3"))

    folder, key = (int(entry["size"]) for entry in entries_of(read_pages(node, LIST)))

    assert 3006 <= folder < 3100
    assert 501 <= key < 550


def test_requests_are_limited_and_bad_ones_are_explained(make_cluster):
    node = make_cluster(1, tls="0").one
    put_all(node, {b"k%04d" % number: b"" for number in range(1100)})
    for number in range(20):
        node.client.put(b"large/%02d" % number, b"x" * (1 << 20) + b"needle")
    node.stop()  # After the restart, the search has to read the values from the engine.
    node.start()

    assert len(send(node.endpoint, LIST, {}).json["entries"]) == 200
    assert len(send(node.endpoint, LIST, {"limit": 4_000_000_000}).json["entries"]) == 1000
    pages = read_pages(node, FIND, prefix=b"large/", text=b"needle", target="VALUES")
    assert [len(page["entries"]) for page in pages] == [16, 4]  # A request ends after 16 MiB.
    for path, request, message in (
        (LIST, {"separator": b"-" * 17}, "separator has 17 bytes"),
        (LIST, {"prefix": b"a", "start": b"b"}, "another prefix"),
        (FIND, {}, "text has 0 bytes"),
        (FIND, {"text": b"x" * 1025}, "text has 1025 bytes"),
        (FIND, {"text": b"x", "target": 7}, "no valid target"),
        (FIND, {"text": b"x", "skip_value_prefixes": [b"p"] * 65}, "at most 64"),
    ):
        reply = send(node.endpoint, path, request)
        assert (reply.status, message in reply.json["message"]) == (400, True), reply.body


def test_unreadable_keys_change_nothing_in_a_response(make_cluster):
    audit = ["[[observer]]", 'plugin = "audit-file"', 'log = ["reads", "denied"]']
    node = make_cluster(1, tls="0", observers=audit).one
    put_all(
        node, dict.fromkeys((b"/app/a/1", b"/app/a/2", b"/app/a/d/3", b"/app/c/x1", b"/app/c/x2"), b"value")
    )
    add_reader(node.client, "alice", b"/app/a/", b"/app/c/x", b"/app/a/d/")
    add_reader(node.client, "nobody")
    require_login(node.client)
    alice, root = log_in(node.client, "alice"), log_in(node.client, "root")

    def look():
        seen = [
            read_pages(node, LIST, alice, prefix=prefix, limit=1)
            for prefix in (b"", b"/", b"/app/", b"/app/c/")
        ]
        seen.append(read_pages(node, FIND, alice, text=b"value", target="KEYS_AND_VALUES", budget=2))
        seen.append([send(node.endpoint, LIST, {"prefix": b"/app/", "start": b"/app/b"}, alice).json])
        return [[{**page, "header": None} for page in pages] for pages in seen]

    before = look()
    for key in (
        b"/",
        b"/app/",
        b"/app/a",
        b"/app/a0",
        b"/app/b/1",
        b"/app/c/a",
        b"/app/c/y",
        b"/other/1",
        b"z",
    ):
        assert send(node.endpoint, "/v3/kv/put", {"key": key, "value": b"value"}, root).status == 200

    assert look() == before
    assert counts_of(before[0]) == [(b"/", 5)]
    assert counts_of(before[2]) == [(b"/app/a/", 3), (b"/app/c/", 2)]
    assert len(keys_of(before[4])) == 5
    assert counts_of(read_pages(node, LIST, root)) == [(b"/", 13), (b"z", 1)]

    nobody = log_in(node.client, "nobody")
    for path in (LIST, FIND):
        # A prefix with keys and one without must be indistinguishable.
        for headers, prefix in ((alice, b"/other/"), (alice, b"/empty/"), (nobody, b"")):
            assert send(node.endpoint, path, {"prefix": prefix, "text": b"x"}, headers).json["code"] == 7
        assert send(node.endpoint, path, {"text": b"x"}).json["message"] == "etcdserver: user name is empty"
    assert (
        send(node.endpoint, "/v3/auth/user/changepw", {"name": "alice", "password": "new"}, root).status
        == 200
    )
    for path in (LIST, FIND):
        assert send(node.endpoint, path, {"text": b"x"}, alice).status == 401

    def is_audited():
        lines = (node.data_dir / "observer" / "audit.log").read_text().splitlines()
        kinds = {json.loads(line)["kind"] for line in lines if '"alice"' in line and '"/other/"' in line}
        return kinds == {"list_keys", "find_keys"}

    wait_until("the audit lines", is_audited)


def test_keywayctl_lists_and_finds_with_hostile_names_quoted(make_cluster):
    node = make_cluster(1, tls="0").one
    hostile = (
        b"/h/\x1b[2J",
        b"/h/a\nb",
        b"/h/a ",
        b"/h/\xc2\x9b",
        "/h/\u202ex".encode(),
        b"/h/\xff",
        b'/h/"\\xff',
    )
    put_all(node, dict.fromkeys((*hostile, "/h/ключ".encode(), b"/d/1", b"/d/2"), b"Text"))

    assert re.fullmatch(r" +2 .* /d/\n +8 .* /h/\n", run_ctl(node, "ls", "/").stdout)
    assert run_ctl(node, "find", "--prefix=/h/", "--in=values", "-i", "text").stdout.splitlines() == [
        r'"/h/\x1b[2J"',
        r'"/h/\"\\xff"',
        r'"/h/a\x0ab"',
        '"/h/a "',
        r'"/h/\xc2\x9b"',
        "/h/ключ",
        r'"/h/\xe2\x80\xaex"',
        r'"/h/\xff"',
    ]
    assert "\x1b" not in run_ctl(node, "ls", "/h/", "-w", "table").stdout
    assert r'"/h/\x1b["' in run_ctl(node, "usage", "--by-prefix", "--separator=[", "--sample=0").stdout
    assert run_ctl(node, "get", "/h/\x1b[2J").stdout == "/h/\x1b[2J\nText\n", (
        "data stays raw, as with etcdctl"
    )
    listed = json.loads(run_ctl(node, "ls", "/", "-w", "json").stdout)["entries"]
    assert [(entry["key"], entry["count"]) for entry in listed] == [(b64(b"/d/"), 2), (b64(b"/h/"), 8)]
    first = run_ctl(node, "find", "/d/", "--budget=1")
    token = re.search(r"--start=\w+", first.stderr)[0]
    assert (first.stdout, run_ctl(node, "find", "/d/", token).stdout) == ("/d/1\n", "/d/2\n")
    page = json.loads(run_ctl(node, "find", "/d/", "--budget=1", "-w", "json").stdout)
    assert (page["entries"][0]["key_text"], f"--start={page['next']}") == ("/d/1", token)
    assert json.loads(run_ctl(node, "find", "absent", "-w", "json").stdout)["entries"] == []
    for arguments in (("find",), ("find", "x", "--in=all"), ("ls", "--limit=-1"), ("ls", "--start=zz")):
        run_ctl(node, *arguments, code=128)
