# SPDX-License-Identifier: Apache-2.0
"""Keyway started as etcd: by the command lines that guides, kubeadm and compose files have."""

import json
import os
import re
import subprocess
import urllib.error
import urllib.request

import pytest

from harness import paths, peers, pki
from harness.busy_machine import read_member_variables
from harness.client import Client
from harness.cluster import DIE_WITH_PARENT, add_member, free_port, wait_until

ETCD = paths.BUILD / "bin" / "etcd"
READY = "ready to serve client requests"
# What harnesses leave of the environment.
ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LLVM_PROFILE_FILE": os.environ.get("LLVM_PROFILE_FILE", "")}
ENVIRONMENT["KEYWAY_TEMPORARY_DATA"] = "true"  # The data may be in /dev/shm.


def run(*arguments, **options):
    command = [str(ETCD), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, env=ENVIRONMENT, **options)


@pytest.fixture
def start(tmp_path):
    """start(name, *flags, environment) runs a node in a folder of its own until it serves."""
    started = []

    def begin(name, *flags, wait=True, program=(str(ETCD),), **environment):
        log = tmp_path / f"{name}.log"
        with open(log, "wb") as out:
            process = subprocess.Popen(
                [*DIE_WITH_PARENT, *program, *flags],
                stdout=out, stderr=subprocess.STDOUT, cwd=tmp_path, env={**ENVIRONMENT, **read_member_variables(), **environment},
            )  # fmt: skip
        process.log = log
        started.append(process)
        if wait:
            wait_serving(process)
        return process

    yield begin
    for process in started:
        process.kill()
        process.wait()


def wait_serving(process):
    def serves():
        text = process.log.read_text()
        if process.poll() is not None:
            raise RuntimeError(f"ended with {process.returncode}:\n{text}")
        return READY in text

    wait_until(f"{process.log.name} has '{READY}'", serves)


def ask(url, data=None):
    try:
        with urllib.request.urlopen(url, data, timeout=60) as reply:
            return reply.status
    except urllib.error.HTTPError as error:
        return error.code


def test_no_flag_of_etcd_is_missing(need):
    def flags(text):
        return set(re.findall(r"^  --([a-z0-9-]+)", text, re.MULTILINE)) - {"print-config"}

    shown = subprocess.run([need(peers.etcd), "--help"], capture_output=True, text=True).stdout
    assert len(flags(shown)) > 100
    assert flags(shown) - flags(run("--help").stdout) == set()


def test_version_and_unknown_flags():
    assert re.match(r"etcd Version: 3\.\d+\.\d+\n", run("--version").stdout)
    assert run("--nonsense").returncode == 2


def test_a_cluster_as_the_clustering_guide_starts_it(make_cluster):
    cluster = make_cluster(3, of="drop-in")
    a, b, _ = cluster
    a.client.put(b"k", b"v")
    assert b.client.get(b"k").kvs[0].value == b"v"
    a.stop()
    a.start()
    assert a.client.get(b"k").kvs[0].value == b"v"
    added = add_member(cluster, "d").start()
    wait_until("the new member has it", lambda: added.client.get(b"k", serializable=True).kvs)


def test_the_same_with_certificates(make_cluster):
    cluster = make_cluster(3, of="drop-in", tls="1")
    cluster.one.client.put(b"k", b"v")


# Source: kubeadm's static pod, 1.34; 127.0.0.1 stands for the host.
def test_the_command_of_kubeadm(start, tmp_path):
    authority = pki.Authority(tmp_path, "etcd-ca")
    server, peer, client = (authority.issue(name) for name in ("server", "peer", "kube-apiserver"))
    clients, members, probes = free_port(), free_port(), free_port()
    member = f"https://127.0.0.1:{members}"
    start(
        "pod",
        f"--advertise-client-urls=https://127.0.0.1:{clients}",
        f"--cert-file={server.cert}",
        "--client-cert-auth=true",
        f"--data-dir={tmp_path}/etcd",
        "--feature-gates=InitialCorruptCheck=true",
        f"--initial-advertise-peer-urls={member}",
        f"--initial-cluster=control-plane.example={member}",
        f"--key-file={server.key}",
        f"--listen-client-urls=https://127.0.0.1:{clients}",
        f"--listen-metrics-urls=http://127.0.0.1:{probes}",
        f"--listen-peer-urls={member}",
        "--name=control-plane.example",
        f"--peer-cert-file={peer.cert}",
        "--peer-client-cert-auth=true",
        f"--peer-key-file={peer.key}",
        f"--peer-trusted-ca-file={authority.cert}",
        "--snapshot-count=10000",
        f"--trusted-ca-file={authority.cert}",
        "--watch-progress-notify-interval=5s",
    )
    warnings = [line for line in (tmp_path / "pod.log").read_text().splitlines() if '"etcd_flag"' in line]
    assert warnings == []
    own = Client(f"127.0.0.1:{clients}", pki.ClientFiles(authority.cert, client))
    own.put(b"/registry/x", b"v")
    assert own.get(b"/registry/x").kvs[0].value == b"v"
    # The kubelet has no certificate, and must not read secrets where it asks.
    for path in ("health?exclude=NOSPACE&serializable=true", "readyz", "livez", "metrics"):
        assert ask(f"http://127.0.0.1:{probes}/{path}") == 200
    assert ask(f"http://127.0.0.1:{probes}/v3/kv/range", b'{"key":"Lw=="}') == 404


