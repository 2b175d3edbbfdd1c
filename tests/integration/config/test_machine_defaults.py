# SPDX-License-Identifier: Apache-2.0
"""Defaults that follow the CPU and memory limits."""

import json
import os
import re
import resource
import subprocess
import tomllib

import pytest

from harness import paths
from harness.client import rpc
from harness.cluster import wait_until
from harness.versions import run_ctl

API = 'plugin = "api-etcd"'
MINIMAL = f'[node]\nname = "a"\n[cluster.members]\na = "http://127.0.0.1:2380"\n[[api]]\n{API}\n'


def check_config(tmp_path, cpus, memory, text=MINIMAL):
    (tmp_path / "keyway.toml").write_text(text)
    command = [paths.KEYWAYD, "--check-config", "--config", "keyway.toml"]
    environment = os.environ | {"KEYWAY_CPU_LIMIT": cpus, "KEYWAY_MEMORY_LIMIT": memory}
    return subprocess.run(
        command, env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )


def read_sizes(done):
    assert done.returncode == 0, done.stderr
    config = tomllib.loads(done.stdout)
    return config["api"][0]["io_threads"], config["cache"]["bytes"], config["api"][0]["client_buffer_bytes"]


def list_findings(node):
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "doctor", "-w", "json"]
    return json.loads(subprocess.run(command, capture_output=True, timeout=60, check=False).stdout)


@pytest.mark.parametrize(
    ("cpus", "memory", "sizes"),
    [
        ("0.01", "32MiB", (1, "4MiB", "16MiB")),
        ("0.5", "256MiB", (1, "16MiB", "32MiB")),
        ("3.9", "1GiB", (1, "64MiB", "128MiB")),
        ("4", "4GiB", (2, "256MiB", "256MiB")),
        ("8", "32GiB", (4, "512MiB", "1024MiB")),
        ("384", "4TiB", (8, "1024MiB", "1024MiB")),
    ],
)
def test_the_defaults_follow_the_limits(tmp_path, cpus, memory, sizes):
    done = check_config(tmp_path, cpus, memory)
    assert read_sizes(done) == sizes
    assert f"io_threads = {sizes[0]}  # default" in done.stdout


@pytest.mark.parametrize(
    ("cpus", "memory", "threads"),
    [("0.5", "4GiB", 1), ("3.9", "4GiB", 3), ("16", "1GiB", 4), ("384", "4TiB", 64)],
)
def test_the_hashing_threads_follow_the_limits(tmp_path, cpus, memory, threads):
    done = check_config(tmp_path, cpus, memory, MINIMAL + '[[auth]]\nplugin = "auth-password"\n')
    assert tomllib.loads(done.stdout)["auth"][0]["threads"] == threads, done.stderr


