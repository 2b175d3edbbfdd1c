# SPDX-License-Identifier: Apache-2.0
"""--adopt-etcd-data takes over the directories of a real etcd."""

import os
import re
import shutil
import signal
import socket
import subprocess

import pytest

from harness import auth, loadgen, paths, peers, pki
from harness.adoption import (
    LOGS_INFO,
    read_current_log,
    return_to_etcd,
    start_keyway,
    start_program,
    stop_together,
)
from harness.backups import everything, hash_at, put_all
from harness.client import grpc, rpc
from harness.cluster import WAIT_S, add_member, free_port, wait_settled, wait_until
from harness.console_api import send
from harness.control_plane import on_keyway_by_itself  # noqa: F401
from harness.ctl import ctl, make_connection_flags, run_keywayctl
from harness.doctor import diagnose
from harness.handmade import issue
from harness.launcher import KEYWAY_ETCD

RELEASES = [
    pytest.param(peers.etcd, id="3.7"),
    pytest.param(peers.etcd_3_5, id="3.5", marks=pytest.mark.release),
]


@pytest.fixture
def make_etcd(make_cluster, need):
    def make(size, *flags, release=peers.etcd, **options):
        cluster = make_cluster(size, start=False, of="etcd", etcd_flags=[*LOGS_INFO, *flags], **options)
        for node in cluster:
            start_program(node, need(release))
        wait_settled(cluster)
        return cluster

    return make


def read_members(node):
    reply = node.client.Cluster.MemberList(rpc.MemberListRequest())
    return reply.header.cluster_id, {
        (one.ID, one.name, *one.peerURLs, one.isLearner) for one in reply.members
    }


def put_key(node, key):
    return wait_until("a write", lambda: node.client.put(key, b"v")).header.revision


def read_revision(node, key):
    return wait_until("a read", lambda: node.client.get(key)).kvs[0].mod_revision


def wait_for_line(node, text):
    wait_until(f"{node.name} logs {text!r}", lambda: text in read_current_log(node))


def check_refusal(node, text):
    assert node.wait_exit() == 1
    assert text in read_current_log(node)


@pytest.mark.parametrize("release", RELEASES)
def test_three_members_switch_one_at_a_time(make_etcd, release):
    cluster = make_etcd(3, release=release, tls="1")
    a, b, c = cluster
    members = read_members(a)
    a.stop()
    wait_for_line(start_keyway(a), f"c ({c.peer_url})")
    a.kill()
    start_program(a, release()).wait_settled()
    a.stop()
    start_keyway(a)
    revision = put_key(b, b"after a has left")

    for node in (b, c):
        node.stop()
        cluster.token += "-differs"  # etcd ignores this flag after the bootstrap.
        start_keyway(node)
    wait_settled(cluster)

    for node in cluster:
        assert read_revision(node, b"after a has left") >= revision
        assert read_members(node) == members
    a.stop()
    check_refusal(start_program(a, release()), "both member and proxy")
    revision = put_key(b, b"on Keyway")
    assert read_revision(start_keyway(a), b"on Keyway") >= revision


def test_one_member_keeps_everything_returns_and_switches_again(make_etcd, need):
    need(peers.etcdutl)
    cluster = make_etcd(1)
    node = cluster.one
    put_all(node.client)
    before = everything(node.client)
    history = hash_at(node, before[0])
    node.stop()
    database = (node.data_dir / "member/snap/db").read_bytes()

    start_keyway(node).wait_settled()

    assert (everything(node.client), hash_at(node, before[0])) == (before, history)
    assert (node.data_dir / "member/snap/removed-0/db").read_bytes() == database
    assert node.log().count("upgrade_finalized") == 1, "the cluster starts at the floor"
    revision = put_key(node, b"on Keyway")
    return_to_etcd(cluster)
    assert read_revision(node, b"on Keyway") == revision
    lease = node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=0x7000000000000001, keys=True))
    assert (lease.grantedTTL, lease.keys) == (3600, [b"leased"])
    node.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    node.stop()
    wait_for_line(start_keyway(node), "ready to serve client requests")
    token = auth.log_in(node, "alice", "alice's")
    assert auth.put(node, token, b"k").header.revision == revision + 1
    assert "permission denied" in auth.refusal(auth.put, node, token, b"other")


