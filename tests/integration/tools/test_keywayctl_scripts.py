# SPDX-License-Identifier: Apache-2.0
"""Scripts written for etcdctl, or for an earlier keywayctl, keep working."""

import json
import os
import subprocess
import sys
import tomllib

import pytest

from harness import paths, pki
from harness.client import rpc
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.ctl import run_keywayctl
from harness.handmade import alone, configure, issue


@pytest.fixture
def node(make_cluster):
    return make_cluster(1, tls="0").one


def keywayctl(*arguments, stdin="", code=0, environment=None, cwd=None):
    """Returns standard output, or standard error if `code` is not 0."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("ETCDCTL_")}
    done = run_keywayctl(*arguments, code=code, input=stdin, env=inherited | (environment or {}), cwd=cwd)
    return done.stdout if code == 0 else done.stderr


def ctl(node, *arguments, **options):
    return keywayctl(f"--endpoints={node.endpoint}", *arguments, **options)


def test_flags_and_formats_of_the_first_release_work(node):
    for key, value in (("a", "1"), ("b", "two\nlines"), ("c", "-3")):
        ctl(node, "put", key, value)
    assert ctl(node, "get", "a", "--range-end=c", "--serializable", "--keys-only").split() == ["a", "b"]
    assert ctl(node, "get", "", "b") == "a\n1\n"
    assert (
        ctl(
            node,
            "get",
            "a",
            "--from-key",
            "--sort-by=mod",
            "--order=descend",
            "--limit=1",
        )
        == "c\n-3\n"
    )
    rows = [line.split("│")[1:-1] for line in ctl(node, "get", "b", "-w", "table").splitlines()]
    assert [[cell.strip() for cell in row] for row in rows if row] == [
        ["KEY", "VALUE", "CREATE REVISION", "MOD REVISION", "VERSION", "LEASE"],
        ["b", r'"two\nlines"', "3", "3", "1", ""],
    ]
    for command in ("get", "del"):
        assert "cannot be combined" in ctl(node, command, "a", "--range-end=c", "--prefix", code=128)
    assert ctl(node, "del", "a", "--range-end", "c", "-w", "table") == "2\n"
    assert ctl(node, "member", "list", "--serializable") == ctl(node, "member", "list")

    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=-2, TTL=3600))
    ctl(node, "put", "leased", "1", "--lease=0xfffffffffffffffe")
    assert "│ fffffffffffffffe │" in ctl(node, "lease", "list", "-w", "table")
    assert "revoked" in ctl(node, "lease", "revoke", "fffffffffffffffe")
    assert ctl(node, "compact", "2") == "compacted revision 2\n"


def test_watch_from_key_sees_only_later_keys(node):
    for key in "abc":
        ctl(node, "put", key, "1")
    assert "cannot be combined" in ctl(node, "watch", "b", "--from-key", "--prefix", code=128)
    command = [
        paths.KEYWAYCTL,
        f"--endpoints={node.endpoint}",
        "watch",
        "b",
        "--from-key",
        "--rev=2",
    ]
    with subprocess.Popen([*DIE_WITH_PARENT, *command], stdout=subprocess.PIPE, text=True) as watch:
        lines = [watch.stdout.readline().strip() for _ in range(6)]
        watch.kill()
    assert lines == ["PUT", "b", "1", "PUT", "c", "1"]


def test_values_and_positions_of_flags_are_those_of_etcdctl(node):
    ctl(node, "put", "k", "v")
    port = node.client_port
    for endpoints in (
        f":{port}",
        f"http://:{port}",
        f"HTTP://{node.endpoint}/v3",
        f" :{free_port()} , :{port} ",
    ):
        assert keywayctl("--endpoints", endpoints, "get", "k") == "k\nv\n"
    for flag in (
        "dial-timeout",
        "command-timeout",
        "keepalive-time",
        "keepalive-timeout",
    ):
        assert ctl(node, f"--{flag}=0", "get", "k") == "k\nv\n"
    assert ctl(node, "--limit", "0x1", "--print-value-only=T", "get", "k") == "v\n"
    environment = {"ETCDCTL_CLUSTER": "true", "ETCDCTL_VERSION": "v3.7.5"}
    assert ctl(node, "endpoint", "status", environment=environment).startswith(node.client_url)


def test_unix_socket_works_with_and_without_tls(make_cluster, tmp_path_factory):
    cluster = make_cluster(1, start=False, tls="1")
    folder = tmp_path_factory.mktemp("s")
    cluster.one.more_client_urls = [
        f"unix://{folder}/plain",
        f"unixs://{folder}/localhost:1",
    ]
    cluster.start()
    files = cluster.client_files.ctl_arguments()
    plain = f"--endpoints=unix://{folder}/plain"
    assert keywayctl(plain, "put", "k", "plain") == "OK\n"
    assert "without --cacert" in keywayctl(plain, *files, "put", "k", "leaked", code=2)
    assert keywayctl(plain, "get", "k") == "k\nplain\n"
    for endpoint in ("unixs://localhost:1", "unix:localhost:1"):
        assert keywayctl("--endpoints", endpoint, *files, "put", "k", "v", cwd=folder) == "OK\n"
    assert "cannot connect" in keywayctl("--endpoints=unixs:plain", *files, "get", "k", cwd=folder, code=2)


def test_passwords_come_from_a_pipe(node):
    transaction = "\nput t 1\n\n\n"
    for text in (transaction, "unused\n" + transaction):
        assert ctl(node, "--user=root", "txn", stdin=text).startswith("SUCCESS")
    ctl(node, "user", "add", "root", stdin="of root\nof root\n")
    ctl(node, "auth", "enable")
    for text in ("of root", "of root\n", " of root \r\nrest\n"):
        assert ctl(node, "--user=root", "put", "k", "v", stdin=text) == "OK\n"
    assert ctl(node, "--user=root", "txn", stdin="of root\n" + transaction).startswith("SUCCESS")
    assert ctl(node, "--user=root", "lock", "l", "cat", stdin="of root\nrest\n") == ""
    ctl(
        node,
        "--user=root",
        "user",
        "add",
        "bob",
        "--interactive=false",
        stdin="bobs\nof root\n",
    )
    assert "User: bob" in ctl(node, "--user=bob:bobs", "user", "get", "bob")
    assert "authentication failed" in ctl(node, "--user=root", "get", "k", stdin="wrong\n", code=2)
    assert "cannot read the password of user root" in ctl(node, "--user=root", "get", "k", code=1)


@pytest.mark.parametrize("name", ['$(touch pwned)`touch pwned`"\\!ä', "a\nETCD_X=1;touch pwned\x01\x7f\x1b"])
def test_member_add_prints_names_as_text(node, tmp_path, name):
    output = ctl(
        node,
        "member",
        "add",
        name,
        "--learner",
        f"--peer-urls=http://127.0.0.1:{free_port()}",
    )
    variables = [line for line in output.split("\n") if line.startswith("ETCD_")]
    assert len(variables) == 4
    script = "\n".join([*variables, 'printf %s "$ETCD_NAME"'])
    shell = subprocess.run(
        ["bash", "-ec", script],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    assert shell.stdout == name
    assert not list(tmp_path.iterdir())
    document = tomllib.loads(output[output.index("# keyway.toml") :])
    assert document["node"] == {"name": name}
    assert set(document["cluster"]["members"]) == {"a", name}


def test_members_are_accepted_by_name(make_cluster):
    cluster = make_cluster(2, tls="0", election_ms=4000)  # Two voters keep their roles during a pause.
    follower = cluster.followers()[0]
    member_id = f"{cluster.member_id(follower):x}"
    everyone = f"--endpoints={cluster.endpoints}"
    assert member_id in keywayctl(
        everyone, "member", "update", follower.name, "--peer-urls", follower.peer_url
    )
    assert "bad member ID" in keywayctl(everyone, "member", "remove", "nobody", code=128)
    assert "member not found" in keywayctl(everyone, "member", "remove", "f", code=1)
    assert keywayctl(everyone, "move-leader", follower.name).endswith(f" to {member_id}\n")


def test_plain_peer_url_needs_a_flag_in_a_tls_cluster(make_cluster):
    cluster = make_cluster(1, tls="1")
    node, files = cluster.one, cluster.client_files.ctl_arguments()
    add = [
        *files,
        "member",
        "add",
        "d",
        "--learner",
        f"--peer-urls=http://127.0.0.1:{free_port()}",
    ]
    assert "all members use TLS" in ctl(node, *add, code=1)
    assert len(ctl(node, *files, "member", "list").splitlines()) == 1
    ctl(node, *add, "--allow-plain-peer-urls")
    assert len(ctl(node, *files, "member", "list").splitlines()) == 2


def test_migrate_uses_separate_credentials_and_reports_a_refusal(make_cluster, label, tmp_path):
    source = make_cluster(1, name=f"{label}-source", tls="1")
    old, old_files = source.one, source.client_files.ctl_arguments()
    for command in ("put k v", "user add root:secret", "auth enable"):
        ctl(old, *old_files, *command.split())
    target = make_cluster(1, start=False, pki=pki.Pki(tmp_path / "other"))
    new = target.one
    new.state = "existing"
    new.write_certificates()
    new.config_path.write_text(new.config())
    migrate = [
        f"--endpoints={new.client_url}",
        "migrate",
        f"--from={old.client_url}",
        "--finish",
    ]
    migrate += ["--config", new.config_path, "--user=root:secret"]
    new_files = target.client_files.ctl_arguments()
    from_files = [flag.replace("--", "--from-", 1) for flag in old_files]

    assert "cannot use the source cluster" in keywayctl(*migrate, *new_files, code=1)
    wrong_user = keywayctl(*migrate, *new_files, *from_files, "--from-user=root:wrong", code=1)
    assert "cannot use the source cluster: etcdserver: authentication failed" in wrong_user

    command = [*DIE_WITH_PARENT, paths.KEYWAYCTL, *migrate, new_files[0], *from_files]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
        assert waiting.stdout.readline().startswith("Copied.")
        new.launch()
        error = waiting.communicate(timeout=60)[1]
    assert waiting.returncode == 2
    assert "cannot use the new cluster" in error and "requires a client certificate" in error

    wait_until(
        "the new cluster serves",
        lambda: ctl(new, *new_files, "--user=root:secret", "get", "k"),
    )
    done = keywayctl(*migrate, *new_files, *from_files, "--from-user=root", stdin="secret\n")
    assert "both clusters are the same" in done


# Runs in a network namespace of its own. It answers one SRV name, and runs the command in its arguments.
NAME_SERVER = r"""
import fcntl, socket, struct, subprocess, sys, threading

