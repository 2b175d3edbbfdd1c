# SPDX-License-Identifier: Apache-2.0
"""keywayctl test-server, and the examples of its page."""

import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import urllib.parse

import pytest

from harness import paths, peers
from harness.cluster import wait_until
from harness.console_api import send
from harness.manual import read_blocks

PAGE = "docs/start/test-server.md"


@pytest.fixture
def environment(tmp_path, kind):
    if kind != "keyway":
        pytest.skip("etcd has no such command")
    (tmp_path / "scratch").mkdir()
    return os.environ | {
        "TMPDIR": str(tmp_path / "scratch"),
        "PATH": f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}",
    }


@pytest.fixture
def start(environment):
    with contextlib.ExitStack() as stack:
        yield lambda *flags: stack.enter_context(
            subprocess.Popen(
                [paths.KEYWAYCTL, "test-server", *flags],
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                env=environment,
                start_new_session=True,
            )
        )


def run_ctl(url, *words):
    command = [paths.KEYWAYCTL, f"--endpoints={url}", "--command-timeout=60s", *words]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def is_listening(url):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", urllib.parse.urlsplit(url).port)) == 0


def list_leftovers(environment):
    return list(pathlib.Path(environment["TMPDIR"]).glob("keyway-*"))


@pytest.mark.disk
def test_parallel_servers_are_separate_and_small(start, environment):
    urls = [server.stdout.readline().strip() for server in (start(), start())]
    assert all(map(is_listening, urls))
    run_ctl(urls[0], "put", "greeting", "hello")

    assert [run_ctl(url, "get", "greeting") for url in urls] == ["greeting\nhello\n", ""]
    assert urls[0] in run_ctl(urls[0], "member", "list")
    assert (
        b"etcd_server_has_leader" in send(urls[0].removeprefix("http://"), "/metrics", None, {}, "GET").body
    )
    for folder in list_leftovers(environment):
        assert sum(path.stat().st_blocks * 512 for path in folder.rglob("*")) < 5 << 20


@pytest.mark.parametrize("ending", ["SIGTERM", "SIGINT", "SIGKILL", "closed pipe"])
def test_nothing_is_left_behind(start, environment, ending):
    server = start()
    url = server.stdout.readline().strip()
    assert len(list_leftovers(environment)) == 1
    if ending == "closed pipe":
        server.stdout.close()
    else:
        os.killpg(server.pid, signal.Signals[ending])

    assert server.wait(60) == (-signal.SIGKILL if ending == "SIGKILL" else 0)
    wait_until("the data is deleted", lambda: not list_leftovers(environment))
    wait_until("the node has stopped", lambda: not is_listening(url))


def test_the_variables_of_a_real_node_are_ignored(start, environment):
    environment["KEYWAY_NODE_NAME"] = "production"
    environment["KEYWAY_CLUSTER_STATE"] = "existing"
    environment["KEYWAY_ADVERTISE_CLIENT_URLS"] = "http://127.0.0.1:1"
    server = start()

    url = server.stdout.readline().strip()

    assert url, server.stderr.read()
    assert url in run_ctl(url, "member", "list")


def test_a_port_in_use_is_an_error(start):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        server = start(f"--port={taken.getsockname()[1]}")
        output, errors = server.communicate(timeout=60)
    assert (server.returncode, output) == (1, "")
    assert "is not available" in errors


def test_a_listener_on_port_0_logs_its_port(tmp_path, make_cluster, environment):
    cluster = make_cluster(1, start=False)
    config = tmp_path / "keyway.toml"
    config.write_text(
        f'[node]\nname = "a"\ndata_dir = "{tmp_path}/data"\n[cluster.members]\na = "{cluster.one.peer_url.replace("https", "http")}"\n'
        '[log]\nsegment_bytes = "512KiB"\n[[api]]\nplugin = "api-etcd"\nlisten = ["http://127.0.0.1:0"]\n'
    )
    with subprocess.Popen([paths.KEYWAYD, "--config", config], stderr=subprocess.PIPE, text=True) as node:
        try:
            line = next(line for line in node.stderr if "api_listening" in line)
            assert is_listening(re.search(r"url=(\S+)", line)[1])
        finally:
            node.kill()


GO_TEST = """package example
import ("fmt"; "net/http"; "os"; "os/exec"; "testing")
@EXAMPLE@
func TestIt(t *testing.T) {
    response, err := http.Get(startKeyway(t) + "/version")
    if err != nil || response.StatusCode != 200 { t.Fatal(response, err) }
}
"""
PYTHON_TEST = """@EXAMPLE@
def test_it(keyway_url):
    assert subprocess.check_output(["keywayctl", "--endpoints", keyway_url, "put", "a", "1"]) == b"OK\\n"
"""
CPP_TEST = """#include <cstdio>
#include <cstdlib>
#include <memory>
#include <stdexcept>
#include <string>
@EXAMPLE@
int main() {
  KeywayServer server;
  return std::system(("keywayctl put a 1 --endpoints " + server.url).c_str()) != 0;
}
"""
EXAMPLES = {
    "go": ("example_test.go", GO_TEST, ["go", "test", "-vet=off", "example_test.go"]),
    "python": (
        "test_example.py",
        PYTHON_TEST,
        [sys.executable, "-m", "pytest", "-c", os.devnull, "--rootdir=.", "test_example.py"],
    ),
    "cpp": ("example.cc", CPP_TEST, ["sh", "-c", "g++ example.cc && ./a.out"]),
}


@pytest.mark.slow
@pytest.mark.parametrize("language", EXAMPLES)
def test_the_example_of_the_page_works(language, environment, tmp_path, need):
    name, program, command = EXAMPLES[language]
    if language == "go":
        command = [need(peers.go), *command[1:]]
    (example,) = read_blocks(PAGE, language)
    assert len(example.strip().splitlines()) <= 10
    (tmp_path / name).write_text(program.replace("@EXAMPLE@", example))

    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert list_leftovers(environment) == []
