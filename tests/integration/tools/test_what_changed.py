# SPDX-License-Identifier: Apache-2.0
"""`keywayctl diff` and `history` on the store's history and on backups, and the largest keys of `usage`."""

import base64
import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from harness.client import prefix_end, rpc
from harness.cluster import wait_until
from harness.console_api import CONSOLE, add_reader, require_login
from harness.ctl import run_ctl
from harness.rewind import compact_after_backup, make_backup_section, read_clock
from harness.sample_store import encode_pod, encode_secret, put_all

pytestmark = [pytest.mark.usefixtures("keyway_only"), pytest.mark.slow]


@pytest.fixture
def node(make_cluster: Any) -> Any:
    return make_cluster(1, encryption="0").one


def put(node: Any, key: bytes, value: bytes, lease: int = 0) -> int:
    return int(node.client.KV.Put(rpc.PutRequest(key=key, value=value, lease=lease)).header.revision)


def delete(node: Any, key: bytes, range_end: bytes = b"") -> int:
    return int(node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key, range_end=range_end)).header.revision)


def compact(node: Any) -> int:
    revision = int(node.client.revision())
    run_ctl(node, "compaction", "--physical", revision)
    return revision


def read_json(node: Any, *arguments: object) -> Any:
    return json.loads(run_ctl(node, *arguments, "-w", "json").stdout)


def list_changes(diff: Any) -> dict[str, str]:
    return {item["key_text"]: item["change"] for item in diff["keys"]}


def list_versions(history: Any) -> list[tuple[int, str]]:
    return [(item["mod_revision"], item["change"]) for item in history["versions"]]


def list_gaps(history: Any) -> list[tuple[int, int]]:
    assert history["complete"] == (not history["gaps"]) == (not history["warnings"])
    return [(gap["first_revision"], gap["last_revision"]) for gap in history["gaps"]]


def test_diff_lists_every_difference_even_of_keys_that_a_rewind_skips(node: Any) -> None:
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0xAB, TTL=3600))
    for name in (b"again", b"back", b"changed", b"deleted\x1b[2J", b"leased", b"same"):
        put(node, b"/a/" + name, b"old")
    revision = put(node, b"/a/lock/ab", b"", lease=0xAB)
    time = read_clock()
    for name in (b"again", b"deleted\x1b[2J", b"lock/ab"):
        delete(node, b"/a/" + name)
    for name in (b"again", b"back", b"changed", b"brief"):
        put(node, b"/a/" + name, b"new\x07")
    delete(node, b"/a/brief")
    put(node, b"/a/back", b"old")
    put(node, b"/a/leased", b"old", lease=0xAB)
    put(node, b"/a/new", b"", lease=0xAB)
    last = put(node, b"/b", b"new")

    for point in (f"--since={time}", f"--revision={revision}"):
        assert run_ctl(node, "diff", "/a/", point).stdout.splitlines()[1:8] == [
            "  changed  /a/again (deleted and created again)",
            "  changed  /a/changed",
            r'  deleted  "/a/deleted\x1b[2J"',
            "  changed  /a/leased (only its lease differs)",
            "  deleted  /a/lock/ab",
            "  created  /a/new",
            "1 created, 3 changed, 2 deleted, 2 unchanged.",
        ]
    assert "    - old\n    + new\\x07\n" in run_ctl(node, "diff", "/a/c", "--since", time, "--values").stdout
    diff = read_json(node, "diff", "/a/", "--since", time)
    assert (diff["since_revision"], diff["revision"], diff["complete"], diff["rewritten"]) == (revision, last, True, 1)
    again, _, deleted = diff["keys"][:3]
    assert (again["recreated"], again["before"]["value_bytes"], again["after"]["value_bytes"]) == (True, 3, 4)
    assert "value" not in again["after"]
    assert (base64.b64decode(deleted["key"]), deleted["after"]) == (b"/a/deleted\x1b[2J", None)
    assert read_json(node, "diff", "/a/", "--revision", last)["keys"] == []
    assert "No key has this prefix" in run_ctl(node, "diff", "/c/", "--since", time).stdout
    assert node.client.revision() == last

    compact(node)
    assert read_json(node, "diff", "", "--since=1d")["created"] == 7, "the cluster is younger than a day"
    errors = run_ctl(node, "diff", "/a/", "--since", time, code=1).stderr
    assert "add --from" in errors
    assert f"the oldest state is --revision {last} (" in errors


