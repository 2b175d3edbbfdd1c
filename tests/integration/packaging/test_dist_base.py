# SPDX-License-Identifier: Apache-2.0
"""Distributions that start from a named base, and the warning about the Helm chart."""

import importlib
import json
import platform
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest

from harness import paths
from harness.distribution import PAGE, run
from harness.manual import read_blocks, read_commands
from harness.plugin_packages import unpack_image

SECTION = f"{PAGE}#Add a plugin to the standard server"


@pytest.fixture(autouse=True)
def scripts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")


def read_spec(folder: Path, text: str) -> Any:
    (folder / "dist.toml").write_text(f'[dist]\nname = "mine"\nversion = "1"\n{text}')
    return importlib.import_module("spec").Spec(folder / "dist.toml")


def list_ids(spec: Any) -> list[str]:
    return [plugin.id for plugin in spec.plugins]


def test_plugins_are_added_replaced_and_removed(tmp_path: Path) -> None:
    standard = list_ids(read_spec(tmp_path, 'base = "standard"'))
    own = '[[plugin]]\nid = "mine"\nfile = "a.so"\n[[plugin]]\nid = "backup"\nfile = "b.so"'

    spec = read_spec(tmp_path, f'base = "standard"\nremove = ["console"]\n{own}')

    assert "rate-limit" in standard and sorted(list_ids(spec)) == sorted({*standard, "mine"} - {"console"})
    assert [plugin.file for plugin in spec.plugins if not plugin.is_of_base] == ["a.so", "b.so"]


def test_the_base_supplies_only_what_the_user_does_not(tmp_path: Path) -> None:
    spec = read_spec(tmp_path, 'base = "image"')
    assert (
        spec.path(spec.dist.config) == paths.ROOT / "packaging/keyway.toml" and "etcd" in spec.dist.programs
    )

    (tmp_path / "keyway.toml").touch()
    spec = read_spec(tmp_path, 'base = "image"\nprograms = ["keywayd"]\nlibraries = ["libz.so.1"]')

    assert (spec.path(spec.dist.config), spec.dist.programs) == (tmp_path / "keyway.toml", ["keywayd"])
    assert spec.dist.libraries == ["libcurl.so.4", "libz.so.1"]


def test_the_stock_configuration_loses_only_the_removed_plugins(tmp_path: Path) -> None:
    expected = tomllib.loads((paths.ROOT / "packaging/keyway.toml").read_text()) | {"check": {"level": "off"}}
    del expected["metrics"]
    text = 'base = "standard"\nremove = ["metrics-prometheus", "check-host"]'

    assert tomllib.loads(read_spec(tmp_path, text).reduced_config) == expected
    (tmp_path / "keyway.toml").touch()
    assert not read_spec(tmp_path, text).reduced_config


def test_the_options_of_a_project_are_defaults(tmp_path: Path) -> None:
    (tmp_path / "options.toml").write_text('a = "7@MEMBER@"\nb = ["x", "y"]\nc = true\nd = 1e3\ne = 1')

    options = importlib.import_module("projects").read_options(tmp_path, ["e=2"])

    assert options == ["a=70", "b=x", "b=y", "c=true", "d=1000"]


@pytest.mark.slow
@pytest.mark.skipif(bool(paths.SANITIZED), reason="distributions are made of release builds")
def test_a_new_authenticator_is_added_and_the_console_is_removed(tmp_path: Path) -> None:
    assert run(tmp_path, "keywayctl", "plugin", "new", "auth", "my-auth", "--lang=c")[0] == 0
    read_spec(
        tmp_path, 'base = "standard"\nremove = ["console"]\n[[plugin]]\nid = "my-auth"\npath = "my-auth"'
    )

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    assert code == 0, text
    assert "the conformance of my-auth with valid credentials, because the build has none. Run " in text
    assert "console" not in (tmp_path / "dist/mine-1/etc/keyway/keyway.toml").read_text()


