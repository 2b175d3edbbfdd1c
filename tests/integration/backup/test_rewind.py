# SPDX-License-Identifier: Apache-2.0
"""`keywayctl rewind`: the preview, the guarded writes, and the two sources of the earlier state."""

import contextlib
import json
import random
import shlex
import signal
import subprocess

import pytest

from harness import paths
from harness.background import Background
from harness.client import prefix_end, rpc
from harness.cluster import wait_until
from harness.console_api import add_reader, require_login
from harness.ctl import ctl, make_ctl_command, run_ctl
from harness.migration import FailingProxy
from harness.rewind import compact_after_backup, make_backup_section, read_clock
from harness.suspension import Suspension

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def node(make_cluster):
    return make_cluster(1).one


def put_all(node, pairs):
    """Returns the revision afterwards."""
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)) for key, value in pairs.items()]
    for at in range(0, len(puts), 8):
        node.client.KV.Txn(rpc.TxnRequest(success=puts[at : at + 8]))
    return node.client.revision()


def delete_prefix(node, prefix):
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=prefix, range_end=prefix_end(prefix)))


def read_prefix(node, prefix):
    return {pair.key: pair.value for pair in node.client.prefix(prefix, page=16)}


@contextlib.contextmanager
def preview(node, *arguments):
    """Yields the process of a rewind that has made its plan, and waits for an answer."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(make_ctl_command(node, "rewind", *arguments), text=True, **pipes) as process:
        try:
            assert any(" to create, " in line for line in process.stdout), process.stderr.read()
            yield process
        finally:
            process.kill()


def test_it_shows_the_changes_asks_and_touches_only_the_prefix(node):
    before = {b"/a/changed": b"1", b"/a/deleted\0\xff\n": b"\0", b"/a/same": b""}
    put_all(node, {**before, b"/b": b"1"})
    time = read_clock()
    delete_prefix(node, b"/a/deleted")
    revision = put_all(node, {b"/a/changed": b"2", b"/a/new": b"2", b"/b": b"2"})

    refused = run_ctl(node, "rewind", "/a/", "--time", time, code=1)
    assert refused.stdout.splitlines()[1:] == [
        "  change  /a/changed",
        r'  create  "/a/deleted\x00\xff\x0a"',
        "  delete  /a/new",
        "1 to create, 1 to change, 1 to delete, 1 unchanged.",
        "Result: not applied",
    ]
    assert "--yes" in refused.stderr
    run_ctl(node, "rewind", "/a/", "--time", time, input="n\n", code=1)
    dry_run = json.loads(run_ctl(node, "rewind", "/a/", "--time", time, "--dry-run", "-y", "-w", "json").stdout)
    assert (dry_run["result"], dry_run["dry_run"], dry_run["planned"]["create"]) == ("unchanged", True, 1)
    assert node.client.revision() == revision

    assert run_ctl(node, "rewind", "/a/", "--time", time, input="y\n").stdout.endswith("\nResult: changed\n")
    assert read_prefix(node, b"/") == {**before, b"/b": b"2"}
    assert "nothing to write.\nResult: unchanged" in run_ctl(node, "rewind", "/a/", "--time", time).stdout

    undone = json.loads(run_ctl(node, "rewind", "", "--revision", revision, "-y", "-w", "json").stdout)
    assert (undone["result"], undone["dry_run"]) == ("changed", False)
    assert undone["written"] == {"create": 1, "change": 1, "delete": 1}
    assert read_prefix(node, b"/") == {b"/a/changed": b"2", b"/a/new": b"2", b"/a/same": b"", b"/b": b"2"}

    for arguments, code, text in (
        ((), 128, "--time or --revision"),
        (("--revision=2", "--time=1s"), 128, "--time or --revision"),
        (("--revision=0",), 128, "at least 1"),
        (("--time=soon",), 128, "not a valid time"),
        (("--time=2999-01-01",), 128, "in the future"),
        (("--revision=2", "--to-prefix=/"), 128, "would replace the original"),
        (("--revision=2", "--ended-leases=keep"), 128, "skip or detach"),
        (("--revision=9999",), 1, "does not exist"),
        (("--time=1d",), 1, "its times begin at"),
    ):
        assert text in run_ctl(node, "rewind", "/a/", "-y", *arguments, code=code).stderr


def test_selections_and_copies_match_a_model(make_cluster):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    draw = random.Random(seed)
    node = make_cluster(1, limits=["[limits]", "txn_ops_max = 16"]).one

    def make_pairs():
        keys = (b"/p/" + bytes(draw.choices(b"ab/\0\xff", k=draw.randrange(5))) for _ in range(200))
        return {key: draw.choice((b"", b"1", b"22")) for key in keys}

    earlier, later = make_pairs(), make_pairs()
    revision = put_all(node, earlier)
    selected = {key: value for key, value in earlier.items() if b"/a" in key[2:] or key[3:4] == b"b"}
    others = {key: value for key, value in later.items() if b"/a" not in key[2:] and key[3:4] != b"b"}
    for flags, expected in (
        ((), earlier),
        (("--missing-only",), earlier | later),
        (("--match=/p*/a*", "--match=b*"), others | selected),
        (("--to-prefix=/p/old/",), later | {b"/p/old/" + key[3:]: value for key, value in earlier.items()}),
    ):
        delete_prefix(node, b"/p/")
        put_all(node, later)
        run_ctl(node, "rewind", "/p/", "--revision", revision, "--yes", *flags)
        assert read_prefix(node, b"/") == expected, flags


def test_the_command_follows_the_rules_that_it_shares_with_the_console(node):
    rows = json.loads((paths.ROOT / "tools/ctl/rewind/rules.json").read_text())["rows"]
    leases = {"live": 1, "ended": 2}
    for lease in leases.values():
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))

    def write_state(name):
        delete_prefix(node, b"/")
        for number, row in enumerate(rows):
            if version := row[name]:
                value, lease = version["value"].encode(), leases.get(version.get("lease"))
                node.client.KV.Put(rpc.PutRequest(key=b"/%02d" % number, value=value, lease=lease))
        return node.client.revision()

    revision = write_state("earlier")
    write_state("current")
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=leases["ended"]))
    for column, flags in (("rewind", ()), ("missing_only", ("--missing-only",))):
        lines = run_ctl(node, "rewind", "/", "--revision", revision, "--dry-run", *flags).stdout.splitlines()
        actions = {int(line.split()[1][1:]): line.split()[0] for line in lines if line.startswith("  ")}
        expected = [row[column].replace("shrink", "change") for row in rows]
        assert [actions.get(number, "keep") for number in range(len(rows))] == expected


def test_a_kubernetes_namespace_is_selected_exactly_whatever_its_name(node):
    names = ("registry", "namespaces", "pods", "specs", "services", "widgets", "shop", "shop-2")
    patterns = (
        "namespaces/{0}",
        "pods/{0}/shop",
        "services/specs/{0}/pods",
        "services/endpoints/{0}/shop",
        "example.test/widgets/{0}/widgets",
    )
    owned = {name: sorted(f"/registry/{pattern.format(name)}" for pattern in patterns) for name in names}
    cluster_scoped = [
        f"/registry/{kind}/{name}" for kind in ("minions", "example.test/shop") for name in names
    ]
    keys = [*cluster_scoped, *(key for each in owned.values() for key in each), "/registry2/pods/shop/a"]
    revision = put_all(node, {key.encode(): b"v" for key in keys})
    delete_prefix(node, b"/")

    def preview_namespace(prefix, name, code=0):
        flags = ("--revision", revision, "--kubernetes-namespace", name, "--dry-run")
        return run_ctl(node, "rewind", prefix, *flags, code=code)

    for name in names:
        lines = preview_namespace("/registry", name).stdout.splitlines()
        assert [line.split()[1] for line in lines if line.startswith("  ")] == owned[name]
    assert "--etcd-prefix" in preview_namespace("/", "minions", code=1).stderr
    assert "exists neither now" in preview_namespace("/registry/", "shpo", code=1).stderr
    for name in ("", "*", "a/b"):
        assert "name of a namespace" in preview_namespace("/registry/", name, code=128).stderr


class CollectingProxy(FailingProxy):
    """Deletes the secrets before each call, as Kubernetes' garbage collector would."""

    def service(self, details):
        delete_prefix(self.node, b"/k/secrets/")
        return super().service(details)


