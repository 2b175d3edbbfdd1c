# SPDX-License-Identifier: Apache-2.0
"""The pages for people: what they name exists, and their configuration examples are valid."""

import json
import re
import shutil
import subprocess
import tomllib

import pytest

from harness import paths
from harness.manual import read_blocks, read_commands


def tracked(*patterns):
    done = subprocess.run(
        ["git", "ls-files", *patterns], cwd=paths.ROOT, capture_output=True, text=True, check=True
    )
    return [paths.ROOT / line for line in done.stdout.splitlines()]


def make_targets():
    text = (paths.ROOT / "Makefile").read_text()
    heads = re.findall(r"^([a-z][a-z0-9 -]*):(?!=)", text, re.MULTILINE)
    return {target for head in heads for target in head.split()}


def test_make_commands_in_pages_are_targets():
    targets = make_targets()
    for page in tracked("*.md"):
        # A command stands in backquotes, or starts a line of a code block.
        text = page.read_text() + "".join(f"`{line}\n" for line in read_commands(page.relative_to(paths.ROOT).as_posix()))
        named = set(re.findall(r"(?:`|^ {4})make ([a-z0-9-]+)", text, re.MULTILINE))
        assert named <= targets, f"{page} names {named - targets}"


def test_source_paths_in_pages_exist():
    broken = []
    for page in tracked("*.md"):
        for name in re.findall(r"`((?:sdk|lib(?!/(?:keyway|cmake|pkgconfig))|tools|kernel|host|plugins|tests|docs|packaging|cmake)/[\w./-]*)`", page.read_text()):
            if not (paths.ROOT / name).exists() and not (page.parent / name).exists():
                broken.append(f"{page.relative_to(paths.ROOT)}: {name}")
    assert not broken


def test_pages_that_messages_name_are_in_the_package():
    """They named docs/..., which is on no machine but ours."""
    places = {"examples": paths.ROOT / "packaging/examples"}
    named = set()
    for source in tracked("kernel/*.cc", "kernel/*.h", "host/*.cc", "host/*.h", "sdk/*.cc", "sdk/*.h", "lib/*.cc", "lib/*.h", "tools/*.cc", "tools/*.h",
                          "plugins/*.cc", "packaging/*"):
        text = re.sub(r"(?m)^ *(//|#).*", "", source.read_text())  # Without comments.
        named |= set(re.findall(r"/usr/share/doc/keyway/([\w./-]+\w)", text))
        assert not re.search(r'"[^"\n]*(?<![/\w])docs/[\w-]+\.md', text) or source.suffix == ".py", source
    assert "operate/disaster-recovery.md" in named
    for name in named - {"sbom.spdx.json"}:
        top, _, rest = name.partition("/")
        assert (places[top] / rest if top in places else paths.ROOT / "docs" / name).exists(), name


def test_readme_tells_of_every_user_and_both_commands():
    text = (paths.ROOT / "README.md").read_text()
    for needed in ("make run", "make cluster", "make test", "keywayctl put", "operate", "assemble",
                   "Write a plugin", "Apache"):  # fmt: skip
        assert needed in text, f"README.md does not say '{needed}'"


def test_sources_open_with_their_licence():
    without = []
    for source in tracked("*.c", "*.cc", "*.h", "*.py", "*.go", "*.js", "*.proto", "Makefile"):
        if "SPDX-License-Identifier: Apache-2.0" not in source.read_text()[:300]:
            without.append(str(source.relative_to(paths.ROOT)))
    assert not without, without


def check_configuration(text, folder):
    file = folder / "keyway.toml"
    file.write_text(text)
    command = [str(paths.KEYWAYD), "--config", str(file), "--check-config"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("page", ["docs/start/cluster-without-tls.md"])
def test_whole_configurations_in_pages_are_valid(page, tmp_path):
    example = read_blocks(page, "toml")[0]
    document = tomllib.loads(example)
    assert document["node"]["name"] in document["cluster"]["members"]
    check_configuration(example, tmp_path)


@pytest.mark.parametrize(
    "page", ["automatic-membership#Autopilot", "backup", "compaction", "monitoring", "troubleshooting", "audit-and-tracing",
             "object-storage", "runaway-client", "flight-recorder"]
)
def test_sections_in_pages_are_valid(page, tmp_path):
    name, mark, heading = page.partition("#")
    sections = read_blocks(f"docs/operate/{name}.md{mark}{heading}", "toml")
    assert sections
    for section in sections:
        check_configuration('[node]\nname = "a"\n[cluster.members]\na = "http://127.0.0.1:2380"\n' + section, tmp_path)


def test_examples_are_valid():
    examples = sorted((paths.ROOT / "packaging" / "examples").rglob("*.toml"))
    assert examples, "there is no example"
    if not paths.KEYWAYD.exists():
        pytest.skip("keywayd is not built")
    folder = paths.WORK / "examples"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(paths.ROOT / "packaging" / "examples", folder)
    subprocess.run(["./make-certs.sh"], cwd=folder / "mtls", check=True, capture_output=True, timeout=120)
    for example in sorted(folder.rglob("*.toml")):
        command = [str(paths.KEYWAYD), "--config", str(example), "--check-config"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, cwd=example.parent)
        assert done.returncode == 0, f"{example.name}: {done.stdout + done.stderr}"


def test_plugin_list_has_the_labels_of_the_stability_page():
    rows = re.findall(r"(?m)^\|[^|]+\| (Stable|Beta)[^|]*\|(.*)\|$", (paths.ROOT / "docs/stability.md").read_text())
    labels = {plugin: label.lower() for label, cell in rows for plugin in re.findall(r"`([\w-]+)`", cell)}
    assert set(labels) == {path.parent.name for path in tracked("plugins/*/plugin.cc")}

    listed = json.loads(subprocess.check_output([paths.KEYWAYCTL, "plugin", "list", "-w", "json"]))

    assert listed and [one["id"] for one in listed if one["stability"] != labels[one["id"]]] == []
