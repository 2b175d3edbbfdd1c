# SPDX-License-Identifier: Apache-2.0
"""What `keywayctl plugin new` writes builds against an installed SDK alone, and does its work in a node."""

import concurrent.futures
import contextlib
import fcntl
import json
import os
import pathlib
import re
import resource
import shutil
import socket
import ssl
import subprocess
import textwrap
import threading
import urllib.request
import xml.etree.ElementTree as ElementTree

import pytest

from harness import paths, pki
from harness.auth import enable_auth, log_in, put
from harness.busy_machine import LOW_PRIORITY
from harness.client import grpc, rpc
from harness.cluster import free_port, wait_until
from harness.compiler_cache import make_cache_variables
from harness.ctl import ctl_at, run_keywayctl
from harness.manual import read_blocks, read_steps
from harness.observers import audit
from harness.versions import run_ctl

TEMPLATES = paths.ROOT / "sdk" / "templates"
MADE = sorted(
    (folder.parent.name, folder.name)
    for folder in TEMPLATES.glob("*/*")
    if folder.is_dir() and folder.parent.name != "common"
)
FILES_MAX = 6
# Without optimization. In nodes they are used by most tests here.
TOO_SLOW = {"KvStore.WritesTheLargestBatch", "KvStore.HoldsLargeValues", "KvStore.AnswersAsTheShippedEngine",
            "KvStoreScale.AppliesLargeBatchesAndRangeDeletesWhole", "KvStoreScale.KeepsItsSnapshotsDuringLongScans",
            "KvStoreScale.KeepsAViewOverManyWrites",
            "KvStorePowerCut.NeverSplitsABatchOfManyOps", "KvStorePowerCut.NeverSplitsABatchOfManyBytes",
            "KvStorePowerCut.KeepsSyncedWritesWhileItRotatesAndMergesFiles", "KvStoreDamage.ReportsUnreadableBlocks",
            "Transport.FramesOfEverySizeArriveUnchanged", "Transport.FullQueueTakesAPrefixAndGoesOnLater",
            "Transport.StopsWithOpenConnectionsAndFramesOnTheirWay", "Node.StartsServesAndStops"}  # fmt: skip
NO_FLAGS = "-DCMAKE_BUILD_TYPE=None"

NO_SANITIZER = "plugins of others are not built with sanitizers"
pytestmark = pytest.mark.skipif(bool(paths.SANITIZED), reason=NO_SANITIZER)


def of_kind(kind):
    """All languages that have a template of it."""
    return pytest.mark.parametrize("language", [language for its_kind, language in MADE if its_kind == kind])


def build(sdk, folder, kind, language):
    """The library, or what has failed."""
    name = f"my-{kind}"
    place = folder / language / name
    place.parent.mkdir(exist_ok=True)
    commands = [
        [paths.KEYWAYCTL, "plugin", "new", kind, place.name, "--lang", language, "--sdk", sdk],
        # Without optimization and debug information, which take half the time.
        ["cmake", "-S", name, "-B", f"{name}/build", f"-DCMAKE_PREFIX_PATH={sdk}", NO_FLAGS],
        ["cmake", "--build", f"{name}/build"],
    ]
    library = place / "build" / f"{name}.so"
    if language == "rust":  # With one folder for all, which builds what they share once.
        commands[1:] = [["cargo", "build", "--offline", "--manifest-path", place / "Cargo.toml"]]
        library = folder / "target" / "debug" / f"libmy_{kind.replace('-', '_')}.so"
    environment = {**os.environ, "CARGO_TARGET_DIR": str(folder / "target")}
    environment |= {"CARGO_PROFILE_DEV_DEBUG": "0", "CARGO_INCREMENTAL": "0"}
    environment |= make_cache_variables(folder.parent)
    for command in commands:
        done = subprocess.run([*LOW_PRIORITY, *command], cwd=place.parent, capture_output=True, text=True, env=environment)
        if done.returncode != 0 or "warning:" in done.stdout + done.stderr:
            return f"{command}\n{done.stdout}{done.stderr}"
        if command is commands[0]:
            files = [file for file in place.rglob("*") if file.is_file()]
            assert len(files) <= FILES_MAX, files
    assert "Build ID: " in subprocess.check_output(["readelf", "--notes", library], text=True), library
    return library


