# SPDX-License-Identifier: Apache-2.0
"""Builds plugins from the C templates, and reads the images that `plugin package` and `dist build` write."""

import json
import re
import shlex
import subprocess
import tarfile
from pathlib import Path
from typing import IO, Any

from harness import paths
from harness.manual import read_blocks

PAGE = "docs/extend/ship-plugin.md"


def compile_template(folder: Path, kind: str, name: str, *flags: str, **changes: str) -> Path:
    """Returns the library. Each key of `changes` is replaced in the source."""
    source = (paths.ROOT / f"sdk/templates/{kind}/c/@NAME@.c").read_text()
    for old, new in {"@NAME@": name, "PLUGIN_ID": "mine", **changes}.items():
        assert old in source, old
        source = source.replace(old, new)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{name}.c").write_text(source)
    command = ["gcc", "-g", "-shared", "-fPIC", "-fvisibility=hidden", f"{name}.c", "-o", f"{name}.so"]
    command += [f"-I{paths.ROOT}/sdk/include", f"-I{paths.ROOT}/sdk/cpp", "-Wl,--build-id,--no-as-needed"]
    subprocess.run(
        [*command, f"-Wl,--version-script={paths.ROOT}/cmake/plugin.version", *flags], cwd=folder, check=True
    )
    return folder / f"{name}.so"


def package(plugin: Path, output: Path) -> dict[str, Any]:
    """Returns the JSON result of `plugin package`, whether it succeeds or not."""
    command = [paths.KEYWAYCTL, "plugin", "package", plugin, "--output", output, "-w", "json"]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=False)
    result: dict[str, Any] = json.loads(done.stdout)
    assert (done.returncode != 0) == (result["result"] == "not_applied"), result
    return result


def read_hash(output: str) -> str:
    (found,) = re.findall(r"(?m)^sha256: (\w+)$", output)
    return str(found)


def list_installation_commands(output: str) -> list[str]:
    """Returns the manual's steps for a machine, with the edit of its configuration. `output` is that of the packaging."""
    section = f"{PAGE}#Install it beside the packages or an archive"
    unpack, restart = read_blocks(section, "sh")
    edit = f"echo {shlex.quote(read_blocks(section, 'toml')[0])} >>/etc/keyway/keyway.toml"
    return [f"HASH={read_hash(output)}", unpack, edit, restart]


def unpack_image(file: Path, folder: Path) -> dict[str, Any]:
    """Extracts the image's files. Returns its settings, with its names under the key `names`."""
    with tarfile.open(file) as image:

        def read(name: str) -> IO[bytes]:
            found = image.extractfile(name.replace("sha256:", "blobs/sha256/"))
            assert found, name
            return found

        entries = json.load(read("index.json"))["manifests"]
        manifest = json.load(read(entries[0]["digest"]))
        with tarfile.open(fileobj=read(manifest["layers"][0]["digest"])) as layer:
            layer.extractall(folder, filter="fully_trusted")
        names = json.load(read("manifest.json"))[0]["RepoTags"]
        for name, entry in zip(names, entries, strict=True):
            assert entry["annotations"]["io.containerd.image.name"] == f"docker.io/library/{name}"
        settings: dict[str, Any] = json.load(read(manifest["config"]["digest"]))["config"]
    return settings | {"names": names}
