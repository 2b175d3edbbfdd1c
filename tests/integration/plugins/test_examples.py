# SPDX-License-Identifier: Apache-2.0
"""The plugins of sdk/examples, built as strangers do: from copies of their folders, by the installed SDK."""

import os
import shutil
import socket
import struct
import subprocess
import time

import pytest

from harness import paths
from harness.busy_machine import LOW_PRIORITY
from harness.client import rpc
from harness.cluster import free_port, wait_until
from harness.compiler_cache import make_cache_variables
from harness.loadgen import Writers, verify

pytestmark = pytest.mark.usefixtures("keyway_only")

SOURCES = paths.ROOT / "sdk" / "examples"
ENGINES = ["storage-memory", "storage-sqlite"]
LONG_TESTS = ["KvStoreScale.*", "KvStorePowerCut.NeverSplits*", "KvStorePowerCut.KeepsSyncedWrites*", "KvStoreDamage.*"]
EXAMPLES = [*ENGINES, "api-redis", "admission-json"]  # Those in C and C++. test_rust_plugins.py builds the others.


@pytest.fixture(scope="module")
def libraries(keyway_only, sdk, tmp_path_factory):
    """name -> its library."""
    place = tmp_path_factory.mktemp("examples")
    flags = {"asan": "-fsanitize=address,undefined", "tsan": "-fsanitize=thread"}.get(paths.SANITIZED, "")
    environment = {**os.environ, "CMAKE_PREFIX_PATH": str(sdk), "CFLAGS": flags, "CXXFLAGS": flags}
    environment |= make_cache_variables(place.parent)
    for name in EXAMPLES:
        copy = shutil.copytree(SOURCES / name, place / name)
        run(*LOW_PRIORITY, "cmake", "-G", "Ninja", "-S", copy, "-B", copy / "build", env=environment)
        run(*LOW_PRIORITY, "cmake", "--build", copy / "build", env=environment)
    return {name: place / name / "build" / f"{name}.so" for name in EXAMPLES}


def run(*command, **options):
    done = subprocess.run(
        list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900,
        **options,
    )  # fmt: skip
    assert done.returncode == 0, f"{command}:\n{done.stdout}"
    return done.stdout


@pytest.mark.parametrize("folder", sorted(SOURCES.glob("*/")), ids=lambda folder: folder.name)
def test_an_example_is_small_and_says_what_it_is(folder):
    sources = [file for file in folder.rglob("*") if file.suffix in (".c", ".cc", ".h", ".rs", ".go", ".rego")]
    assert 0 < sum(len(file.read_text().splitlines()) for file in sources) <= 400
    assert (folder / "README.md").exists()
    assert f"- `{folder.name}`: " in (SOURCES / "README.md").read_text()


@pytest.mark.skipif(bool(paths.SANITIZED), reason="built without the sanitizer of the host")
def test_an_example_is_built_with_what_pkg_config_says(sdk, tmp_path):
    environment = {**os.environ, "PKG_CONFIG_PATH": str(sdk / "lib" / "pkgconfig")}
    asked = {"flags": ["--cflags", "--libs", "keyway"], "exports": ["--variable=version_script", "keyway"]}
    told = {what: run("pkg-config", *words, env=environment).split() for what, words in asked.items()}
    library = tmp_path / "storage-memory.so"
    run("cc", "-shared", "-fPIC", *told["flags"], f"-Wl,--version-script={told['exports'][0]}",
        SOURCES / "storage-memory" / "memory.c", "-o", library, "-pthread")  # fmt: skip
    run(paths.KEYWAYCTL, "plugin", "check", library)
    assert "Build ID: " in run("readelf", "--notes", library)


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_passes_the_validator(libraries, name):
    run(paths.KEYWAYCTL, "plugin", "check", libraries[name])
    run(paths.KEYWAYCTL, "plugin", "test", libraries[name], *(f"--skip={test}" for test in LONG_TESTS))


@pytest.mark.release
@pytest.mark.parametrize("name", ENGINES)
def test_an_example_engine_passes_the_long_tests(libraries, name):
    run(paths.KEYWAYCTL, "plugin", "test", libraries[name], *(f"--only={test}" for test in LONG_TESTS))


# ---- engines -------------------------------------------------------------------------------------


def test_engines_of_others_hold_the_same_as_lmdb_over_kills(make_cluster, libraries):
    """One member on each. The log keeps so little that a member which has lost its store gets another's."""
    cluster = make_cluster(3, start=False, check="full", snapshot_entries=200)
    nodes = list(cluster)
    for node, storage in zip(nodes, [*(str(libraries[name]) for name in ENGINES), "lmdb"], strict=True):
        node.storage = storage
    cluster.start()
    everything = {}
    for victim in nodes:
        writers = Writers(cluster, f"examples/{victim.name}")
        before = nodes[2].client.revision()
        wait_until("the load is under way", lambda: nodes[2].client.revision() > before + 500)
        others = [node for node in nodes if node is not victim]
        victim.kill()
        before = wait_until("a leader", others[0].client.revision)
        wait_until("it goes on", lambda: others[0].client.revision() > before + 300)
        victim.start()
        everything.update(writers.stop())
        cluster.hashes_agree()
    for node in nodes:
        node.kill()
    cluster.start()
    cluster.hashes_agree()
    for node in nodes:
        verify(node.client.prefix(b"examples/"), everything)
        assert not node.client.Maintenance.Alarm(rpc.AlarmRequest()).alarms  # Nor do their digests differ.
    for node in nodes:
        assert node.stop() == 0


# ---- api-redis -----------------------------------------------------------------------------------