@pytest.fixture(scope="module")
def built(sdk, tmp_path_factory):
    """(kind, language) -> library or error; made side by side, which takes half the time."""
    folder = tmp_path_factory.mktemp("plugins")
    made = [(kind, language) for kind, language in MADE if language != "rust" or shutil.which("cargo")]
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        results = pool.map(lambda one: build(sdk, folder, *one), made)
        return dict(zip(made, results, strict=True))


@pytest.fixture
def start(built, make_cluster, kind):
    """start(plugin's kind, language, section, size): a cluster that runs it instead of the default one."""
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")

    def begin(plugin, language, section, size=1, options="", **cluster_options):
        library = built.get((plugin, language))
        if library is None:
            pytest.skip("cargo is missing")
        assert isinstance(library, pathlib.Path), library
        cluster = make_cluster(size, start=False, **cluster_options)
        for node in cluster:
            node.config = configured(node.config(), section, f'plugin = "{library}"\n{options}')
        return cluster.start()

    return begin


def configured(text, section, lines):
    """The configuration with these lines as its section, as a function that gives it."""
    before, _, behind = text.partition(section + "\n")
    old = behind.split("\n[")[0]
    if section == "[[api]]":  # Beside the one for etcd's clients.
        return lambda: f"{before}{section}\n{lines}\n{section}\n{behind}"
    kept = "\n".join(line for line in old.splitlines() if line.startswith("listen_urls"))  # Of a transport.
    return lambda: f"{before}{section}\n{lines}\n{kept}\n{behind[len(old):]}"


def test_each_new_plugin_keeps_what_its_interface_promises(built, sdk):
    """`keywayctl plugin test` in the folder of the plugin, as its README says."""

    def faults_of(kind, language):
        library = built[(kind, language)]
        assert isinstance(library, pathlib.Path), library
        folder = library.parents[1]
        if language == "rust":  # They were built into one folder.
            folder = library.parents[2] / language / f"my-{kind}"
            library = shutil.copy(library, folder)
        command = [paths.KEYWAYCTL, "plugin", "test", library]
        listed = subprocess.run([*command, "--list"], capture_output=True, text=True, check=True).stdout
        names = {line.split()[0] for line in listed.splitlines()}
        if kind.endswith("-wrapper"):  # The other tests would mostly repeat those of the inner plugin.
            names = {name for name in names if name.startswith("Plugin.") or name.endswith(".KeepsTheContract")}
        command += ["--json", "--junit=junit.xml", "--seed=1", *(f"--only={name}" for name in names - TOO_SLOW)]
        own = {"auth": ["--token=secret-of-root"], "api": [f"--option=listen=127.0.0.1:{free_port()}"]}
        own["login"] = ["--login=bob:password-of-bob"]
        command += own.get(kind, [])
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300)
        tests = json.loads(done.stdout)["tests"]
        suite = ElementTree.parse(folder / "junit.xml").getroot()
        assert [case.get("name") for case in suite] == [test["name"].split(".")[1] for test in tests]
        skipped = sum(test["verdict"] == "skipped" for test in tests)
        assert (suite.get("tests"), suite.get("skipped")) == (str(len(tests)), str(skipped))
        assert sum(test["verdict"] == "passed" for test in tests) >= 1, tests
        return [(kind, language, test) for test in tests if test["verdict"] not in ("passed", "skipped")]

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(lambda one: faults_of(*one), built), []) == []


@pytest.mark.parametrize("language", ["c", "cpp", "rust"])
def test_wrappers_pass_everything_through(built, make_cluster, kind, language):
    """The C++ storage wrapper is the example of docs/extend/wrapper.md."""
    store = built.get(("storage-wrapper", language))
    log = built.get(("log-wrapper", "rust" if language == "rust" else "cpp"))
    if kind == "etcd" or store is None:
        pytest.skip("about Keyway's plugins" if kind == "etcd" else "cargo is missing")
    wrappers = ["[storage.wrapper]", f'plugin = "{store}"', "[log.wrapper]", f'plugin = "{log}"']
    node = make_cluster(1, tls="0", observers=wrappers).one
    node.client.put(b"k", b"v")
    assert node.metric("wrapper_log_entries_total") > 0
    node.client.Maintenance.Defragment(rpc.DefragmentRequest())
    assert node.stop() == 0
    node.cluster.options["observers"] = []
    node.start()
    assert node.client.get(b"k").kvs[0].value == b"v"