def test_a_restored_object_that_is_deleted_again_is_reported(make_cluster):
    node = make_cluster(1, tls="0").one
    revision = put_all(node, {b"/k/namespaces/shop": b"v", b"/k/secrets/shop/owned": b"v"})
    delete_prefix(node, b"/k/")
    proxy = CollectingProxy(node)
    errors = ctl(
        "rewind", "/k/", "--revision", revision, "--kubernetes-namespace=shop", "-y", node=proxy, code=1
    )
    proxy.server.stop(None)
    assert "/k/secrets/shop/owned was restored, but has been deleted again" in errors
    assert "/k/namespaces/shop" not in errors


def test_the_printed_undo_restores_what_was_replaced_and_nothing_else(node):
    revision = put_all(node, {b"/a/it's": b"old", b"/a/other": b"old"})
    put_all(node, {b"/a/it's": b"new", b"/a/it's new": b"new"})
    with preview(node, "/a/", "--revision", revision, "--match=it's*") as process:
        put_all(node, {b"/a/it's late": b"late"})
        output = process.communicate("y\n")[0]
    put_all(node, {b"/a/other": b"later"})
    undo = shlex.split(output.partition("To undo it, run: keywayctl ")[2].splitlines()[0])
    run_ctl(node, *undo, input="y\n")
    expected = {b"/a/it's": b"new", b"/a/it's new": b"new", b"/a/it's late": b"late", b"/a/other": b"later"}
    assert read_prefix(node, b"/a/") == expected