# Source: compose files around, with the environment, single dashes and 0.0.0.0.
def test_a_compose_file(start, tmp_path):
    port = free_port()
    process = start(
        "compose",
        "--etcd-flags", "-advertise-client-urls=http://etcd:2379", "-listen-client-urls",
        f"http://0.0.0.0:{port}", "--data-dir", str(tmp_path / "etcd"), "--logger=zap",
        program=[str(paths.KEYWAYD)], ETCD_AUTO_COMPACTION_MODE="revision",
        ETCD_AUTO_COMPACTION_RETENTION="1000", ETCD_QUOTA_BACKEND_BYTES="4294967296",
        ETCD_SNAPSHOT_COUNT="50000", ETCD_LISTEN_PEER_URLS=f"http://127.0.0.1:{free_port()}",
    )  # fmt: skip
    assert ask(f"http://127.0.0.1:{port}/health") == 200
    lines = [json.loads(line) for line in process.log.read_text().splitlines()]
    hints = [line["hint"] for line in lines if line["msg"] == "etcd_flag"]
    assert len(hints) == 1 and hints[0].startswith("ETCD_SNAPSHOT_COUNT: no effect: ")


def test_certificates_that_are_made(start, tmp_path):
    ports = {name: (free_port(), free_port()) for name in "abc"}
    cluster = ",".join(f"{name}=https://127.0.0.1:{peer}" for name, (_, peer) in ports.items())
    nodes = [
        start(
            name, "--name", name, "--auto-tls", "--peer-auto-tls", "--initial-cluster-token=secret",
            "--initial-cluster", cluster, f"--initial-advertise-peer-urls=https://127.0.0.1:{peer}",
            f"--listen-peer-urls=https://127.0.0.1:{peer}",
            f"--listen-client-urls=https://127.0.0.1:{client}", wait=False,
        )  # fmt: skip
        for name, (client, peer) in ports.items()
    ]
    for node in nodes:
        wait_serving(node)
    authority = tmp_path / "b.etcd" / "fixtures" / "client" / "cert.pem"
    Client(f"127.0.0.1:{ports['b'][0]}", pki.ClientFiles(authority, None)).put(b"k", b"v")


@pytest.mark.slow
def test_generated_certificates_survive_a_member_update_and_a_restart(start, tmp_path):
    ports = {name: (free_port(), free_port()) for name in "ab"}
    cluster = ",".join(f"{name}=https://127.0.0.1:{peer}" for name, (_, peer) in ports.items())

    def start_member(name, host="127.0.0.1"):
        return start(
            name, "--name", name, "--auto-tls", "--peer-auto-tls", "--initial-cluster-token=secret",
            "--initial-cluster", cluster, f"--initial-advertise-peer-urls=https://127.0.0.1:{ports[name][1]}",
            f"--listen-peer-urls=https://0.0.0.0:{ports[name][1]}",
            f"--listen-client-urls=https://{host}:{ports[name][0]}", wait=False,
        )  # fmt: skip

    a, b = start_member("a"), start_member("b")
    wait_serving(a)
    wait_serving(b)
    trusted = tmp_path / "trusted.pem"
    trusted.write_text((tmp_path / "b.etcd/fixtures/client/cert.pem").read_text())
    update = [paths.KEYWAYCTL, f"--endpoints=https://127.0.0.1:{ports['b'][0]}", f"--cacert={trusted}"]
    update += ["member", "update", "b", f"--peer-urls=https://127.0.0.2:{ports['b'][1]}"]
    subprocess.run(update, check=True, timeout=60)
    b.terminate()
    b.wait()

    wait_serving(start_member("b", "127.0.0.3"))
    client = Client(f"127.0.0.3:{ports['b'][0]}", pki.ClientFiles(trusted, None))
    wait_until("a write", lambda: client.put(b"k", b"v"))
    assert "name_mismatch" not in a.log.read_text()


def test_the_printed_configuration_is_one(tmp_path):
    printed = run("--print-config", "--name=a", "--heartbeat-interval=50", "--enable-pprof", cwd=tmp_path)
    assert printed.stderr.startswith("warning: --enable-pprof: no effect: ")
    file = tmp_path / "keyway.toml"
    file.write_text(printed.stdout)
    command = [paths.KEYWAYD, "--check-config", "--config", file]
    checked = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path)
    assert checked.returncode == 0, checked.stderr
    assert 'heartbeat_interval = "50ms"' in checked.stdout
    assert sorted(path.name for path in tmp_path.iterdir()) == ["keyway.toml"]


def test_the_data_of_a_real_etcd_is_left_alone(tmp_path):
    (tmp_path / "member" / "snap").mkdir(parents=True)
    (tmp_path / "member" / "snap" / "db").touch()
    ended = run("--data-dir", str(tmp_path))
    assert ended.returncode == 1 and "keywayctl import" in ended.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["member"]


def test_the_flags_of_packaging_are_understood(tmp_path):
    folder = paths.ROOT / "packaging" / "kubernetes"
    pod = re.findall(r"^ +- (--\S+)$", (folder / "etcd.yaml").read_text(), re.MULTILINE)
    more = re.findall(r'name: ([a-z-]+), value: "(\S+)"', (folder / "kubeadm.yaml").read_text())
    assert len(pod) > 15 and more
    printed = run("--print-config", *pod, *[f"--{name}={value}" for name, value in more], cwd=tmp_path)
    assert (printed.returncode, printed.stderr) == (0, "")