def test_the_wrapper_guide_shows_the_template():
    guide = (paths.ROOT / "docs/extend/wrapper.md").read_text()
    shown = textwrap.dedent(guide.partition("   ```cpp\n")[2].partition("   ```")[0])
    template = (TEMPLATES / "storage-wrapper/cpp/@NAME@.cc").read_text()
    template = template.replace("@NAME@", "my-storage-wrapper").replace("PLUGIN_ID", "my_storage_wrapper")
    assert template.split("\n", 3)[3] == shown
    assert shown.count("\n") < 100


def test_options_of_every_type_are_made_up_for_a_plugin_under_test(tmp_path):
    types = ["duration(10..1000)", "bytes(1048576..1099511627776)", "enum(a|b)", "strings", "secret",
             "int(-3..5)", "bool"]  # fmt: skip
    fields = "".join(f', {{"o{i}", "{kind}", NULL, "x"}}' for i, kind in enumerate(types))
    source = (TEMPLATES / "storage/c/@NAME@.c").read_text().replace("@NAME@", "my-store")
    last = 'created if missing."}'
    assert last in source and ".field_count = 1" in source
    source = source.replace(last, last + fields).replace(".field_count = 1", f".field_count = {1 + len(types)}")
    (tmp_path / "plugin.c").write_text(source)
    sdk = paths.ROOT / "sdk"
    subprocess.run(["gcc", "-shared", "-fPIC", "-fvisibility=hidden", f"-I{sdk}/include", f"-I{sdk}/cpp", "plugin.c",
                    "-o", "my-store.so", "-pthread"], cwd=tmp_path, check=True)  # fmt: skip

    command = [paths.KEYWAYCTL, "plugin", "test", "my-store.so", "--only=*.KeepsTheContract", "--only=Node.*",
               "--only=KvStoreFullDisk.*"]  # fmt: skip
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=600)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "/keyway-test-" not in pathlib.Path("/proc/mounts").read_text(), "a test has left its file system"