def test_a_change_after_the_preview_is_kept_and_reported(node):
    revision = put_all(node, {b"/a/%d" % number: b"old" for number in range(4)})
    delete_prefix(node, b"/a/")
    put_all(node, {b"/a/0": b"new", b"/a/extra": b"new"})
    with preview(node, "/a/", "--revision", revision) as process:
        theirs = {b"/a/0": b"theirs", b"/a/1": b"theirs", b"/a/extra": b"theirs"}
        put_all(node, {**theirs, b"/a/2": b"old"})
        errors = process.communicate("yes\n")[1]
    assert process.returncode == 1
    assert "changed 3 keys" in errors
    assert all(f"{key.decode()} was left alone" in errors for key in theirs)
    assert read_prefix(node, b"/a/") == {**theirs, b"/a/2": b"old", b"/a/3": b"old"}


def test_a_key_that_is_created_and_deleted_after_the_preview_is_never_written(node):
    revision = put_all(node, {b"/a/%03d" % number: b"old" for number in range(250)})
    delete_prefix(node, b"/a/")
    with preview(node, "/a/", "--revision", revision) as process:
        put_all(node, {b"/a/007": b"theirs", b"/a/249": b"theirs"})
        delete_prefix(node, b"/a/")
        run_ctl(node, "compaction", "--physical", before := put_all(node, {b"/other": b""}))
        errors = process.communicate("y\n")[1]
    assert process.returncode == 1 and "changed 2 keys" in errors
    assert "/a/007 was left alone" in errors and "/a/249 was left alone" in errors
    assert len(read_prefix(node, b"/a/")) == 248
    for moment in range(before, node.client.revision() + 1):
        for key in (b"/a/007", b"/a/249"):
            assert not node.client.KV.Range(rpc.RangeRequest(key=key, revision=moment)).kvs


def test_a_rewind_stops_if_it_cannot_know_the_deletions_since_its_preview(node):
    revision = put_all(node, {b"/a/key": b"old"})
    delete_prefix(node, b"/a/")
    with preview(node, "/a/", "--revision", revision) as process:
        node.kill()
        node.start()
        put_all(node, {b"/a/key": b"theirs"})
        delete_prefix(node, b"/a/")
        run_ctl(node, "compaction", "--physical", put_all(node, {b"/other": b""}))
        errors = process.communicate("y\n")[1]
    assert process.returncode == 1 and "since the preview has been compacted" in errors
    assert read_prefix(node, b"/a/") == {}