def test_the_packages_have_every_plugin() -> None:
    spec = importlib.import_module("spec").Spec(paths.ROOT / "packaging/standard/packages.toml")

    assert set(list_ids(spec)) == {file.parent.name for file in paths.ROOT.glob("plugins/*/plugin.cc")}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('base = "stock"', "expected one of standard, image"),
        ('base = ""', "expected one of"),
        ('remove = ["console"]', "remove needs a base"),
        ('base = "image"\nremove = ["storage-lmdb"]', r"names another plugin in \[storage\]"),
        ('base = "standard"\nremove = ["consol"]', "the base has no plugin 'consol'"),
        ('base = "standard"\nremove = ["console"]\n[[plugin]]\nid = "console"', "keep one"),
        ('base = "standard"\n[[plugin]]\nid = "mine"\nis_of_base = true', "unknown key is_of_base"),
    ],
)
def test_a_wrong_base_is_refused(tmp_path: Path, text: str, reason: str) -> None:
    with pytest.raises(importlib.import_module("spec").Refused, match=reason):
        read_spec(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ('base = "image"\nformats = ["oci"]', ""),
        ('base = "standard"', ""),
        ('base = "standard"\nformats = ["oci"]', "the image lacks storage-rocksdb, .*"),
        (
            'base = "image"\nremove = ["auth-mtls"]\nprograms = ["keywayd"]',
            ".* needs keywayctl, auth-mtls with .*",
        ),
    ],
)
def test_a_missing_need_of_the_chart_is_named(tmp_path: Path, text: str, warning: str) -> None:
    warnings = importlib.import_module("chart_needs").list_warnings(read_spec(tmp_path, text))

    assert re.fullmatch(warning, "\n".join(warnings))


@pytest.fixture(scope="module")
def example(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Returns a folder in which an installed SDK has built the manual's example."""
    if paths.SANITIZED:
        pytest.skip("distributions are made of release builds")
    folder = tmp_path_factory.mktemp("example")
    for component in ("server", "sdk"):
        install = ["cmake", "--install", str(paths.BUILD), "--component", component, f"--prefix={folder}/usr"]
        subprocess.run(install, check=True, stdout=subprocess.DEVNULL)
    (folder / "dist.toml").write_text(read_blocks(SECTION, "toml")[0])
    code, text = run(folder, "bash", "-euc", "\n".join(["PATH=$PWD/usr/bin:$PATH", *read_commands(SECTION)]))
    assert code == 0 and "Warning" not in text, text
    return folder


@pytest.mark.slow
@pytest.mark.disk
def test_an_installed_sdk_builds_the_example_of_the_manual(example: Path, tmp_path: Path) -> None:
    settings = unpack_image(example / "dist/my-keyway-1.0.0-image.tar", tmp_path)

    assert settings["names"] == ["my-keyway:1.0.0", "my-keyway:latest"]
    plugins = {file.stem for file in tmp_path.glob("usr/lib/my-keyway/lib/keyway/plugins/*")}
    assert {"my-metrics", "rate-limit", "storage-rocksdb"} < plugins


@pytest.mark.slow
@pytest.mark.disk
def test_the_stock_image_has_the_libraries_on_which_packages_rely(example: Path, tmp_path: Path) -> None:
    """The plugin of the example adds no library to the stock image."""
    stock = importlib.import_module("stock_image")
    if "Debian " + platform.freedesktop_os_release().get("VERSION_ID", "") != stock.DESCRIPTION["system"]:
        pytest.skip("stock_image.toml describes the image of another system")
    unpack_image(example / "dist/my-keyway-1.0.0-image.tar", tmp_path)
    files = [file for file in tmp_path.rglob("*.so*") if file.is_file() and file.parent.name != "plugins"]

    names = {file.name for file in files if not file.name.startswith(("ld-linux", "libabsl_"))}
    listings = (stock.read_elf(file, "--version-info") for file in files)
    defined = {name for text in listings for name in re.findall(r"Index: .* Name: (\S+)", text)}
    assert names == set(stock.DESCRIPTION["libraries"])
    assert set(stock.DESCRIPTION["versions"]) <= defined


@pytest.mark.slow
@pytest.mark.skipif(bool(paths.SANITIZED), reason="distributions are made of release builds")
def test_a_repeated_build_is_unchanged_unless_a_result_is_missing(tmp_path: Path) -> None:
    plugins = '[[plugin]]\nid = "storage-lmdb"\n[[plugin]]\nid = "log-segmented"\n'
    read_spec(tmp_path, f'programs = ["keywayd"]\n[checks]\nconformance = "off"\nsmoke = false\n{plugins}')
    (tmp_path / "keyway.toml").write_text(
        'node.name = "a"\ncluster.members.a = "http://127.0.0.1:2380"\ncheck.level = "off"'
    )

    def build() -> str:
        command = [paths.KEYWAYCTL, "dist", "build", "dist.toml", "-w", "json"]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
        result = json.loads(done.stdout)
        assert result["files"] == ["dist/mine-1"] and "Warning: the Helm chart needs" in done.stderr
        return str(result["result"])

    assert [build(), build()] == ["changed", "unchanged"]
    (tmp_path / "dist/mine-1/bin/keywayd").unlink()
    assert build() == "changed" and (tmp_path / "dist/mine-1/bin/keywayd").exists()