@of_kind("storage")
def test_a_new_engine_keeps_its_data(start, language):
    node = start("storage", language, "[storage]").one
    for i in range(100):
        node.client.put(f"k{i:02}".encode(), b"v")
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k50"))
    assert node.stop() == 0

    node.start()

    kept = [f"k{i:02}".encode() for i in range(100) if i != 50]
    assert [pair.key for pair in node.client.prefix(b"k")] == kept
    with open(node.data_dir / "storage/LOCK") as lock, pytest.raises(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_a_new_rust_engine_is_defragmented_while_it_runs(start):
    node = start("storage", "rust", "[storage]").one
    journal = node.data_dir / "storage/journal"
    for _ in range(20):
        revision = node.client.put(b"key", bytes(100_000)).header.revision
    wait_until("the store has the values", lambda: journal.stat().st_size > 2_000_000)
    node.client.KV.Compact(rpc.CompactionRequest(revision=revision, physical=True))

    run_ctl(node.endpoint, "defrag")

    assert journal.stat().st_size < 500_000
    node.kill()
    node.start()
    assert node.client.get(b"key").kvs[0].value == bytes(100_000)


@of_kind("storage")
def test_a_new_engine_is_restored_and_encrypted(start, language, tmp_path):
    node = start("storage", language, "[storage]").one
    node.client.put(b"key", b"value")
    ctl_at(node, "snapshot", "save", tmp_path / "backup.db")
    assert node.stop() == 0
    shutil.rmtree(node.data_dir)
    ctl_at(node, "snapshot", "restore", tmp_path / "backup.db", "--config", node.config_path)
    (tmp_path / "master.key").write_text("ab" * 32)
    (tmp_path / "master.key").chmod(0o640)
    text = node.config()
    node.config = lambda: f'{text}\n[encryption]\nkey_file = "{tmp_path}/master.key"\n'

    node.start()

    assert node.client.get(b"key").kvs[0].value == b"value"


@of_kind("log")
def test_a_new_log_has_what_was_acknowledged_after_kill_9(start, language):
    node = start("log", language, "[log]").one
    for i in range(20):
        node.client.put(f"k{i:02}".encode(), b"v")
    node.kill()

    node.start()

    assert len(list(node.client.prefix(b"k"))) == 20


@of_kind("transport")
def test_a_new_transport_carries_a_cluster_through_the_loss_of_its_leader(start, language):
    cluster = start("transport", language, "[transport]", size=3)
    leader = cluster.leader()
    leader.client.put(b"a", b"1")
    leader.kill()
    follower = cluster.followers()[0]
    wait_until("a write after the loss", lambda: follower.client.put(b"b", b"2", timeout=2))
    leader.start()

    assert leader.client.get(b"b").kvs[0].value == b"2"


@of_kind("api")
def test_a_new_api_shares_its_data_with_etcd_clients(start, language):
    port = free_port()
    node = start("api", language, "[[api]]", options=f'listen = "127.0.0.1:{port}"', tls="0").one
    with socket.create_connection(("127.0.0.1", port), 90) as client, client.makefile("rw") as lines:

        def ask(line):
            lines.write(line + "\n")
            lines.flush()
            return lines.readline().rstrip("\n")

        assert ask("PUT greeting hello, you") == "OK"
        assert node.client.get(b"greeting").kvs[0].value == b"hello, you"
        assert ask("GET greeting") == "hello, you"
        assert ask("DEL greeting") == "OK"
        assert ask("GET greeting") == "(none)"
        assert ask("HELLO").startswith("ERROR ")


@pytest.mark.parametrize("has_invalid_url", [False, True])
def test_only_valid_urls_of_the_etcd_api_are_advertised(built, make_cluster, keyway_only, has_invalid_url):
    node = make_cluster(1, start=False, tls="0").one
    other = f"127.0.0.1:{free_port()}"
    dropped = "http://user@host:2379" if has_invalid_url else other
    line = f'advertise_client_urls = ["{dropped}", "{node.client_url}"]' if has_invalid_url else ""
    text = re.sub(r"advertise_client_urls = .*", line, node.config())
    node.config = configured(text, "[[api]]", f'plugin = "{built[("api", "c")]}"\nlisten = "{other}"')
    node.start()

    def list_urls():
        return list(node.client.Cluster.MemberList(rpc.MemberListRequest()).members[0].clientURLs)

    assert wait_until("the member has published its URLs", list_urls) == [node.client_url]
    assert any("client_url_not_advertised" in line and dropped in line for line in node.log().splitlines())


class LineClient:
    """A connection to the API template."""

    def __init__(self, port, stack, context=None, source="127.0.0.1"):
        connection = stack.enter_context(socket.create_connection(("127.0.0.1", port), 90, (source, 0)))
        if context is not None:
            connection = stack.enter_context(context.wrap_socket(connection, server_hostname="127.0.0.1"))
        self.socket = connection
        self.lines = stack.enter_context(connection.makefile("rw"))

    def read(self):
        return self.lines.readline().rstrip("\n")

    def ask(self, line):
        self.lines.write(line + "\n")
        self.lines.flush()
        return self.read()


def ctl_over_tls(node, *arguments, code=0):
    flags = [f"--endpoints={node.client_url}", *node.cluster.client_files.ctl_arguments()]
    return run_keywayctl(*flags, *arguments, code=code).stdout


def is_refused(port, context):
    """Returns whether a new connection ends without an answer."""

    def connect():
        try:
            with contextlib.ExitStack() as stack:
                return LineClient(port, stack, context).ask("GET a1") == ""
        except (ssl.SSLError, ConnectionError, UnicodeDecodeError):  # A client without TLS may read an alert.
            return True

    # A failed write stays in OpenSSL's error queue of its thread, and Python reports it again on another connection.
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        return pool.submit(connect).result()


@of_kind("api")
def test_a_new_api_enforces_the_members_certificates(start, language, tmp_path):
    port, authorities = free_port(), pki.Pki(tmp_path / "pki", days=365)
    node = start("api", language, "[[api]]", options=f'listen = "0.0.0.0:{port}"', pki=authorities).one
    authority = authorities.authority
    node.client.put(b"a1", b"private")
    assert is_refused(port, None)
    for certificate in (None, authorities.issue("root", authority=authorities.members)):
        assert is_refused(port, pki.ClientFiles(authority.cert, certificate).context())
    node.wait_for_log("api_client_refused")
    diagnosis = ctl_over_tls(node, "doctor", code=None)
    assert diagnosis and "my-api" not in diagnosis

    enable_auth(node.client)
    as_alice, as_root = (authorities.client_files(name).context() for name in ("alice", "root"))
    with contextlib.ExitStack() as stack:
        alice, root = LineClient(port, stack, as_alice), LineClient(port, stack, as_root)
        assert [alice.ask("GET a1"), alice.ask("PUT b 1")] == ["private", "ERROR etcdserver: permission denied"]
        large = "0123456789" * 90_000
        assert [root.ask(f"PUT b {large}"), root.ask("GET b")] == ["OK", large]
        if language != "c":
            assert [root.ask("LOGIN alice of alice"), root.ask("GET b")[:5]] == ["OK", "ERROR"]
            assert [alice.ask("LOGIN root wrong")[:5], alice.ask("GET a1")] == ["ERROR", "private"]

        authority.revoke(authorities.issue("alice"))
        pki.replace_file(node.tls_dir / "crl.pem", authority.list_text())
        assert alice.read() == ""
        assert is_refused(port, as_alice)
        assert root.ask("GET a1") == "private"

        renewed = authority.issue("renewed")
        pki.replace_file(node.tls_dir / "server-key.pem", renewed.key.read_text())
        pki.replace_file(node.tls_dir / "server.pem", renewed.cert.read_text())

        def serves_the_new_certificate():
            with contextlib.ExitStack() as own:
                return "renewed" in str(LineClient(port, own, as_root).socket.getpeercert()["subject"])

        wait_until("the port serves the new certificate", serves_the_new_certificate)
        bob = LineClient(port, stack, authorities.client_files("bob").context())
        assert bob.ask("GET a1") == "ERROR etcdserver: permission denied"
        assert "Closed 1 connection" in ctl_over_tls(node, "disconnect", "--for-user=bob")
        assert [bob.read(), root.ask("GET a1")] == ["", "private"]
        assert node.stop() == 0


@of_kind("api")
def test_a_new_api_follows_the_members_tls_options(start, language, tmp_path):
    port, authorities = free_port(), pki.Pki(tmp_path / "pki")
    node = start("api", language, "[[api]]", options=f'listen = "127.0.0.1:{port}"', pki=authorities).one
    assert node.stop() == 0
    ciphers = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305:TLS_AES_128_GCM_SHA256"
    options = f'plugin = "auth-mtls"\nclient_certificate = "optional"\nciphers = "{ciphers}"'
    text = node.config().replace('plugin = "auth-mtls"', options)
    node.config = lambda: text
    node.start()
    large = "v" * 1_000_000
    node.client.put(b"a1", large.encode())
    expected = {ssl.TLSVersion.TLSv1_2: "ECDHE-ECDSA-CHACHA20-POLY1305", ssl.TLSVersion.TLSv1_3: "TLS_AES_128_GCM_SHA256"}
    for version, cipher in expected.items():
        context = pki.ClientFiles(authorities.authority.cert, None).context()
        context.maximum_version = version
        with contextlib.ExitStack() as stack:
            client = LineClient(port, stack, context)
            assert client.socket.cipher()[0] == cipher
            # The responses exceed the sockets' buffers, and the client has ended its input before it reads them.
            client.socket.sendall(b"GET a1\n" * 20)
            socket.socket.shutdown(client.socket, socket.SHUT_WR)
            assert [client.read() == large for _ in range(20)] == [True] * 20
            assert client.read() == ""


@of_kind("api")
def test_a_new_api_without_tls_is_reported_and_obeys_disconnect(start, language, tmp_path):
    port, authorities = free_port(), pki.Pki(tmp_path / "pki", days=365)
    options = f'listen = "0.0.0.0:{port}"\ntls = "off"'
    node = start("api", language, "[[api]]", options=options, pki=authorities).one
    finding = f"runs the API plugin my-api at 0.0.0.0:{port} without the member's TLS"
    wait_until("doctor reports the port", lambda: finding in ctl_over_tls(node, "doctor", code=None))
    with contextlib.ExitStack() as stack:
        clients = [LineClient(port, stack, source=f"127.0.0.{last}") for last in (65, 79, 80)]
        assert [client.ask("GET a1") for client in clients] == ["(none)"] * 3

        assert "Closed 2 connections" in ctl_over_tls(node, "disconnect", "--address=127.0.0.64/28")

        assert [clients[0].read(), clients[1].read(), clients[2].ask("GET a1")] == ["", "", "(none)"]


@pytest.fixture
def api_with_logins(start, built, language):
    """Yields a node with the API template, a directory and an audit log, and a function that connects and logs in."""
    port = free_port()
    options = [f'listen = "127.0.0.1:{port}"', "[[auth]]", f'plugin = "{built[("login", "cpp")]}"']
    options += [f'file = "{TEMPLATES}/login/cpp/users"', 'group_roles = ["admins=a"]', 'login_timeout = "1m"']
    node = start("api", language, "[[api]]", options="\n".join([*options, *audit()]), tls="0").one
    enable_auth(node.client)
    with contextlib.ExitStack() as stack:

        def connect(*requests):
            client = LineClient(port, stack)
            assert [client.ask(request) for request in requests] == ["OK"] * len(requests)
            return client

        yield node, connect


ROOT_USER = "--user=root:of root"
INVALID_TOKEN = "ERROR etcdserver: invalid auth token"


def start_watch(node, client):
    """Returns once the kernel has created the watch of the key a1, and the client has read all its events."""
    assert client.ask("WATCH a1") == "OK"
    run_ctl(node.endpoint, ROOT_USER, "put", "a1", "first")
    assert client.read() == "PUT first"


@pytest.mark.parametrize("language", ["cpp", "rust"])
def test_a_login_to_a_new_api_ends_with_its_password(api_with_logins):
    node, connect = api_with_logins
    anonymous = connect()
    assert "user name is empty" in anonymous.ask("GET a1")
    assert "authentication failed" in anonymous.ask("LOGIN alice wrong-secret")
    assert anonymous.ask("TOKEN wrong-secret") == INVALID_TOKEN
    assert anonymous.ask("wrong-secret").startswith("ERROR expected")
    clients = [connect("LOGIN alice of alice"), connect(f"TOKEN {log_in(node, 'alice', 'of alice')}")]
    for client in clients:
        assert [client.ask("PUT a2 1"), client.ask("PUT b 1")] == ["OK", "ERROR etcdserver: permission denied"]
    watcher = connect("LOGIN alice of alice", "WATCH b")
    assert watcher.read() == "ERROR etcdserver: permission denied"
    start_watch(node, watcher)
    leaking = connect("LOGIN ada password-of-ada")
    run_ctl(node.endpoint, ROOT_USER, "disconnect", "--for-user=external:ada")
    assert leaking.read() == ""

    for command in ("user delete alice", "user add alice:new", "user grant-role alice root", "put a1 second"):
        run_ctl(node.endpoint, ROOT_USER, *command.split())

    assert [client.ask("PUT b 1") for client in clients] == [INVALID_TOKEN] * 2
    assert watcher.read().startswith("ERROR ")
    assert [watcher.ask("LOGIN alice new"), watcher.ask("PUT b 1"), watcher.ask("WATCH b")] == ["OK"] * 3
    assert node.stop() == 0
    text = (node.data_dir / "observer/audit.log").read_text()
    records = [json.loads(line) for line in text.splitlines()]
    logins = [(record.get("subject"), record["code"]) for record in records if record["kind"] == "login"]
    assert logins[:3] == [("alice", "INVALID_ARGUMENT"), (None, "UNAUTHENTICATED"), ("alice", "OK")]
    assert [record["subject"] for record in records if record["kind"] == "refused"] == ["unknown command"]
    assert "wrong-secret" not in text


@pytest.mark.parametrize("language", ["cpp", "rust"])
def test_a_login_to_a_new_api_ends_with_its_rule(api_with_logins):
    node, connect = api_with_logins
    client, watcher = (connect("LOGIN ada password-of-ada") for _ in range(2))
    assert client.ask("PUT a2 1") == "OK"
    start_watch(node, watcher)

    run_ctl(node.endpoint, ROOT_USER, "settings", "set", "my-login.group_roles", '["ops=a"]')

    wait_until("the client loses its role", lambda: client.ask("PUT a2 1") == INVALID_TOKEN)

    def has_watch_ended():
        run_ctl(node.endpoint, ROOT_USER, "put", "a1", "later")
        return watcher.read() == INVALID_TOKEN

    wait_until("the watch ends", has_watch_ended)


@of_kind("api")
def test_idle_clients_of_a_new_api_do_not_take_the_descriptors_of_the_engine(start, language):
    port = free_port()
    node = start("api", language, "[[api]]", options=f'listen = "127.0.0.1:{port}"', tls="0").one
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (200, 200))
    with contextlib.ExitStack() as stack:
        for _ in range(200):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", port), 90))
            with contextlib.suppress(ConnectionError):
                client.sendall(b"HELLO\n")
                client.recv(100)
        assert 145 <= len(os.listdir(f"/proc/{node.pid}/fd")) <= 160


