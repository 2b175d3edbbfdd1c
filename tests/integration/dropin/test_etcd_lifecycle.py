# SPDX-License-Identifier: Apache-2.0
"""The life of a member that is started with etcd's flags: first start, restart, join, discovery, runbooks."""

import json
import pathlib
import re
import shutil
import socket
import subprocess
import tempfile

import pytest

from harness import paths, peers, pki
from harness.cluster import free_port, wait_until
from harness.ctl import run_keywayctl
from harness.doctor import diagnose
from harness.launcher import KEYWAY_ETCD, Member

JOINED = "established TCP streaming connection with remote peer"
REMOVED = "the member has been permanently removed from the cluster"


@pytest.fixture
def member(tmp_path):
    running = []
    yield lambda name: Member(tmp_path, name, running)
    for run in running:
        run.kill()


@pytest.fixture
def stopped(member):
    """A stopped single member whose key k is v."""
    a = member("a")
    a.start().wait_ready()
    a.ctl("put", "k", "v")
    a.run.kill()
    return a


def test_the_process_keeps_its_name_and_flags(member):
    run = member("a").start().wait_ready()
    process = pathlib.Path(f"/proc/{run.process.pid}")
    assert (process / "comm").read_text() == "etcd\n"
    assert (process / "cmdline").read_text().split("\0")[:2] == [str(KEYWAY_ETCD), "--name=a"]
    assert "published local member to cluster through raft" in run.output()

    flags = (process / "cmdline").read_text().split("\0")[1:-1]
    run.kill()
    member("a").start(*flags).wait_ready()


def test_the_output_of_member_add_is_enough_to_join(member):
    a, b = member("a"), member("b")
    a.start("--initial-cluster-token=secret").wait_ready()
    a.ctl("put", "k", "v")
    printed = a.ctl("member", "add", "b", "--learner", f"--peer-urls={b.peer_url}")
    members = re.search(r'^ETCD_INITIAL_CLUSTER="(.*)"$', printed, re.MULTILINE)[1]
    b.start(f"--initial-cluster={members}", "--initial-cluster-state=existing").wait_for(JOINED)
    wait_until("b has the data", lambda: b.values() == [b"v"])
    assert (b.data_dir / "member/cluster-token").read_text() == "secret"

    b.run.kill()
    a.ctl("put", "k", "w")
    b.start("--initial-cluster-token=other", "--initial-cluster=x=http://127.0.0.1:1")
    wait_until("b follows after a restart with other flags", lambda: b.values() == [b"w"])

    a.ctl("member", "remove", re.search(r"Member +([0-9a-f]+) added", printed)[1])
    b.run.wait_for(REMOVED).wait_exit()
    assert JOINED not in b.start().wait_for(REMOVED).output()


def test_a_bootstrapping_member_does_not_adopt_another_token(member):
    a, b = member("a"), member("b")
    members = f"--initial-cluster={a.entry},{b.entry}"
    a.start(members, "--initial-cluster-token=secret")
    b.start(members).wait_for("token of the connecting node")
    assert not [*a.data_dir.rglob("cluster-token"), *b.data_dir.rglob("cluster-token")]


@pytest.mark.parametrize("in_cluster, in_flags", [("127.0.0.1", "localhost"), ("localhost", "127.0.0.1")])
def test_a_member_joins_under_other_names_of_the_hosts(member, in_cluster, in_flags):
    a, b = member("a"), member("b")
    a.start("--initial-cluster=" + a.entry.replace("127.0.0.1", in_cluster)).wait_ready()
    a.ctl("put", "k", "v")
    a.ctl("member", "add", "b", "--learner", "--peer-urls=" + b.peer_url.replace("127.0.0.1", in_cluster))
    members = f"{a.entry},{b.entry}".replace("127.0.0.1", in_flags)
    b.start(f"--initial-cluster={members}", "--initial-cluster-state=existing")
    wait_until("b has the data", lambda: b.values() == [b"v"])
    assert a.peer_url.replace("127.0.0.1", in_cluster) not in (b.data_dir / "keyway.toml").read_text()


def test_the_files_of_a_first_member_and_of_a_joined_one_restore_one_cluster(member, tmp_path):
    a, b = member("a"), member("b")
    members = f"--initial-cluster={a.entry},{b.entry}"
    a.start(f"--initial-cluster={a.entry}", "--initial-cluster-token=only a knows it").wait_ready()
    a.ctl("put", "k", "v")
    a.ctl("member", "add", "b", "--learner", f"--peer-urls={b.peer_url}")
    b.start(members, "--initial-cluster-state=existing")
    wait_until("b has the data", lambda: b.values() == [b"v"])
    a.ctl("snapshot", "save", tmp_path / "backup.db")
    a.run.kill()
    a.start(members).wait_ready().kill()
    b.run.kill()

    def restore(file):
        target = tempfile.mkdtemp(dir=tmp_path)
        words = ["snapshot", "restore", tmp_path / "backup.db", "--config", file, "--data-dir", target]
        done = run_keywayctl(*words, code=None)
        return re.findall(r"Cluster ID: .*\nVoters: .*", done.stdout) or done.stderr

    expected, file = restore(a.data_dir / "keyway.toml"), b.data_dir / "keyway.toml"
    assert expected[0].endswith(f"{a.entry}, {b.entry}")
    assert restore(file) == expected

    # Release 0.7 listed the aliases in the file, and had no note about them.
    text = re.sub(r"# .* no DNS aliases.*\n", "", file.read_text())
    alias = a.peer_url.replace("127.0.0.1", "localhost")
    assert alias not in text
    file.write_text(text.replace(f'"{a.peer_url}"', f'"{a.peer_url}", "{alias}"'))
    assert restore(file) == expected
    (b.data_dir / "member/initial-cluster.yaml").unlink()
    assert "these URLs may include DNS aliases" in restore(file)