def test_a_deletion_that_overtakes_the_transaction_wins(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    revision = put_all(node, {b"/a/contested": b"old", b"/a/quiet": b"old"})
    delete_prefix(node, b"/a/")
    with Suspension(lambda _node, method, _request: method, "Txn", keeps_request=True) as suspension:
        flags = [f"--revision={revision}", "--yes", "--command-timeout=60s"]
        words = [paths.KEYWAYCTL, "rewind", "/a/", *flags, f"--endpoints={suspension.add_proxy(node)}"]
        with Background(tmp_path / "rewind", words) as command:
            suspension.command = command
            wait_until("the transaction is in flight", lambda: suspension.has_request_ended)
            put_all(node, {b"/a/contested": b"theirs"})
            delete_prefix(node, b"/a/")
            suspension.is_delivered.set()
            wait_until("the transaction commits", lambda: b"/a/quiet" in read_prefix(node, b"/a/"))
            assert suspension.resume() == 1
            assert "/a/contested was left alone" in command.err.read_text()
    assert read_prefix(node, b"/a/") == {b"/a/quiet": b"old"}


def test_a_key_with_a_live_lease_is_skipped_and_reported(node):
    def put_leased(key):
        node.client.KV.Put(rpc.PutRequest(key=key, value=b"held", lease=1))

    revision = put_all(node, {b"/a/config": b"old", b"/a/leader": b"old", b"/a/late": b"old"})
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=1, TTL=3600))
    held = [b"/a/leader", *(b"/a/lock/%02d" % number for number in range(60))]
    for key in held:
        put_leased(key)
    put_all(node, {b"/a/config": b"new", b"/a/late": b"new"})
    lines = [f"  skip    {key.decode()} (it has a live lease)" for key in held]

    dry_run = run_ctl(node, "rewind", "/a/", "--revision", revision, "--dry-run", "-w", "json")
    assert json.loads(dry_run.stdout)["live_leases"] == len(held)
    assert run_ctl(node, "rewind", "/a/", "--revision", revision, code=1).stdout.splitlines()[1:62] == lines
    with preview(node, "/a/", "--revision", revision, "--ended-leases=detach") as process:
        put_leased(b"/a/late")
        output, errors = process.communicate("y\n")
    assert output.partition("Skipped 61 keys with a live lease:\n")[2].splitlines()[:61] == lines
    assert "/a/late was left alone" in errors
    expected = {b"/a/config": b"old", **dict.fromkeys([*held, b"/a/late"], b"held")}
    assert read_prefix(node, b"/a/") == expected

    copied = put_all(node, {b"/b/key": b"v"})
    run_ctl(node, "rewind", "/b/", "--revision", copied, "--to-prefix=/a/lock/", "--yes")
    assert read_prefix(node, b"/a/") == expected | {b"/a/lock/key": b"v"}


def test_a_released_lock_is_not_recreated(node):
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0xAB, TTL=3600))
    for key in (b"/a/lock/ab", b"/a/service/1ab"):
        revision = node.client.KV.Put(rpc.PutRequest(key=key, lease=0xAB)).header.revision
    delete_prefix(node, b"/a/")

    run_ctl(node, "rewind", "/a/", "--revision", revision, "--yes")

    assert list(read_prefix(node, b"/a/")) == [b"/a/service/1ab"]


def test_keys_keep_a_live_lease_and_are_skipped_or_detached_from_an_ended_one(node):
    for lease, key in ((1, b"/live"), (2, b"/ended"), (3, b"/ending")):
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
        node.client.KV.Put(rpc.PutRequest(key=key, value=b"v", lease=lease))
    revision = node.client.revision()
    delete_prefix(node, b"/")
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=2))

    def read_leases():
        return {pair.key: pair.lease for pair in node.client.prefix(b"/")}

    with preview(node, "/", "--revision", revision) as process:
        node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=3))
        output, errors = process.communicate("y\n")
    assert process.returncode == 0
    assert "Skipped 2 keys whose lease has ended" in output
    assert "/ending was skipped" in errors
    assert read_leases() == {b"/live": 1}

    detach = ("rewind", "/", "--revision", revision, "--ended-leases=detach", "--yes")
    assert "create  /ended (its lease has ended)" in run_ctl(node, *detach).stdout
    assert read_leases() == {b"/live": 1, b"/ended": 0, b"/ending": 0}
    assert "nothing to write" in run_ctl(node, *detach).stdout