@of_kind("metrics")
def test_new_metrics_are_the_page_of_the_node(start, language):
    node = start("metrics", language, "[[metrics]]").one
    page = urllib.request.urlopen(f"http://{node.endpoint}/metrics", timeout=90).read().decode()

    lines = page.splitlines()

    assert len(lines) > 20 and all(" " in line for line in lines), page


@pytest.mark.parametrize("language", ["cpp", "rust"])
def test_a_live_option_of_new_metrics_changes_without_a_restart(start, language):
    """The code of docs/extend/live-options.md is that of these templates."""
    source = next(path for path in (TEMPLATES / "metrics" / language).rglob("*") if path.suffix in (".cc", ".rs"))
    blocks = read_blocks("docs/extend/live-options.md", language)
    assert blocks
    for block in blocks:
        assert " ".join(block.split()) in " ".join(source.read_text().split())
    node = start("metrics", language, "[[metrics]]").one

    def shows_only_the_prefix():
        lines = urllib.request.urlopen(f"http://{node.endpoint}/metrics", timeout=90).read().splitlines()
        return lines and all(line.startswith(b"etcd_") for line in lines)

    assert not shows_only_the_prefix()
    assert "contain no spaces" in run_ctl(node.endpoint, "settings", "set", "my-metrics.prefix", "a b", code=1)
    run_ctl(node.endpoint, "settings", "set", "my-metrics.prefix", "etcd_")
    wait_until("the page follows the setting", shows_only_the_prefix)


