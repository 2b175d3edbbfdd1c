# SPDX-License-Identifier: Apache-2.0
"""Distributions that start from a named base, and the warning about the Helm chart."""

import importlib
import json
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


def test_the_packages_have_every_plugin() -> None:
    spec = importlib.import_module("spec").Spec(paths.ROOT / "packaging/standard/packages.toml")

    assert set(list_ids(spec)) == {file.parent.name for file in paths.ROOT.glob("plugins/*/plugin.cc")}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('base = "stock"', "expected one of standard, image"),
        ('base = ""', "expected one of"),
        ('remove = ["console"]', "remove needs a base"),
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


@pytest.mark.slow
@pytest.mark.skipif(bool(paths.SANITIZED), reason="distributions are made of release builds")
def test_an_installed_sdk_builds_the_example_of_the_manual(tmp_path: Path) -> None:
    for component in ("server", "sdk"):
        install = ["cmake", "--install", paths.BUILD, "--component", component, "--prefix", tmp_path / "usr"]
        subprocess.run(install, check=True, stdout=subprocess.DEVNULL)
    (tmp_path / "dist.toml").write_text(read_blocks(SECTION, "toml")[0])
    script = "\n".join([f"PATH={tmp_path}/usr/bin:$PATH", *read_commands(SECTION)])

    code, text = run(tmp_path, "bash", "-euc", script)

    assert code == 0 and "Result: changed" in text and "Warning" not in text, text
    settings = unpack_image(tmp_path / "dist/my-keyway-1.0.0-image.tar", tmp_path / "image")
    assert settings["names"] == ["my-keyway:1.0.0", "my-keyway:latest"]
    lock = tomllib.loads((tmp_path / "dist.lock").read_text())
    assert {"my-metrics", "rate-limit", "storage-rocksdb"} < {plugin["id"] for plugin in lock["plugin"]}
    check_description_of_stock_image(tmp_path / "image")


def check_description_of_stock_image(image: Path) -> None:
    """`plugin package` trusts stock_image.toml. The plugin of the example adds no library to the stock image."""
    stock = importlib.import_module("stock_image")
    files = [file for file in image.rglob("*.so*") if file.is_file() and file.parent.name != "plugins"]
    assert {file.name for file in files if not file.name.startswith("ld-linux")} == set(
        stock.DESCRIPTION["libraries"]
    )
    listings = (stock.read_elf(file, "--version-info") for file in files)
    defined = {name for text in listings for name in re.findall(r"Index: .* Name: (\S+)", text)}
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