def test_bad_arguments_are_explained(node: Any) -> None:
    for arguments, code, text in (
        (("diff", "/a/"), 128, "either --since or --revision"),
        (("diff", "--since=1h"), 128, "one argument"),
        (("diff", "/a/", "--since=soon"), 128, '--since: "soon" is not a valid time'),
        (("diff", "/a/", "--since=1234"), 128, "use --revision 1234"),
        (("diff", "/a/", "--since", "10m", "ago"), 128, '--since "10m ago"'),
        (("diff", "/a/", "--since=2999-01-01"), 128, "in the future"),
        (("diff", "/a/", "--revision=99"), 1, "does not exist"),
        (("history",), 128, "one argument"),
        (("history", ""), 128, "one argument"),
        (("history", "k", "--since="), 128, "not a valid time"),
        (("history", "k", "--since=1h", "--revision=1"), 128, "either --since or --revision"),
        (("history", "k", "--revision=99"), 1, "does not exist"),
        (("history", "k", "-w", "protobuf"), 4, "not supported"),
    ):
        assert text in run_ctl(node, *arguments, code=code).stderr


def test_history_crosses_deletions_and_marks_what_is_compacted(node: Any) -> None:
    assert "Found 0 changes of k. The history is complete." in run_ctl(node, "history", "k").stdout
    changes = [(put(node, b"k", b"one"), "created"), (put(node, b"k", b"two"), "changed")]
    put(node, b"k2", b"other")
    time = read_clock()
    changes += [(delete(node, b"k"), "deleted"), (put(node, b"k", b"three"), "created")]
    put(node, b"k2", b"other")

    history = read_json(node, "history", "k", "--values")
    assert (list_versions(history), list_gaps(history)) == (changes, [])
    assert [base64.b64decode(item.get("value", "")) for item in history["versions"]] == [b"one", b"two", b"", b"three"]
    assert all(item["time_is_exact"] for item in history["versions"])
    assert history["versions"][1]["time"][:19] <= time[:19] <= history["versions"][2]["time"][:19]
    lines = run_ctl(node, "history", "k", "--values").stdout.splitlines()
    assert [line.strip() for line in lines if line.startswith(" ")] == ["+ one", "- one", "+ two", "+ three"]
    assert list_versions(read_json(node, "history", "k", "--since", time)) == changes[1:]

    run_ctl(node, "compaction", "--physical", changes[2][0])
    history = read_json(node, "history", "k")
    assert (list_versions(history), list_gaps(history)) == (changes[2:], [(2, 4)])
    assert list_gaps(read_json(node, "history", "k", "--revision", changes[2][0])) == []
    delete(node, b"k")
    put(node, b"k2", b"other")
    compact(node)
    done = run_ctl(node, "history", "k")
    assert done.stdout.splitlines() == [
        "(Any changes in revisions 2 to 8 are missing.)",
        "Found 0 changes of k. The history is incomplete.",
    ]
    assert "--from" in done.stderr