@of_kind("login")
def test_a_new_login_plugin_gets_sessions_and_live_rules_from_the_host(start, language):
    users = TEMPLATES / "login" / language / "users"
    options = f'file = "{users}"\ngroup_roles = ["admins=root"]\nlogin_timeout = "1m"'
    node = start("login", language, "[[auth]]", options=options).one
    for command in ("user add root --no-password", "user grant-role root root", "auth enable"):
        run_ctl(node.endpoint, *command.split())

    assert "authentication failed" in run_ctl(node.endpoint, "--user=ada:wrong", "put", "a", "1", code=2)
    assert "no rule in group_roles" in run_ctl(node.endpoint, "--user=bob:password-of-bob", "put", "a", "1", code=2)
    run_ctl(node.endpoint, "--user=ada:password-of-ada", "settings", "set", "my-login.group_roles", '["ops=root"]')

    request = rpc.AuthenticateRequest(name="bob", password="password-of-bob")
    token = wait_until("the new rule applies", lambda: node.client.Auth.Authenticate(request).token)
    node.client.KV.Put(rpc.PutRequest(key=b"a"), metadata=[("token", token)])


@of_kind("admission")
def test_a_new_policy_keeps_its_prefix_for_a_role(start, language):
    guide = "docs/extend/admission.md#Enforce an access policy"
    template = (TEMPLATES / "admission/cpp/@NAME@.cc").read_text()
    assert " ".join(read_blocks(guide, "cpp")[0].split()) in " ".join(template.split())
    node = start("admission", language, "[[admission]]", options=read_blocks(guide, "toml")[0].split("\n", 2)[2]).one
    for step in read_steps(guide):
        code = 1 if step.output[0].startswith("Error") else 0
        assert run_ctl(node.endpoint, *step.command.split()[1:], code=code).splitlines() == step.output
    enable_auth(node.client)
    alice, root = "--user=alice:of alice", "--user=root:of root"
    run_ctl(node.endpoint, root, "role", "grant-permission", "a", "readwrite", "--prefix", "/")

    assert "only security may put" in run_ctl(node.endpoint, alice, "put", "/secret/1", "1", code=1)
    run_ctl(node.endpoint, root, "role", "add", "security")
    run_ctl(node.endpoint, root, "user", "grant-role", "alice", "security")
    run_ctl(node.endpoint, alice, "put", "/secret/1", "1")