def test_doctor_checks_a_member_whose_client_port_serves_only_grpc(member):
    a = member("a")
    a.start(f"--listen-client-http-urls=http://127.0.0.1:{free_port()}").wait_ready()
    wait_until("doctor verifies all", lambda: not diagnose(f"--endpoints={a.endpoint}").list_causes())


def test_a_start_with_a_bad_configuration_leaves_nothing_behind(member):
    a = member("a")
    run = a.start("--peer-auto-tls", "--auth-token=jwt,sign-method=XS256")
    assert run.wait_exit() != 0 and "XS256" in run.output()
    assert not a.data_dir.exists()


def test_a_failed_first_start_does_not_fix_the_members(member):
    a, b = member("a"), member("b")
    with socket.create_server(("127.0.0.1", a.client_port)):
        assert a.start("--peer-auto-tls").wait_exit() == 1
    assert not a.data_dir.exists()
    for one in (a, b):
        one.start(f"--initial-cluster={a.entry},{b.entry}")
    a.run.wait_ready()
    assert len(a.ctl("member", "list", "--serializable").splitlines()) == 2


def test_a_restore_after_the_member_directory_was_deleted_is_not_set_aside(member, tmp_path):
    a = member("a")
    a.start().wait_ready()
    a.ctl("put", "k", "saved")
    a.ctl("snapshot", "save", tmp_path / "backup.db")
    a.run.kill()
    shutil.rmtree(a.data_dir / "member")

    a.ctl("snapshot", "restore", tmp_path / "backup.db", f"--config={a.data_dir}/keyway.toml", "--replace")
    a.start("--initial-cluster-state=existing").wait_ready()

    assert a.values() == [b"saved"]


def join_as_voter(leader, joiner):
    """Deletes only `member`, as runbooks and cluster managers do."""
    added = leader.ctl("member", "add", joiner.name, "--learner", f"--peer-urls={joiner.peer_url}")
    shutil.rmtree(joiner.data_dir / "member", ignore_errors=True)
    joiner.start(f"--initial-cluster={leader.entry},{joiner.entry}", "--initial-cluster-state=existing")
    member_id = re.search(r"Member +([0-9a-f]+) added", added)[1]
    promote = [f"--endpoints={leader.endpoint}", "member", "promote", member_id]
    wait_until("the promotion", lambda: run_keywayctl(*promote, code=None, env={}).returncode == 0)


@pytest.mark.slow
def test_a_member_joins_again_after_only_its_member_directory_was_deleted(member):
    a, b = member("a"), member("b")
    a.start().wait_ready()
    for value in ("first", "second"):
        a.ctl("put", "k", value)
        join_as_voter(a, b)
        wait_until("b has the data", lambda value=value: b.values() == [value.encode()])
        for one in (b, a):
            one.run.kill()
        a.start().wait_for('"msg":"recovered"').kill()
        a.start("--force-new-cluster").wait_ready()


@pytest.mark.slow
def test_a_repeated_force_new_cluster_exits_without_a_quorum_and_splits_nothing(member):
    a, b, new = member("a"), member("b"), member("new")
    new.start("--force-new-cluster", f"--initial-cluster={new.entry},{member('absent').entry}")
    a.start().wait_ready().kill()
    a.start("--force-new-cluster").wait_ready()
    join_as_voter(a, b)
    a.ctl("put", "k", "v")
    for one in (b, a):
        one.run.kill()

    assert a.start("--force-new-cluster").wait_exit() == 1

    assert "start this one without the option" in a.run.output() and b.peer_url in a.run.output()
    assert new.run.process.poll() is None  # A first start waits for the other initial members.
    # After a power cut, a supervisor restarts the member, and the other one returns.
    b.start()
    a.start("--force-new-cluster").wait_ready()
    assert len(a.ctl("member", "list").splitlines()) == 2
    # The other member is lost, and the operator follows the message.
    for one in (b, a):
        one.run.kill()
    a.start().wait_for("waiting_for_majority").kill()
    a.start("--force-new-cluster").wait_ready()
    assert len(a.ctl("member", "list").splitlines()) == 1 and a.values() == [b"v"]


