# SPDX-License-Identifier: Apache-2.0
"""The program `etcd` enforces its security flags or refuses to start, and keeps secrets out of `ps`."""

import json
import pathlib
import subprocess
import urllib.error
import urllib.request

import pytest

from harness import paths, pki
from harness.cluster import free_port
from harness.launcher import Launched


class Node:
    def __init__(self, directory):
        self.directory, self.run = directory, None
        self.url = f"http://127.0.0.1:{free_port()}"
        peer_url = f"https://127.0.0.1:{free_port()}"
        self.settings = {
            "data-dir": str(directory / "data"),
            "listen-client-urls": self.url,
            "advertise-client-urls": self.url,
            "listen-peer-urls": peer_url,
            "initial-advertise-peer-urls": peer_url,
            "peer-auto-tls": True,
            "bcrypt-cost": 4,
        }

    def start(self, *flags):
        self.stop()
        own = [f"--{name}={value}" for name, value in self.settings.items()]
        self.run = Launched(self.directory / "log", [*own, *flags])
        return self.run

    def stop(self):
        if self.run is not None:
            self.run.kill()

    def ctl(self, *words):
        command = [paths.KEYWAYCTL, f"--endpoints={self.url}", *words]
        return subprocess.run(command, capture_output=True, text=True, env={})


@pytest.fixture
def node(tmp_path):
    made = Node(tmp_path)
    yield made
    made.stop()


@pytest.mark.parametrize(
    "flags", [["--initial-cluster-token=s3=cret"], ["-initial-cluster-token", "s3=cret"]]
)
def test_secrets_are_masked_in_the_process_arguments(node, flags):
    run = node.start(*flags, "--discovery-password", "s3cond", "--name", "a").wait_ready()
    arguments = pathlib.Path(f"/proc/{run.process.pid}/cmdline").read_text().split("\0")[:-1]
    assert arguments.pop().startswith("--request-fd=")
    masked = [flag.replace("s3=cret", "*******") for flag in flags]
    assert arguments[-len(flags) - 4 :] == [*masked, "--discovery-password", "******", "--name", "a"]
    assert 'token = "s3=cret"' in (node.directory / "data" / "keyway.toml").read_text()


@pytest.mark.parametrize("source", ["flag", "file"])
def test_an_empty_auth_token_disables_passwords_and_tokens(node, source):
    def post(path, body, token=None):
        request = urllib.request.Request(node.url + path, json.dumps(body).encode())
        if token is not None:
            request.add_header("Authorization", token)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            request, timeout=30
        ) as response:
            return json.load(response)

    node.start().wait_ready()
    for words in ("user add root:pw", "user grant-role root root", "auth enable"):
        assert node.ctl(*words.split()).returncode == 0
    token = post("/v3/auth/authenticate", {"name": "root", "password": "pw"})["token"]
    assert "header" in post("/v3/kv/range", {"key": "aw=="}, token)

    file = node.directory / "etcd.yml"
    file.write_text(json.dumps({**node.settings, "auth-token": ""}))
    node.start("--auth-token=" if source == "flag" else f"--config-file={file}").wait_ready()
    assert (
        "authentication failed, invalid user ID or password" in node.ctl("--user=root:pw", "get", "k").stderr
    )
    with pytest.raises(urllib.error.HTTPError, match="401"):
        post("/v3/kv/range", {"key": "aw=="}, token)


def test_a_peer_ca_is_refused_with_generated_peer_certificates(node, tmp_path):
    run = node.start(
        "--peer-client-cert-auth", f"--peer-trusted-ca-file={pki.Authority(tmp_path, 'ca').cert}"
    )
    assert run.wait_exit() == 1 and "--peer-trusted-ca-file cannot be enforced" in run.output()