def test_the_writes_and_users_that_are_only_in_the_wal_are_applied(make_etcd, tmp_path):
    node = make_etcd(1, f"--wal-dir={tmp_path}/wal").one
    node.stop()
    shutil.copy(node.data_dir / "member/snap/db", tmp_path)
    node.start()
    put_all(node.client)
    before, term = everything(node.client), node.client.status().raftTerm
    node.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    token = auth.log_in(node, "alice", "alice's")
    assert "permission denied" in auth.refusal(auth.put, node, token, b"other")
    node.client.Auth.AuthDisable(
        rpc.AuthDisableRequest(), metadata=[("token", auth.log_in(node, "root", "root's"))]
    )
    node.kill()
    shutil.copy(tmp_path / "db", node.data_dir / "member/snap")  # As if the database had never been flushed.

    start_keyway(node).wait_settled()

    assert everything(node.client) == before
    assert node.client.status().raftTerm > term
    assert list(tmp_path.glob("wal/removed-0/*.wal"))


def test_a_move_that_a_power_loss_left_with_both_names_is_finished(make_etcd):
    cluster = make_etcd(1)
    node = cluster.one
    revision = put_key(node, b"key")
    stop_together(cluster)
    kept = node.data_dir / "member/wal/removed-0"
    kept.touch()  # This stops the adoption after its commit.
    check_refusal(start_keyway(node), "cannot move etcd's files")
    kept.unlink()
    kept.mkdir(0o700)
    (wal,) = kept.parent.glob("*.wal")
    (kept / wal.name).hardlink_to(wal)

    start_keyway(node)

    assert read_revision(node, b"key") == revision
    assert not wal.exists() and (kept / wal.name).exists()


@pytest.mark.parametrize("size", [1, 3])
def test_a_wrong_data_directory_does_not_become_an_empty_cluster(make_etcd, size):
    cluster = make_etcd(size)
    revision = put_key(cluster.one, b"key")
    stop_together(cluster)
    cluster.options["etcd_flags"].append("--data-dir=wrong")

    for node in cluster:
        check_refusal(start_keyway(node), "Check --data-dir")
        assert not (node.directory / "wrong").exists()

    cluster.options["etcd_flags"].pop()
    for node in cluster:
        start_keyway(node)
    assert read_revision(cluster.one, b"key") == revision


def run_check(node, *flags):
    command = [KEYWAY_ETCD, *node.command()[1:], *flags, "--check-adoption"]
    return subprocess.run(command, capture_output=True, text=True, cwd=node.directory, timeout=WAIT_S)


def list_files(node):
    return {path for path in node.directory.rglob("*") if path.suffix != ".tmp"}


@pytest.mark.slow
def test_the_check_and_the_adoption_find_the_same_obstacles(make_etcd):
    cluster = make_etcd(3, tls="1")
    a, b, c = cluster
    for number in range(300):
        a.client.put(b"large%d" % number, b"amount=1000".ljust(4200))
    wait_until("the database has the keys", lambda: re.search("will take about [34] MB", run_check(a).stdout))
    files = list_files(a)

    done = run_check(a)

    assert (done.returncode, list_files(a)) == (0, files), done.stdout
    assert re.search(r"Expected downtime: about \d+ s.*\nNo obstacle was found\. ", done.stdout), done.stdout
    cluster.hashes_agree()
    c.stop()
    assert f"Obstacle: the voter c is unreachable ({c.peer_url}" in run_check(a).stdout

    database = c.data_dir / "member/snap/db"
    intact = database.read_bytes()
    database.write_bytes(intact.replace(b"amount=1000", b"amount=9000"))
    c.start()
    done = run_check(a)
    assert done.returncode == 1 and "Obstacle: the members' keys differ" in done.stdout, done.stdout
    check_all_refuse(cluster, "so a copy is damaged")

    database.write_bytes(database.read_bytes().replace(b"amount=9000", b"amount=1000"))
    cluster.options["quota_bytes"] = 2_400_000
    advice = re.search(r"Obstacle: .* --quota-backend-bytes=(\d+)", run_check(a).stdout)
    check_all_refuse(cluster, "so writes would fail")
    cluster.options["quota_bytes"] = int(advice[1])
    for node in cluster:
        start_keyway(node)
    put_key(b, b"on Keyway")