@pytest.mark.parametrize("flags", [[], ["--election-timeout=1"], ["--auth-token=jwt,sign-method=XS256"]])
def test_a_failed_start_ends_with_a_fatal_line_and_keeps_the_data(stopped, flags):
    with socket.create_server(("127.0.0.1", stopped.client_port)):
        assert stopped.start(*flags).wait_exit() != 0
    last = stopped.run.output().splitlines()[-1]
    assert last.startswith('{"level":"fatal",') and json.loads(last)["error"]
    stopped.start().wait_ready()
    assert stopped.values() == [b"v"]


def test_a_copy_of_the_whole_directory_starts(stopped, tmp_path):
    shutil.copytree(stopped.data_dir, tmp_path / "copy")
    stopped.start(f"--data-dir={tmp_path / 'copy'}").wait_ready()
    assert stopped.values() == [b"v"]


def test_the_log_may_be_in_etcds_own_place(member):
    a = member("a")
    flag = f"--wal-dir={a.data_dir}/member/wal"
    a.start(flag).wait_ready()
    a.ctl("put", "k", "v")
    a.run.kill()
    a.start(flag).wait_ready()
    assert a.values() == [b"v"]


@pytest.mark.slow
def test_a_real_etcd_refuses_the_directory(stopped, need):
    assert stopped.start(program=need(peers.etcd)).wait_exit() != 0
    stopped.start().wait_ready()
    assert stopped.values() == [b"v"]


@pytest.mark.parametrize("allowed, forms", [("a,b", True), ("a", False)])
def test_peer_cert_allowed_cn_is_enforced(member, tmp_path, allowed, forms):
    authority = pki.Authority(tmp_path, "ca")
    a, b = member("a"), member("b")
    for one in (a, b):
        one.peer_url = one.peer_url.replace("http", "https")
    for one, names in ((a, allowed), (b, "a,b")):
        own = authority.issue(one.name)
        one.start(
            f"--initial-cluster=a={a.peer_url},b={b.peer_url}",
            f"--peer-cert-file={own.cert}",
            f"--peer-key-file={own.key}",
            f"--peer-trusted-ca-file={authority.cert}",
            f"--peer-cert-allowed-cn={names}",
        )
    a.run.wait_for(JOINED if forms else "peer_allowed_cns")
    assert (JOINED in a.run.output()) == forms


def test_discovery_forms_one_cluster_of_the_registered_size(member):
    service, a, b, late = (member(name) for name in ("service", "a", "b", "late"))
    service.start().wait_ready()
    flags = [f"--discovery-endpoints={service.endpoint}", "--discovery-token=t"]
    assert a.start(*flags).wait_exit() == 1 and "_config/size" in a.run.output()
    service.ctl("put", "/_etcd/registry/t/_config/size", "2")
    a.start(*flags).wait_for("1 of 2 have registered").kill()
    assert not a.data_dir.exists()
    a.start(*flags)
    b.start(*flags).wait_ready()
    assert len(b.ctl("member", "list", "--serializable").splitlines()) == 2
    assert late.start(*flags).wait_exit() == 1 and "the cluster is full" in late.run.output()

    service.run.kill()
    b.run.kill()
    b.start(*flags).wait_ready()


def test_discovery_with_tls_and_a_password(member, tmp_path):
    authority = pki.Authority(tmp_path, "ca")
    own = authority.issue("service")
    service, a = member("service"), member("a")
    secure = f"127.0.0.1:{free_port()}"
    service.start(
        f"--listen-client-urls=http://{service.endpoint},https://{secure}",
        f"--cert-file={own.cert}",
        f"--key-file={own.key}",
        f"--trusted-ca-file={authority.cert}",
        "--bcrypt-cost=4",
    ).wait_ready()
    service.ctl("put", "/_etcd/registry/t/_config/size", "1")
    for words in ("user add root:pw", "user grant-role root root", "auth enable"):
        service.ctl(*words.split())
    a.start(
        f"--discovery-endpoints={secure}",
        "--discovery-token=t",
        f"--discovery-cacert={authority.cert}",
        f"--discovery-cert={own.cert}",
        f"--discovery-key={own.key}",
        "--discovery-user=root",
        "--discovery-password=pw",
    ).wait_ready()
    assert a.entry in service.ctl("--user=root:pw", "get", "--prefix", "/_etcd/registry/t/members/")


@pytest.mark.skipif(bool(paths.SANITIZED), reason="sanitizers reserve more address space than the limit")
@pytest.mark.parametrize("shape", ["endless", "nested", "wide", "aliases"])
def test_a_hostile_configuration_file_is_refused_in_little_memory(tmp_path, shape):
    texts = {
        "nested": "{a: " * 200_000,
        "wide": "a: [" + "x," * 500_000 + "]",
        "aliases": f"a: &a {'x' * 500_000}\ncipher-suites: [{'*a,' * 100_000}]",
    }
    path = pathlib.Path("/dev/zero")
    if shape in texts:
        path = tmp_path / "etcd.yaml"
        path.write_text(texts[shape])
    done = subprocess.run(
        ["prlimit", f"--as={64 << 20}", KEYWAY_ETCD, "--print-config", f"--config-file={path}"],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 1 and f"cannot read {path}: " in done.stderr