@of_kind("auth")
def test_a_new_authenticator_knows_who_shows_a_token(start, language, tmp_path):
    tokens = tmp_path / "tokens"
    shutil.copy(TEMPLATES / "auth" / language / "tokens", tokens)
    node = start("auth", language, "[[auth]]", options=f'file = "{tokens}"\ngroup_roles = ["ops=b"]').one

    def ctl(*words):
        command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=120)

    for command in ("user add root --no-password", "user grant-role root root", "auth enable"):
        done = ctl(*command.split())
        assert done.returncode == 0, done.stderr

    assert ctl("--auth-jwt-token=secret-of-root", "put", "a", "1").stdout == "OK\n"
    assert "invalid auth token" in ctl("--auth-jwt-token=secret-of-boot", "put", "a", "2").stderr
    assert ctl("put", "a", "3").returncode != 0
    assert ctl("--auth-jwt-token=secret-of-root", "get", "a", "--print-value-only").stdout == "1\n"
    for command in ("role add b", "role grant-permission b write b"):
        assert ctl("--auth-jwt-token=secret-of-root", *command.split()).returncode == 0
    assert ctl("--auth-jwt-token=secret-of-bob", "put", "b", "1").stdout == "OK\n"
    assert "permission denied" in ctl("--auth-jwt-token=secret-of-bob", "put", "a", "4").stderr
    node.wait_for_log("the token is not in the token file")