server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
fcntl.ioctl(server, 0x8914, struct.pack("16sH22x", b"lo", 1))  # SIOCSIFFLAGS with IFF_UP.
server.bind(("127.0.0.1", 53))

def encode(name):
    return b"".join(bytes([len(part)]) + part.encode() for part in name.split(".")) + b"\0"

def serve():
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(b"\0", 12) + 5]
        found = question.startswith(encode("_etcd-client._tcp.etcd.svc.test"))
        data = struct.pack("!HHH", 0, 0, 4321) + encode("localhost")
        record = struct.pack("!HHHIH", 0xC00C, 33, 1, 60, len(data)) + data if found else b""
        head = query[:2] + struct.pack("!5H", 0x8180 if found else 0x8183, 1, found, 0, 0)
        server.sendto(head + question + record, client)

threading.Thread(target=serve, daemon=True).start()
sys.exit(subprocess.run(sys.argv[1:]).returncode)
"""


def test_discovery_uses_the_dns_search_list(tmp_path):
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\nsearch other.test svc.test\n")
    mount = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    isolated = [
        "unshare",
        "--map-root-user",
        "--mount",
        "--net",
        "sh",
        "-c",
        mount,
        tmp_path / "resolv.conf",
    ]
    if subprocess.run([*isolated, "true"], capture_output=True).returncode != 0:
        pytest.skip("needs user, mount and network namespaces")

    def discover(domain):
        command = [
            paths.KEYWAYCTL,
            f"--discovery-srv={domain}",
            "endpoint",
            "health",
            "-w",
            "json",
        ]
        command = [*isolated, sys.executable, "-c", NAME_SERVER, *command]
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    for domain in ("etcd", "etcd.svc.test", "etcd.svc.test."):
        assert [each["endpoint"] for each in json.loads(discover(domain).stdout)] == ["http://localhost:4321"]
    assert "DNS discovery found no endpoints for etcd." in discover("etcd.").stderr


def test_mistakes_get_an_error_that_says_what_to_do(tmp_path):
    assert "Did you mean this?\n\tmember\n" in keywayctl("membr", "list", code=1)
    assert keywayctl("--version") == keywayctl("version")
    assert "set TMPDIR" in keywayctl("demo", environment={"TMPDIR": str(tmp_path / "missing")}, code=1)
    assert "install the package python3" in keywayctl("dist", "build", "x", environment={"PATH": ""}, code=1)
    assert "secret" not in keywayctl("--password=secret", "options")


@pytest.mark.parametrize(("usage", "code"), [("anyExtendedKeyUsage", 0), ("clientAuth", 2)])
def test_server_certificate_is_judged_as_etcdctl_judges_it(make_cluster, tmp_path, usage, code):
    root = pki.Authority(tmp_path, "root")
    issuer = issue(root, "/CN=issuer", "basicConstraints=CA:TRUE")
    own = issue(issuer, "/CN=server", "subjectAltName=IP:127.0.0.1", f"extendedKeyUsage={usage}")
    auth = {"cert_file": own.cert, "key_file": own.key, "client_certificate": "optional"}
    node = configure(make_cluster(1, start=False, tls="0").one, alone(), "https", auth=auth).launch()
    wait_until("the node is ready", lambda: "ready to serve client requests" in node.log())
    # The bundle has the intermediate CA without its root.
    output = ctl(node, "--cacert", issuer.cert, "put", "k", "v", code=code)
    assert output == "OK\n" if code == 0 else "the certificate of the server is not accepted" in output


@pytest.mark.parametrize("has_token", [True, False])
def test_keywayd_joins_with_the_output_of_member_add(make_cluster, has_token):
    cluster = make_cluster(1, tls="0", transport="tcp")
    first, new = cluster.one, cluster.new_node("b")
    ctl(first, "put", "k", "v")
    output = ctl(first, "member", "add", "b", "--learner", "--peer-urls", new.peer_url)
    config = output[output.index("# keyway.toml") :]
    config = config.replace("[node]\n", f'[node]\ndata_dir = "{new.data_dir}"\n')
    if has_token:
        config = config.replace("[cluster]\n", f'[cluster]\ntoken = "{cluster.token}"\n')
    new.config = lambda: config + f'[[api]]\nplugin = "api-etcd"\nlisten = ["{new.client_url}"]\n'
    new.launch()
    wait_until("the new member is ready", lambda: "ready to serve client requests" in new.log())
    assert ctl(new, "get", "k", "--serializable") == "k\nv\n"
    assert (new.data_dir / "cluster-token").exists() != has_token

    new.stop()
    ctl(first, "put", "k", "w")
    new.launch()
    wait_until("the member follows after a restart", lambda: new.log().count("ready to serve client") == 2)
    wait_until("it has the write", lambda: ctl(new, "get", "k", "--serializable") == "k\nw\n")