@pytest.mark.slow
def test_the_check_verifies_the_whole_chain_of_the_peer_certificate(make_etcd, tmp_path):
    node, _ = make_etcd(2, tls="1")
    root = pki.Authority(tmp_path, "root")
    host = "subjectAltName=IP:127.0.0.1"

    def check(issuer, *extensions, days=2, more=(), is_revoked=False):
        """etcd keeps running on its own files, as it does on open connections."""
        trusted, own = tmp_path / "trusted.pem", issue(issuer, "/CN=member", *extensions)
        renew = [
            "openssl",
            "x509",
            "-in",
            root.cert,
            "-key",
            root.directory / "root-key.pem",
            "-out",
            trusted,
        ]
        subprocess.run([*renew, "-days", str(days)], check=True, capture_output=True)
        flags = [
            f"--peer-cert-file={own.cert}",
            f"--peer-key-file={own.key}",
            f"--peer-trusted-ca-file={trusted}",
        ]
        if is_revoked:
            root.revoke(own)
        (tmp_path / "list.pem").write_text(root.list_text())
        done = run_check(node, *flags, f"--peer-crl-file={tmp_path / 'list.pem'}", *more)
        assert done.returncode == int("Obstacle" in done.stdout), done.stdout
        return done.stdout

    assert "No obstacle" in check(root, host, "authorityKeyIdentifier=keyid,issuer:always")
    assert re.search("Obstacle: .* has expired .certificate CN=root", check(root, host, days=-1))
    assert re.search("Obstacle: .* no trusted CA", check(pki.Authority(tmp_path / "other", "root"), host))
    assert re.search("Obstacle: .* not allow clientAuth", check(root, host, "extendedKeyUsage=serverAuth"))
    assert re.search("Obstacle: .* no SAN for 127.0.0.1", check(root, "subjectAltName=IP:127.0.0.2"))
    assert re.search("Obstacle: .* revoked", check(root, host, is_revoked=True))
    assert re.search("Obstacle: .* CN is not in", check(root, host, more=["--peer-cert-allowed-cn=other"]))
    assert "No obstacle" in check(root, host, more=["--peer-cert-allowed-hostname=127.0.0.1"])


@pytest.mark.slow
def test_the_check_fails_while_a_voter_is_frozen(make_etcd):
    a, _, c = make_etcd(3)
    c.process.send_signal(signal.SIGSTOP)
    try:
        done = run_check(a)
    finally:
        c.process.send_signal(signal.SIGCONT)
    assert done.returncode == 1
    assert f"Obstacle: the voter c is unreachable ({c.peer_url}: it accepts connections" in done.stdout


@pytest.mark.slow
def test_a_value_that_no_snapshot_can_carry_is_refused_until_it_is_compacted(make_etcd, tmp_path):
    node = make_etcd(1, f"--max-request-bytes={64 << 20}").one
    node.client.put(b"large", bytes(35 << 20))
    revision = node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"large")).header.revision
    refusal = 'the key "large" takes'
    backup = tmp_path / "backup.db"
    ctl(f"--endpoints={node.endpoint}", "snapshot", "save", backup)

    done = run_check(node)
    assert done.returncode == 1 and f"Obstacle: {refusal}" in done.stdout, done.stdout
    for words in (["import"], ["snapshot", "restore"], ["snapshot", "restore", "--dry-run"]):
        assert refusal in run_keywayctl(*words, backup, "--data-dir", tmp_path / "new", code=1).stderr
    check_all_refuse(node.cluster, refusal)

    start_program(node, peers.etcd()).wait_settled()
    node.client.KV.Compact(rpc.CompactionRequest(revision=revision, physical=True))
    node.stop()
    assert run_check(node).returncode == 0
    start_keyway(node).wait_settled()


@pytest.mark.slow
def test_the_members_agree_on_a_secret_token_log_their_commit_and_restore_one_cluster(make_etcd, tmp_path):
    cluster = make_etcd(3)
    a, b, _ = cluster
    a.stop()
    revision = put_key(b, b"key")  # The source is therefore another member.
    for node in cluster:
        node.kill()
    cluster.options["etcd_flags"].append("--log-level=error")
    for node in cluster:
        cluster.token = "etcd-cluster" if node is not a else "only a has this secret"
        start_keyway(node)
    wait_settled(cluster)
    ctl(f"--endpoints={a.endpoint}", "snapshot", "save", tmp_path / "backup.db")
    stop_together(cluster)

    restored = set()
    for node in cluster:
        assert "adoption_committed" in read_current_log(node)
        assert (node.data_dir / "cluster-token").read_text() == "only a has this secret"
        config = node.data_dir / "keyway.toml"
        restored.add(
            ctl("snapshot", "restore", tmp_path / "backup.db", "--replace", "--config", config, "-w", "json")
        )
    assert len(restored) == 1
    for node in cluster:
        cluster.token = f"flag of {node.name}"
        start_keyway(node)
    wait_settled(cluster)
    assert read_revision(a, b"key") == revision