@pytest.mark.slow
def test_a_large_plan_survives_a_compaction_and_an_interrupted_one_can_be_repeated(node):
    earlier = {b"/big/%03d" % number: random.randbytes(150_000) for number in range(128)}
    revision = put_all(node, earlier)
    delete_prefix(node, b"/big/")
    deleted = node.client.revision()
    with preview(node, "/big/", "--revision", revision) as process:
        process.stdin.write("y\n")
        process.stdin.flush()
        wait_until("the first write", lambda: node.client.revision() > deleted, interval=0.001)
        process.send_signal(signal.SIGINT)
        errors = process.communicate()[1]
    # On a fast machine, the rewind may have ended before the signal.
    assert "The rewind is incomplete" in errors or read_prefix(node, b"/big/") == earlier
    run_ctl(node, "rewind", "/big/", "--revision", revision, "--yes")
    assert read_prefix(node, b"/big/") == earlier

    delete_prefix(node, b"/big/")
    with preview(node, "/big/", "--revision", revision) as process:
        run_ctl(node, "compaction", "--physical", node.client.revision())
        process.communicate("y\n")
    assert process.returncode == 0
    assert read_prefix(node, b"/big/") == earlier


def test_permissions_and_quotas_apply(node):
    revision = put_all(node, {b"/own/1": b"v", b"/own/2": b"v", b"/read/1": b"v", b"/other/1": b"v"})
    time = read_clock()
    delete_prefix(node, b"/")
    put_all(node, {b"/own/3": b"v", b"/own/4": b"v"})
    run_ctl(node, "quota", "set", "/own/", "--keys=2")
    add_reader(node.client, "alice", b"/read/")
    run_ctl(node, "role", "grant-permission", "alice-0", "readwrite", "/own/", "--prefix")
    require_login(node.client)

    def rewind(prefix, *flags, code=0):
        return run_ctl(node, "--user=alice:alice", "rewind", prefix, "--yes", *flags, code=code).stderr

    assert "quota" in rewind("/own/", "--time", time, "--missing-only", code=1)
    rewind("/own/", "--time", time)
    assert "cannot write /read/1: etcdserver: permission denied" in rewind("/read/", "--time", time, code=1)
    assert "permission denied" in rewind("/other/", "--revision", revision, "--to-prefix=/own/x/", code=1)
    keys = run_ctl(node, "--user=root:root", "get", "/", "--prefix", "--keys-only").stdout.split()
    assert keys == ["/own/1", "/own/2"]


def test_compacted_history_comes_from_the_backups(make_cluster, tmp_path):
    node = make_cluster(1, observers=make_backup_section(tmp_path)).one
    wait_until("the first backup", lambda: node.metric("keyway_backup_saved_revision") > 0)
    earlier = {b"/a/%d\0" % number: b"%d" % number for number in range(20)}
    revision = put_all(node, earlier)
    time = read_clock()
    delete_prefix(node, b"/a/")
    compact_after_backup(node)

    assert "add --from" in run_ctl(node, "rewind", "/a/", "--time", time, "--yes", code=1).stderr
    assert "has been compacted" in run_ctl(node, "get", "/a/", "--time", time, code=1).stderr
    keys = [f"--encryption-key-file={node.cluster.master_key_file}"] if node.encryption else []
    for point in (f"--time={time}", f"--revision={revision}"):
        delete_prefix(node, b"/a/")
        done = run_ctl(node, "rewind", "/a/", point, "--from", tmp_path, "--yes", *keys)
        assert f"to revision {revision}" in done.stdout
        assert "from the backups" in done.stdout
        assert read_prefix(node, b"/") == earlier


def test_a_named_file_takes_precedence_over_the_same_revision_of_another_history(make_cluster, tmp_path):
    old, new = (make_cluster(1, name=f"rewind-file-{age}", encryption="0").one for age in ("old", "new"))
    revision = put_all(old, {b"/a/key": b"old"})
    run_ctl(old, "snapshot", "save", tmp_path / "old.db")
    assert put_all(new, {b"/a/key": b"new"}) == revision

    for point in (f"--revision={revision}", f"--time={read_clock()}"):
        delete_prefix(new, b"/a/")
        if point.startswith("--time"):
            run_ctl(new, "compaction", "--physical", new.client.revision())
        run_ctl(new, "rewind", "/a/", point, "--from", tmp_path / "old.db", "--yes")
        assert read_prefix(new, b"/a/") == {b"/a/key": b"old"}