@pytest.fixture
def node(make_cluster, libraries):
    """One with the Redis API beside etcd's, at `redis_port`."""
    port = free_port()
    section = ["[[api]]", f'plugin = "{libraries["api-redis"]}"', f'listen = "127.0.0.1:{port}"']
    node = make_cluster(1, check="full", observers=section).one
    node.redis_port = port
    return node


def redis_cli(node, *words, stdin=None):
    command = ["redis-cli", "-p", str(node.redis_port), "--no-raw", *words]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60).stdout.strip()


@pytest.mark.parametrize("protocol", ["-2", "-3"])
def test_redis_cli_and_etcd_clients_see_the_same_keys(node, protocol):
    def cli(*words):
        return redis_cli(node, protocol, *words)

    assert cli("PING") == "PONG"
    assert cli("SET", "user:1", "Ada") == "OK"
    assert node.client.get(b"user:1").kvs[0].value == b"Ada"
    node.client.put(b"user:2", b"Grace \0\r\n")
    assert cli("GET", "user:2") == r'"Grace \x00\r\n"'
    assert cli("GET", "none") == "(nil)"
    assert cli("SET", "user:1", "Eve", "NX") == "(nil)"
    started = time.monotonic()
    assert cli("SET", "user:3", "Edsger", "nx", "EX", "100") == "OK"
    assert cli("MGET", "user:1", "none", "user:3").split() == ["1)", '"Ada"', "2)", "(nil)", "3)", '"Edsger"']
    left_s = int(cli("TTL", "user:3").removeprefix("(integer) "))
    assert 98 - (time.monotonic() - started) <= left_s <= 100
    assert (cli("TTL", "user:1"), cli("TTL", "none")) == ("(integer) -1", "(integer) -2")
    assert node.client.get(b"user:3").kvs[0].lease != 0
    assert (cli("INCR", "visits"), cli("INCR", "visits")) == ("(integer) 1", "(integer) 2")
    assert cli("INCR", "user:1") == "(error) ERR value is not an integer or out of range"
    assert cli("EXISTS", "user:1", "user:2", "none") == "(integer) 2"
    assert cli("KEYS", "user:[12]").split() == ["1)", '"user:1"', "2)", '"user:2"']
    assert cli("DEL", "user:1", "user:2", "none") == "(integer) 2"
    assert not node.client.get(b"user:1").kvs
    assert cli("SET", "", "x") == "(error) ERR etcdserver: key is not provided"
    assert cli("BOGUS") == "(error) ERR unknown command"
    for number in range(25):
        node.client.put(b"many:%02d" % number, b"")
    assert sorted(cli("--scan", "--pattern", "many:*").replace('"', "").split()) == [
        f"many:{number:02d}" for number in range(25)
    ]


def command(*words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def connect(node):
    return socket.create_connection(("127.0.0.1", node.redis_port), 30)


def receive(client, count):
    received = bytearray()
    while len(received) < count:
        part = client.recv(count - len(received))
        assert part, f"the connection ended after {len(received)} of {count} bytes"
        received += part
    return bytes(received)


def test_redis_clients_may_write_all_commands_before_they_read(node):
    value = os.urandom(1 << 20)
    with connect(node) as client:
        client.sendall(command("SET", "large", value) + command("GET", "large") * 60)
        client.sendall(command("INCR", "n") * 200)
        one = b"$%d\r\n%s\r\n" % (len(value), value)
        numbers = b"".join(b":%d\r\n" % number for number in range(1, 201))
        expected = b"+OK\r\n" + one * 60 + numbers
        assert receive(client, len(expected)) == expected
        client.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert receive(client, 19) == b"-ERR Protocol error"


def test_redis_clients_are_told_of_changes(node):
    with connect(node) as client:
        client.sendall(command("PSUBSCRIBE", "__keyspace@0__:job:*"))
        receive(client, len(b"*3\r\n$10\r\npsubscribe\r\n$20\r\n__keyspace@0__:job:*\r\n:1\r\n"))
        node.client.put(b"job", b"no")
        node.client.put(b"job:1", b"yes")
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"job:1"))
        for event in (b"set", b"del"):
            expected = command("pmessage", "__keyspace@0__:job:*", "__keyspace@0__:job:1", event)
            assert receive(client, len(expected)) == expected


def test_a_redis_client_does_not_stay_subscribed_to_nothing(node):
    with connect(node) as client:
        client.sendall(command("PSUBSCRIBE", "__keyspace@0__:*"))
        receive(client, len(b"*3\r\n$10\r\npsubscribe\r\n$16\r\n__keyspace@0__:*\r\n:1\r\n"))
        auth = node.client.Auth
        auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="root"))
        auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        auth.AuthEnable(rpc.AuthEnableRequest())
        assert client.makefile("rb").read().startswith(b"-ERR a subscription has ended")


def test_a_node_stops_with_redis_clients_in_the_middle_of_everything(node):
    value = b"v" * 100_000
    node.client.put(b"large", value)
    for round_number in range(40):
        client = connect(node)
        if round_number % 2:
            client.sendall(command("PSUBSCRIBE", "__keyspace@0__:*"))
        client.sendall(command("SET", "k", value) * 3 + command("GET", "large") * 20 + b"*2\r\n$3\r\nGE")
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # Ends by a reset.
        client.close()
    stay = [connect(node) for _ in range(10)]
    for number, client in enumerate(stay):
        subscription, work = command("PSUBSCRIBE", "__keyspace@0__:*"), command("INCR", "n") * 5000
        client.sendall(subscription if number % 2 else work)
    wait_until("they are at work", lambda: node.client.get(b"n").kvs)
    assert redis_cli(node, "PING") == "PONG"

    assert node.stop() == 0, node.log()[-3000:]
    assert "shutdown_timed_out" not in node.log()
    for client in stay:
        client.close()