def test_a_continuous_backup_continues_the_history_and_dates_it_after_a_restore(
    make_cluster: Any, tmp_path: Path
) -> None:
    node = make_cluster(1, observers=make_backup_section(tmp_path)).one
    wait_until("the first backup", lambda: node.metric("keyway_backup_saved_revision") > 0)
    flags = ["--from", tmp_path, "--config", node.config_path]
    changes = [(put(node, b"/a/k", b"one"), "created"), (put(node, b"/a/k", b"two"), "changed")]
    time = read_clock()
    changes += [(delete(node, b"/a/k"), "deleted"), (put(node, b"/a/k", b"three"), "created")]
    put(node, b"/a/new", b"1")
    compact_after_backup(node)

    diff = read_json(node, "diff", "/a/", "--since", time, "--values", *flags)
    assert (diff["source"], diff["complete"]) == ("backups", True)
    assert list_changes(diff) == {"/a/k": "changed", "/a/new": "created"}
    assert base64.b64decode(diff["keys"][0]["before"]["value"]) == b"two"
    history = read_json(node, "history", "/a/k", *flags)
    assert (list_versions(history), list_gaps(history)) == (changes, [])
    assert [item["source"] for item in history["versions"]] == ["backups"] * 3 + ["history"]
    assert list_versions(read_json(node, "history", "/a/k", "--since", time, *flags)) == changes[1:]
    run_ctl(node, "history", "/a/k", "--from", tmp_path / "misspelt", code=1)

    node.stop()
    shutil.rmtree(node.data_dir)
    run_ctl(node, "snapshot", "restore", tmp_path, "--config", node.config_path)
    node.start()
    restored = read_json(node, "history", "/a/k", *flags)
    assert list_versions(restored) == changes
    assert all(item["time_is_exact"] for item in restored["versions"][:3])


def test_gaps_between_backups_are_never_presented_as_complete(node: Any, make_cluster: Any, tmp_path: Path) -> None:
    first = put(node, b"/a/k", b"1")
    put(node, b"/a/early", b"1")
    run_ctl(node, "snapshot", "save", tmp_path / "1.db")
    saved = node.client.revision()
    put(node, b"/a/early", b"2")
    put(node, b"/a/k", b"lost")
    time = read_clock()
    third = put(node, b"/a/k", b"3")
    deleted = delete(node, b"/a/early")
    compact(node)
    run_ctl(node, "snapshot", "save", tmp_path / "2.db")
    fourth, fifth = put(node, b"/a/k", b"4"), put(node, b"/a/k", b"5")
    compact(node)

    run_ctl(node, "snapshot", "save", tmp_path / "3.db")
    history = read_json(node, "history", "/a/k", "--from", tmp_path)
    assert [revision for revision, _ in list_versions(history)] == [first, third, fifth]
    assert list_gaps(history) == [(saved + 1, third - 1), (fourth, fourth)]
    assert list_versions(read_json(node, "history", "/a/early", "--from", tmp_path))[-1] == (deleted, "deleted")
    assert list_gaps(read_json(node, "history", "/a/k", "--from", tmp_path / "1.db")) == [(saved + 1, fourth)]
    text = run_ctl(node, "history", "/a/k", "--from", tmp_path).stdout
    assert f"(Any changes in revision {fourth} are missing.)" in text
    assert text.endswith("The history is incomplete.\n")

    diff = read_json(node, "diff", "/a/", "--since", time, "--from", tmp_path)
    assert (diff["since_revision"], diff["complete"]) == (saved, False)
    assert "may be incomplete" in run_ctl(node, "diff", "/a/", "--since", time, "--from", tmp_path).stdout

    other = make_cluster(1, name="other-history", encryption="0").one
    for value in (b"x", b"y"):
        put(other, b"/a/k", value)
    compact(other)
    foreign = read_json(other, "history", "/a/k", "--from", tmp_path / "1.db")
    assert not foreign["complete"]
    assert "another history" in foreign["warnings"][0]


def test_secrets_are_masked_for_every_user_until_revealed(make_cluster: Any) -> None:
    node = make_cluster(1, observers=[*CONSOLE, 'secret_prefixes = ["/a/vault/"]']).one
    for password in ("hunter1", "hunter2"):
        put(node, b"/a/vault/db", password.encode())
        put(node, b"/a/copy", encode_secret("db", password))
        put(node, b"/a/own/db", password.encode())
        put(node, b"/a/reused", encode_secret("db", password) if password == "hunter1" else b"plain")
        put(node, b"/a/pod", encode_pod("shop", f"web-{password[-1]}"))
    add_reader(node.client, "alice", b"/a/")
    require_login(node.client)
    flags = ("--user=alice:alice", "--values", "--secret-prefix=/a/own/")

    text = run_ctl(node, "diff", "/a/", "--revision=6", *flags).stdout
    assert ("hunter" in text, text.count("--reveal")) == (False, 4)
    assert '- metadata.name: "web-1"\n    + metadata.name: "web-2"\n' in text
    for key in ("/a/vault/db", "/a/copy", "/a/own/db", "/a/reused"):
        assert "hunter" not in run_ctl(node, "history", key, *flags).stdout
        assert "hunter1" in run_ctl(node, "history", key, *flags, "--reveal").stdout
        oldest = read_json(node, "history", key, *flags)["versions"][0]
        assert (oldest["masked"], "value" in oldest) == (True, False)
    items = read_json(node, "diff", "/a/", "--revision=6", *flags)["keys"]
    assert [item["key_text"] for item in items if "value" in item["before"]] == ["/a/pod"]


