# SPDX-License-Identifier: Apache-2.0
"""The smoke test: runs each program of a distribution in a temporary folder, with a generated configuration."""

import contextlib
import pathlib
import shutil
import subprocess
import tempfile
import threading

import configuration
import elf
import lock
import tree
import trial_config
from spec import Refused

# A launcher hashes the distribution before its first log line. With debug symbols, that takes seconds of CPU time.
LIMIT_S = 300
LAUNCHERS = ("keyway-etcd", "etcd")
CLIENTS = ("keywayctl", "etcdctl")


@contextlib.contextmanager
def substitute_config(root, text, about, plugins):
    """Puts the test's configuration in the place of the shipped one, which programs may read by default."""
    config, lock_file = root / "etc/keyway/keyway.toml", root / lock.PLACE
    shipped, locked = config.read_bytes(), lock_file.read_bytes()
    config.write_text(text, encoding="utf-8")
    lock_file.unlink()
    lock.write(root, about, plugins, [])
    yield config
    config.write_bytes(shipped)
    lock_file.write_bytes(locked)


@contextlib.contextmanager
def running(folder, *command):
    """Yields the process with its output, and stops it afterwards or at the time limit."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    environment = elf.isolate_environment(folder)
    process = subprocess.Popen(command, cwd=folder, env=environment, text=True, errors="replace", **streams)
    limit = threading.Timer(LIMIT_S, process.kill)
    limit.start()
    try:
        yield process
    finally:
        process.terminate()
        process.communicate()
        limit.cancel()


def execute(folder, *command, statuses=(0,)):
    with running(folder, *command) as process:
        output = process.stdout.read()
        if process.wait() not in statuses:
            words = " ".join(map(str, [command[0].name, *command[1:]]))
            raise Refused(f"the smoke test failed: `{words}` exited with status {process.returncode}:\n{output}")
    return output


@contextlib.contextmanager
def serving(folder, *command):
    with running(folder, *command) as node:
        log = []
        for line in node.stdout:
            log.append(line)
            if "ready to serve" in line:
                break
        else:
            raise Refused(
                f"the smoke test failed: {command[0].name} did not start. Add the plugins or the test options "
                "that it needs, or remove it from [dist] programs:\n" + "".join(log[-5:]).rstrip()
            )
        # A node whose log is not read would block.
        reader = threading.Thread(target=node.stdout.read)
        reader.start()
        try:
            yield
        finally:
            node.terminate()
            reader.join()


def use(folder, client, endpoint):
    command = [client, f"--endpoints={endpoint}", f"--command-timeout={LIMIT_S}s"]
    put = execute(folder, *command, "put", "trial", "works")
    got = execute(folder, *command, "get", "trial")
    with running(folder, *command, "watch", "trial", "--rev=1") as watch:
        seen = "".join(watch.stdout.readline() for _ in range(3))
    if (put, got, seen) != ("OK\n", "trial\nworks\n", "PUT\ntrial\nworks\n"):
        raise Refused(f"the smoke test failed: put, get and watch printed {put!r}, {got!r}, {seen!r}")


def try_node(folder, programs, config, trial):
    """Returns what was verified of each program that takes part."""
    clients = [programs[name] for name in CLIENTS if name in programs]
    with serving(folder, programs["keywayd"], "--config", config):
        if not trial.client_url:
            return {"keywayd": "starts"}
        for client in clients or [tree.PREFIX / "bin/keywayctl"]:
            use(folder, client, trial.client_url)
    verified = {client.name: "sends a put, a get and a watch" for client in clients}
    return {"keywayd": "serves a put, a get and a watch"} | verified


def try_launcher(folder, launcher, client):
    # This new cluster would wait beside the backups of the previous test node.
    shutil.rmtree(folder / "backups", ignore_errors=True)
    client_url, peer_url = trial_config.choose_free_urls(2)
    flags = ["--name=trial", f"--data-dir={folder}/{launcher.name}", f"--initial-cluster=trial={peer_url}"]
    flags += [f"--listen-client-urls={client_url}", f"--advertise-client-urls={client_url}"]
    flags += [f"--listen-peer-urls={peer_url}", f"--initial-advertise-peer-urls={peer_url}"]
    with serving(folder, launcher, *flags):
        use(folder, client, client_url)
    return "starts from etcd's flags, and serves a put, a get and a watch"


def run(spec, root, file, about, plugins):
    """Tests the plugins that the configuration `file` selects. Returns what was verified, and what was not."""
    programs = {name: root.absolute() / "bin" / name for name in spec.dist.programs}
    verified = {}
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        trial = trial_config.generate(spec, configuration.read(file)[1], folder)
        with substitute_config(root.absolute(), trial.text, about, plugins) as config:
            if trial.text:
                verified = try_node(folder, programs, config, trial)
            for name, program in programs.items():
                if name in LAUNCHERS and trial.client_url:
                    client = programs.get("keywayctl", tree.PREFIX / "bin/keywayctl")
                    verified[name] = try_launcher(folder, program, client)
                elif name not in verified:
                    # Some programs count a request for help as a usage error.
                    execute(folder, program, "--help", statuses=(0, 1, 2))
                    verified[name] = "loads and runs with --help"
    passed = [f"{name} {result}" for name, result in verified.items()]
    skipped = [f"a start of the plugin {plugin}, because {reason}" for plugin, reason in trial.left_out.items()]
    if trial.text:
        passed.insert(0, f"a test node starts with {', '.join(dict.fromkeys(trial.started))}")
        skipped.append("a start with the configuration's own options, URLs, members and services")
    else:
        skipped.append("a start of any node, because it needs that plugin")
    return passed, skipped
