# SPDX-License-Identifier: Apache-2.0
"""Whether a distribution works: a node of its own with a put, a get and a watch."""

import contextlib
import pathlib
import re
import secrets
import socket
import subprocess
import tempfile
import threading
import tomllib

from spec import Refused

LIMIT_S = 30


def with_trial_key(text, folder):
    """Returns the configuration with a throwaway master key, because the real one does not belong on a build machine."""
    try:
        encryption = tomllib.loads(text).get("encryption")
    except ValueError:
        return text  # keywayd reports the error.
    if not isinstance(encryption, dict):
        return text
    key = pathlib.Path(folder) / "trial.key"
    key.write_text(secrets.token_hex(32))
    string = r"""(?:"(?:[^"\\\n]|\\.)*"|'[^'\n]*')"""
    setting = rf"\bkey_(?:file|command)\s*=\s*(?:{string}|\[(?:{string}|#.*\n|[\s,])*\])"
    wanted = {name: value for name, value in encryption.items() if name not in ("key_file", "key_command")}
    # Other sections have a key_file too. The right match is the one whose replacement changes [encryption].
    for found in re.finditer(setting, text):
        changed = f'{text[: found.start()]}key_file = "{key}"{text[found.end() :]}'
        with contextlib.suppress(ValueError):
            if tomllib.loads(changed).get("encryption") == wanted | {"key_file": str(key)}:
                return changed
    return text


def check_config(root, config):
    """The configuration with all defaults, as the plugins of the distribution see it."""
    original = pathlib.Path(config).absolute()
    with tempfile.TemporaryDirectory() as elsewhere, tempfile.TemporaryDirectory() as folder:
        checked = pathlib.Path(folder) / original.name
        text = original.read_bytes().decode(errors="surrogateescape")
        checked.write_bytes(with_trial_key(text, folder).encode(errors="surrogateescape"))
        command = [root.absolute() / "bin/keywayd", "--check-config", "--config", checked]
        done = subprocess.run(command, capture_output=True, text=True, cwd=elsewhere)
    if done.returncode != 0:
        faults = done.stderr.replace(str(checked), str(original))
        faults = faults.replace(f"{root.resolve()}/", "").replace(f"{root}/", "")
        raise Refused(
            "the configuration does not fit the plugins: correct it, or add a [[plugin]] for each missing plugin\n"
            + faults.rstrip()
        )
    effective = tomllib.loads(done.stdout)
    for name, value in effective.items():
        sections = list(value) if isinstance(value, list) else [value]
        for section in sections:
            if isinstance(section, dict) and "wrapper" in section:
                sections.append(section["wrapper"])
            plugin = section.get("plugin", "") if isinstance(section, dict) else ""
            if "/" in plugin:
                raise Refused(
                    f"{config} [{name}] plugin = {plugin!r} is a path on the build machine: set it as the "
                    "file of a [[plugin]], and refer to the plugin by its id in the configuration"
                )
    return effective


def on_free_ports(text):
    """The same configuration for this machine alone, where no port of it is taken."""
    found = set(re.findall(r"://[^/\"\s:]+:\d+", text))
    held = {place: socket.create_server(("127.0.0.1", 0)) for place in found}
    for place, listener in held.items():
        text = re.sub(re.escape(place) + r"\b", f"://127.0.0.1:{listener.getsockname()[1]}", text)
        listener.close()
    return text


def run(root, config):
    effective = check_config(root, config)
    if len(effective["cluster"]["members"]) > 1 or "https" in str(effective["api"]):
        raise Refused(
            f"the smoke test cannot run {config}, because it has several members or uses TLS: set "
            "[checks] smoke to the path of a single-node configuration, or to false"
        )
    with tempfile.TemporaryDirectory() as folder:
        trial = f"{folder}/keyway.toml"
        with open(trial, "w") as file:
            file.write(with_trial_key(on_free_ports(config.read_text()), folder))
        endpoint = check_config(root, trial)["api"][0]["listen"][0]
        command = [root.absolute() / "bin/keywayd", "--config", trial, "--data-dir", f"{folder}/data"]
        node = subprocess.Popen(command, cwd=folder, stderr=subprocess.PIPE, text=True)
        limit = threading.Timer(LIMIT_S, node.kill)
        limit.start()
        try:
            log = []
            for line in node.stderr:
                log.append(line)
                if "ready to serve" in line:
                    break
            else:
                raise Refused(
                    "the smoke test's node did not start. It runs in an empty directory, so check relative paths:\n"
                    + "".join(log[-5:])
                )
            use(root / "bin/keywayctl", endpoint)
        finally:
            limit.cancel()
            node.terminate()
            node.communicate()


def use(keywayctl, endpoint):
    def ask(*words):
        command = ["timeout", str(LIMIT_S), keywayctl, f"--endpoints={endpoint}", *words]
        return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    put, _ = ask("put", "trial", "works").communicate()
    got, _ = ask("get", "trial").communicate()
    watch = ask("watch", "trial", "--rev=1")
    seen = "".join(watch.stdout.readline() for _ in range(3))
    watch.terminate()
    watch.communicate()
    if (put, got, seen) != ("OK\n", "trial\nworks\n", "PUT\ntrial\nworks\n"):
        raise Refused(f"the smoke test failed: put, get and watch printed {put!r}, {got!r}, {seen!r}")