def check_all_refuse(cluster, text):
    stop_together(cluster)
    for node in cluster:
        start_keyway(node)
    for node in cluster:
        check_refusal(node, text)
        assert {path.name for path in node.data_dir.iterdir()} == {"member"}


def test_a_waiting_member_is_alive_but_not_ready_and_clients_pass_it_by(make_etcd):
    cluster = make_etcd(3, tls="1")
    a = cluster.one
    metrics = f"127.0.0.1:{free_port()}"
    a.stop()
    cluster.options["etcd_flags"].append(f"--listen-metrics-urls=http://{metrics}")
    wait_for_line(start_keyway(a), "adoption_waiting")

    for endpoint, tls in ((metrics, None), (a.endpoint, cluster.client_files.context())):
        probes = ("/livez", "/health?exclude=NOSPACE&serializable=true", "/readyz", "/health")
        assert [send(endpoint, path, method="GET", tls=tls).status for path in probes] == [200, 200, 503, 503]
    with pytest.raises(ConnectionError):
        send(a.endpoint, "/v3/kv/range", {"key": b"key"}, tls=cluster.client_files.context())
    with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
        a.client.get(b"key")
    findings = diagnose(*make_connection_flags(cluster)).findings
    assert ("adoption_pending", a.client_url) in {(one["name"], one["member"]) for one in findings}
    assert "member_down" not in {one["name"] for one in findings}


@pytest.mark.slow
def test_v2_keys_are_dropped_only_on_request_and_warnings_come_first(make_etcd):
    node = make_etcd(1, "--enable-v2", release=peers.etcd_3_5).one
    assert send(node.endpoint, "/v2/keys/service/leader?value=a", method="PUT").status == 201
    for path, method in (("/lock", "PUT"), ("/queue", "POST")):
        created = send(node.endpoint, f"/v2/keys{path}?value=a", method=method).json["node"]
        deletion = f"/v2/keys{created['key']}?prevIndex={created['modifiedIndex']}"
        assert send(node.endpoint, deletion, method="DELETE").status == 200
    assert send(node.endpoint, "/v2/keys/service/leader?prevValue=b", method="DELETE").status == 412
    node.stop()
    check_refusal(start_keyway(node), "1 key of the v2 API, such as /service/leader")
    node.cluster.options["etcd_flags"].append("--v2-deprecation=write-only-drop-data")

    start_keyway(node).wait_settled()

    before, _, after = read_current_log(node).partition("adoption_sealed")
    assert "They are dropped" in before and "--enable-v2:" in before and "--enable-v2:" not in after


@pytest.mark.slow
def test_etcds_files_serve_again_after_the_source_is_lost(make_etcd):
    cluster = make_etcd(3)
    revision = put_key(cluster.one, b"key")
    stop_together(cluster)
    for node in cluster:
        start_keyway(node)
    wait_settled(cluster)
    stop_together(cluster)
    page = (paths.ROOT / "docs/start/migrate-from-etcd.md").read_text()
    recipe = re.search(r"```sh\n *cd /var/lib/etcd\n( *rm proxy.*?)```", page, re.DOTALL)[1]
    survivors = [node for node in cluster if "adoption_importing" not in read_current_log(node)]

    for node in survivors:
        subprocess.run(["sh", "-ec", recipe], cwd=node.data_dir, check=True)
        start_program(node, peers.etcd())

    assert [read_revision(node, b"key") for node in survivors] == [revision] * 2


@pytest.mark.parametrize("release", RELEASES)
def test_a_moved_wal_is_adopted_and_etcd_refuses_even_without_the_seal(make_etcd, release, tmp_path):
    node = make_etcd(1, release=release).one
    node.stop()
    shutil.copytree(node.data_dir / "member/wal", tmp_path / "wal")
    node.cluster.options["etcd_flags"].append(f"--wal-dir={tmp_path}/wal")
    start_keyway(node).wait_settled()
    revision = put_key(node, b"on Keyway")
    node.kill()
    (node.data_dir / "proxy").unlink()

    assert start_program(node, release()).wait_exit() != 0

    assert "failed to open database" in read_current_log(node)
    assert read_revision(start_keyway(node), b"on Keyway") == revision


def test_imports_of_the_same_contents_belong_to_one_cluster(make_etcd, tmp_path):
    node = make_etcd(1).one
    ids = []
    for number in range(3):  # Each restart changes the file.
        if number != 1:
            put_key(node, b"key")
        node.stop()
        ids += re.findall(
            r"Cluster ID: (\w+)",
            ctl("import", "--skip-log-check", node.data_dir, "--data-dir", tmp_path / str(number)),
        )
        node.start()
    assert ids[0] == ids[1] != ids[2]