def test_rocksdb_follows_the_memory_limit_unless_it_is_configured(tmp_path):
    def read_storage(memory, options=""):
        done = check_config(
            tmp_path, "2", memory, MINIMAL + f'[storage]\nplugin = "storage-rocksdb"\n{options}'
        )
        assert done.returncode == 0, done.stderr
        storage = tomllib.loads(done.stdout)["storage"]
        return storage["block_cache"], storage["write_buffer"], storage["max_open_files"]

    files = min(max(resource.getrlimit(resource.RLIMIT_NOFILE)[1] // 8, 512), 16_384)
    assert read_storage("256MiB") == ("8MiB", "4MiB", files)
    assert read_storage("1GiB") == ("32MiB", "16MiB", files)
    assert read_storage("32GiB") == ("256MiB", "16MiB", files)
    configured = 'block_cache = "32MiB"\nwrite_buffer = "16MiB"\nmax_open_files = 512\n'
    assert read_storage("256MiB", configured) == ("32MiB", "16MiB", 512)


def test_configured_values_win_even_if_they_equal_the_fixed_defaults(tmp_path):
    text = MINIMAL + 'io_threads = 1\nclient_buffer_bytes = "256MiB"\n[cache]\nbytes = "64MiB"\n'
    assert read_sizes(check_config(tmp_path, "16", "64GiB", text)) == (1, "64MiB", "256MiB")


@pytest.mark.parametrize(
    ("cpus", "memory", "message"),
    [
        ("500m", "", "KEYWAY_CPU_LIMIT: expected a number"),
        ("nan", "", "KEYWAY_CPU_LIMIT: expected a number"),
        ("0", "", "KEYWAY_CPU_LIMIT: expected a number"),
        ("", "8 gigs", "KEYWAY_MEMORY_LIMIT: expected a size"),
        ("", "512", "KEYWAY_MEMORY_LIMIT: expected a size"),
    ],
)
def test_a_malformed_limit_is_refused(tmp_path, cpus, memory, message):
    done = check_config(tmp_path, cpus, memory)
    assert done.returncode == 2 and message in done.stderr


def test_the_cpu_affinity_is_a_limit(make_cluster):
    cluster = make_cluster(1, start=False, of="keyway", tls="0")
    cluster.one.wrapper = ["env", "KEYWAY_CPU_LIMIT=", "taskset", "-c", str(min(os.sched_getaffinity(0)))]
    cluster.start()
    assert 0 < cluster.one.metric("keyway_cpu_limit_cores") <= 1


@pytest.mark.skipif(bool(paths.SANITIZED), reason="sanitizers reserve more memory than the limit allows")
@pytest.mark.parametrize("resource", ["data", "as"])
def test_an_rlimit_is_a_memory_limit(tmp_path, resource):
    expected = read_sizes(check_config(tmp_path, "1", "512MiB"))
    command = [
        "prlimit",
        f"--{resource}={512 << 20}",
        paths.KEYWAYD,
        "--check-config",
        "--config",
        "keyway.toml",
    ]
    environment = os.environ | {"KEYWAY_CPU_LIMIT": "1", "KEYWAY_MEMORY_LIMIT": ""}
    done = subprocess.run(
        command, env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )
    assert read_sizes(done) == expected


def test_members_of_different_sizes_form_one_cluster(make_cluster):
    cluster = make_cluster(
        3, start=False, of="keyway", tls="0", limits=["[limits]", 'request_bytes_max = "3MiB"']
    )
    small, large, _ = cluster
    small.wrapper = ["env", "KEYWAY_CPU_LIMIT=0.5", "KEYWAY_MEMORY_LIMIT=128MiB"]
    large.wrapper = ["env", "KEYWAY_CPU_LIMIT=8", "KEYWAY_MEMORY_LIMIT=32GiB"]
    cluster.start()
    assert "cpus=0.5 memory=128MiB io_threads=1 cache_bytes=8MiB client_buffer_bytes=16MiB" in small.log()
    fourth_thread = re.escape('keyway_thread_cpu_seconds_total{thread="api-etcd/3"}')
    wait_until("the fourth I/O thread has started", lambda: large.metric(fourth_thread) >= 0)

    value = os.urandom((3 << 20) - 100)
    small.client.KV.Put(rpc.PutRequest(key=b"large", value=value))
    assert small.client.KV.Range(rpc.RangeRequest(key=b"large")).kvs[0].value == value
    cluster.hashes_agree()
    assert [each for each in list_findings(small) if "differ" in each["finding"]] == []

    # A reload compares the file with the derived values, so an option that is added and removed needs no restart.
    original = small.config_path.read_text()
    small.config_path.write_text(original + '\n[cache]\nbytes = "64MiB"\n')
    assert "Waiting for a restart: cache.bytes" in run_ctl(small.endpoint, "reload")
    assert "name=cache.bytes old=8MiB new=64MiB" in small.log()
    small.config_path.write_text(original)
    assert "restart" not in run_ctl(small.endpoint, "reload")