def test_a_new_plugin_times_its_waits_by_the_monotonic_clock(built, sdk):
    imports = subprocess.check_output(["nm", "-D", "--undefined-only", built["auth", "cpp"]], text=True)

    assert "pthread_cond_clockwait" in imports and "pthread_cond_timedwait" not in imports
    assert "-D_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1" in (sdk / "lib/pkgconfig/keyway.pc").read_text()


@of_kind("auth")
def test_a_new_authenticator_follows_its_file(start, language, tmp_path):
    tokens = tmp_path / "tokens"
    # The end of a long comment is no token.
    tokens.write_text(f"\ufeffleaked root\r\nkept root\n#{' ' * 600}comment root\n")
    node = start("auth", language, "[[auth]]", options=f'file = "{tokens}"', tls="0").one
    for command in ("user add root --no-password", "user grant-role root root", "auth enable"):
        run_ctl(node.endpoint, *command.split())

    def is_accepted(token):
        """All calls share one connection, which caches the result."""
        try:
            return bool(put(node, token))
        except grpc.RpcError as error:
            assert "invalid auth token" in error.details()
            return False

    assert [is_accepted(token) for token in ("leaked", "kept", "comment")] == [True, True, False]
    ended = threading.Event()

    def hold_stream():
        yield rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"quiet"))
        ended.wait()

    try:
        watch = node.client.Watch.Watch(hold_stream(), metadata=[("token", "leaked")], timeout=50)
        assert next(watch).created

        # A mistake in another line must not keep the deleted token alive.
        tokens.write_text("mistake\nkept root\nadded root")

        wait_until("the new token works", lambda: is_accepted("added"))
        wait_until("the deleted token is refused", lambda: not is_accepted("leaked"))
        try:
            assert next(watch).canceled
        except grpc.RpcError as error:
            assert error.code() != grpc.StatusCode.DEADLINE_EXCEEDED
    finally:
        ended.set()
    assert is_accepted("kept")
    node.wait_for_log("line 1: expected TOKEN USER")
    tokens.unlink()
    wait_until("a missing file has no tokens", lambda: not is_accepted("kept"))
    assert node.stop() == 0