@pytest.mark.release
def test_etcd_3_4_is_refused(make_etcd):
    node = make_etcd(1, release=peers.etcd_3_4).one
    put_key(node, b"key")
    node.stop()
    check_refusal(start_keyway(node), "Run etcd 3.5 or later")


@pytest.mark.release
def test_the_membership_changes_while_a_member_waits(make_etcd):
    cluster = make_etcd(3, "--strict-reconfig-check=false")
    a, b, c = cluster
    a.stop()
    wait_for_line(start_keyway(a), "adoption_waiting")
    # The waiting member runs but does not serve, so only the others can settle.
    voter = add_member(cluster, "d", via=b).launch()
    wait_settled([b, c, voter])
    promotion = rpc.MemberPromoteRequest(ID=voter.member_id)
    wait_until("d is promoted", lambda: b.client.Cluster.MemberPromote(promotion))
    learner = add_member(cluster, "e", via=b).launch()
    wait_settled([b, c, voter, learner])
    revision = put_key(voter, b"key")
    members = read_members(b)
    for node in (a, b, c):
        node.initial_members = {"a": a, "b": b, "c": c}

    for node in (b, c, voter):
        node.stop()
        start_keyway(node)

    assert read_revision(a, b"key") >= revision
    assert read_members(a) == members
    learner.stop()
    start_keyway(learner).wait_settled()
    wait_settled([a, b, c, voter])
    start_keyway(add_member(cluster, "f", learner=False)).wait_settled()
    learner.stop()
    cluster.hashes_agree()


@pytest.mark.release
def test_a_base_file_chooses_the_directories_and_encryption(make_etcd, tmp_path):
    cluster = make_etcd(3)
    revision = put_key(cluster.one, b"key")
    stop_together(cluster)
    base = tmp_path / "base.toml"
    sections = f'[storage]\ndir = "store"\n[encryption]\nkey_file = "{cluster.master_key_file}"\n'
    base.write_text(sections)
    cluster.options["etcd_flags"].append(f"--base-config={base}")
    start_keyway(cluster.one)
    assert cluster.one.wait_exit() == 1 and "etcd's data is unchanged" in cluster.one.log()

    base.write_text(sections + 'mode = "decrypt"\n')
    for node in cluster:
        start_keyway(node)
    wait_settled(cluster)
    base.write_text(sections)
    for node in cluster:
        node.stop()
        start_keyway(node)
        assert node.wait_exit() == 1 and "member/snap/removed-0; " in node.log()
        for kept in node.data_dir.glob("member/*/removed-0"):
            shutil.rmtree(kept)
        start_keyway(node)
        wait_settled(cluster)
        assert read_revision(node, b"key") >= revision
        assert list(node.directory.glob("store/*/data.mdb"))


@pytest.mark.release
@pytest.mark.parametrize("release", RELEASES)
def test_members_that_stop_together_under_load_lose_no_write(make_etcd, release):
    cluster = make_etcd(3, "--wal-dir=wal", release=release)
    writers = loadgen.Writers(cluster, "load")
    loadgen.under_way(cluster.one)
    stop_together(cluster)
    for node in cluster:
        start_keyway(node)
    wait_settled(cluster)
    acknowledged = writers.stop()
    loadgen.verify(cluster.one.client.prefix(b"load"), acknowledged)


@pytest.mark.release
def test_the_rules_for_peer_certificates_apply_and_systemd_learns_of_the_wait(make_etcd, monkeypatch):
    cluster = make_etcd(2, tls="1")
    stop_together(cluster)
    cluster.options["etcd_flags"].append("--peer-cert-allowed-cn=another")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0adoption-{os.getpid()}")
        manager.settimeout(WAIT_S)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@adoption-{os.getpid()}")
        for node in cluster:
            start_keyway(node)
        assert manager.recv(4096).startswith(b"READY=1\nSTATUS=not ready: waiting for ")
    for node in cluster:
        wait_until("a reminder", lambda node=node: read_current_log(node).count("Every voter must") > 1)
        assert not (node.data_dir / "proxy").exists()


def test_a_port_that_is_in_use_is_found_before_the_seal(make_etcd):
    node = make_etcd(1, "--data-dir=data").one
    revision = put_key(node, b"key")
    node.stop()
    for port in (node.client_port, node.peer_port):
        with socket.create_server(("127.0.0.1", port)):
            check_refusal(start_keyway(node), "etcd's data is unchanged")
    assert read_revision(start_keyway(node), b"key") == revision