def test_permissions_and_closed_prefixes_apply_also_to_backups(node: Any, tmp_path: Path) -> None:
    for key in (b"/own/k", b"/other/k", b"/own/moved/k"):
        put(node, key, b"v")
    run_ctl(node, "snapshot", "save", backup := tmp_path / "all.db")
    run_ctl(node, "prefix", "close", "/own/moved/")
    assert read_json(node, "diff", "/own/", "--revision=1")["closed_prefixes"] == ["/own/moved/"]
    for command in (("diff", "/own/moved/"), ("history", "/own/moved/k")):
        assert "prefix is closed" in run_ctl(node, *command, "--revision=1", code=1).stderr
    add_reader(node.client, "alice", b"/own/")
    require_login(node.client)

    alice = "--user=alice:alice"
    assert read_json(node, "diff", "/own/", "--revision=1", alice)["created"] == 2
    assert list_versions(read_json(node, "history", "/own/k", alice)) == [(2, "created")]
    for command in (("diff", "/"), ("diff", "/other/"), ("history", "/other/k")):
        done = run_ctl(node, *command, "--revision=3", "--from", backup, alice, code=1)
        assert ("permission denied" in done.stderr, done.stdout) == (True, "")
    assert "/other/k" not in run_ctl(node, "usage", "--sample=0", alice, code=None).stdout
    assert "/own/k" in run_ctl(node, "usage", "--sample=0", "--prefix=/own/", alice).stdout


def test_many_keys_and_many_versions_are_all_listed(node: Any) -> None:
    put_all(node.client, [(f"/many/{number:05}", b"old") for number in range(6000)])
    revision = node.client.revision()
    delete(node, b"/many/00", prefix_end(b"/many/00"))
    put_all(node.client, [(f"/many/{number:05}", b"new") for number in range(2000, 7000)])
    diff = read_json(node, "diff", "/many/", "--revision", revision)
    assert [diff[name] for name in ("deleted", "unchanged", "changed", "created")] == [1000, 1000, 4000, 1000]
    assert len(list_changes(diff)) == 6000

    values = [b"%d" % number * 10_000 for number in range(120)]
    for value in values:
        put(node, b"busy", value)
    versions = read_json(node, "history", "busy", "--values")["versions"]
    assert [base64.b64decode(item["value"]) for item in versions] == values
    assert all(item["time"] for item in versions)


def test_usage_lists_the_largest_keys(node: Any) -> None:
    put_all(node.client, [(f"/a/x/{number:02}", b"v" * (number * 7 % 30)) for number in range(30)])
    put(node, b"/b/y/\x1b", b"v" * 100)

    rows = read_json(node, "usage", "--by-prefix", "--sample=0")
    assert [[key["bytes"] for key in row["largest_keys"]] for row in rows] == [list(range(36, 26, -1)), [106]]
    assert base64.b64decode(rows[1]["largest_keys"][0]["key"]) == b"/b/y/\x1b"
    table = run_ctl(node, "usage", "--by-prefix", "--rows=1", "--sample=0").stdout.partition("LARGEST KEYS")[2]
    keys = [line.split()[1] for line in table.splitlines() if line.startswith("│")]
    assert (len(keys), keys[:2]) == (10, [r'"/b/y/\x1b"', "/a/x/17"])
