# SPDX-License-Identifier: Apache-2.0
"""`keywayctl plugin package`: its results, and the plugins that it refuses."""

import json
import os
import re
import shutil
import subprocess
import tarfile
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from harness import paths
from harness.distribution import flip, run
from harness.plugin_packages import compile_template, package, unpack_image

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("keyway_only"),
    pytest.mark.skipif(bool(paths.SANITIZED), reason="distributions are made of release builds"),
]

CONFIG = 'node.name = "a"\ncluster.members.a = "http://127.0.0.1:2380"\n[[metrics]]\nplugin = "{}"\n'
# With this change, the template calls a function of another library while it is loaded.
CALLS_HELPER = {
    "KW_PLUGIN(": "int helper(void);\n__attribute__((constructor)) static void call(void) { helper(); }\nKW_PLUGIN("
}


def compile_library(
    folder: Path, name: str, *flags: str, source: str = "int helper(void) { return 1; }"
) -> str:
    folder.mkdir(exist_ok=True)
    command = ["gcc", "-shared", "-fPIC", "-xc", "-", "-xnone", "-o", name, f"-Wl,-soname,{name}", *flags]
    subprocess.run(command, input=source, text=True, cwd=folder, check=True)
    return str(folder / name)


def compile_with_library(folder: Path, name: str, version: str = "") -> Path:
    """Returns a plugin that needs a function of the library `name` in vendor/, with this symbol version."""
    (folder / "versions").write_text(f"{version} {{ global: helper; }};")
    library = compile_library(folder / "vendor", name, f"-Wl,--version-script={folder}/versions")
    return compile_template(folder, "metrics", "mine", library, f"-Wl,-rpath,{folder}/vendor", **CALLS_HELPER)


def unpack_archive(result: dict[str, Any], folder: Path) -> Path:
    with tarfile.open(result["files"][0]) as archive:
        archive.extractall(folder, filter="data")
    return folder / f"{result['id']}-{result['version']}"


def test_a_project_is_created_and_packaged_and_a_repeat_changes_nothing(tmp_path: Path) -> None:
    def call(*words: str) -> Any:
        done = subprocess.run(
            [paths.KEYWAYCTL, *words, "-w", "json"], cwd=tmp_path, stdout=subprocess.PIPE, check=False
        )
        return json.loads(done.stdout)

    new, pack = ("plugin", "new", "metrics", "mine", "--lang=c"), ("plugin", "package", "mine")
    created, packaged = call(*new), call(*pack)

    assert (created["result"], packaged["result"]) == ("changed", "changed")
    assert packaged["files"][1] == "dist/mine-0.1.0-image.tar" and packaged["abi"] == "1.0"
    assert (call(*new), call(*pack)) == (
        created | {"result": "unchanged"},
        packaged | {"result": "unchanged"},
    )
    source = tmp_path / "mine/mine.c"
    source.write_text(edited := source.read_text().replace('"alpha"', '"beta"'))
    assert "mine/mine.c is missing or differs" in call(*new)["error"] and source.read_text() == edited
    again = call(*pack)
    assert again["result"] == "changed" and again["sha256"] != packaged["sha256"]
    kept = list((tmp_path / "dist/symbols/.build-id").rglob("*.debug"))
    assert len(kept) == 2 and all(b".debug_line" in file.read_bytes() for file in kept)


def test_the_hash_covers_every_file_of_the_package(tmp_path: Path) -> None:
    result = package(compile_with_library(tmp_path, "libhelper.so.1"), tmp_path / "dist")
    root = unpack_archive(result, tmp_path)

    def verify(sha256: str = result["sha256"]) -> tuple[int, str]:
        code, text = run(tmp_path, "keywayctl", "dist", "verify", root, "--sha256", sha256)
        return code, text

    assert verify()[0] == verify(result["sha256"].upper())[0] == 0
    assert all(verify(wrong)[0] != 0 for wrong in ("", "0" * 64, result["sha256"][:12]))
    for file in filter(Path.is_file, root.rglob("*")):
        flip(file)
        code, text = verify()
        flip(file)
        assert code != 0 and str(file) in text, text
    for added in (root / "lib/libz.so.1", root / "share/keyway/extra"):
        added.touch()
        assert verify()[0] != 0
        added.unlink()
    for moved in (root / "lib/libhelper.so.1", root / "lib"):
        moved.symlink_to(moved.rename(tmp_path / "moved"))
        assert str(moved) in verify()[1] and verify()[0] != 0
        moved.unlink()
        (tmp_path / "moved").rename(moved)
    assert verify()[0] == 0


@pytest.mark.parametrize("directory", ["{}/my proj", "./my proj", ""])
def test_a_library_is_found_in_any_directory_of_the_search_path(tmp_path: Path, directory: str) -> None:
    def pack(name: str) -> tuple[int, str]:
        library = compile_library(tmp_path / ("my proj" if directory else ""), name)
        plugin = compile_template(tmp_path, "metrics", "mine", library, **CALLS_HELPER)
        search_path = f"/nonexistent:{directory.format(tmp_path)}"
        return run(tmp_path, "keywayctl", "plugin", "package", plugin, LD_LIBRARY_PATH=search_path)

    code, text = pack("libhelper.so.1")
    assert code == 0 and "Contains:\n  libhelper.so.1" in text, text
    assert "Warning: the package has no license text for mine" in text
    # keywayctl itself does not load this library of the stock image.
    code, text = pack("libsnappy.so.1")
    assert code != 0 and "conflicts with the stock image's own libsnappy.so.1" in text, text


def test_the_search_path_does_not_hide_a_library_that_the_package_lacks(tmp_path: Path) -> None:
    compile_library(tmp_path / "vendor", "libfoo.so.1")
    plugin = compile_template(tmp_path, "metrics", "mine", "-Wl,-F,libfoo.so.1")

    code, text = run(tmp_path, "keywayctl", "plugin", "package", plugin, LD_LIBRARY_PATH=f"{tmp_path}/vendor")

    assert code != 0 and "a node could not load the plugin" in text and "libfoo.so.1" in text, text


def test_a_package_has_the_licenses_of_its_project_and_only_plain_locked_files(tmp_path: Path) -> None:
    assert run(tmp_path, "keywayctl", "plugin", "new", "metrics", "mine", "--lang=c")[0] == 0
    project = tmp_path / "mine"
    (project / "LICENSES").mkdir()
    for name in ("../terms", "COPYING.LESSER", "LICENSES/helper.txt", "license.key", "helper.c"):
        (project / name).write_text(f"// {name}")
    (project / "LICENSE").symlink_to("../terms")
    with open(project / "CMakeLists.txt", "a") as file:
        # The name that the plugin needs, libhelper.so.1, is a symbolic link.
        file.write("add_library(helper SHARED helper.c)\n")
        file.write("set_target_properties(helper PROPERTIES VERSION 1.2 SOVERSION 1)\n")
        file.write("target_link_libraries(mine PRIVATE -Wl,--no-as-needed helper)\n")

    code, text = run(tmp_path, "keywayctl", "plugin", "package", "mine")

    assert code == 0, text
    assert re.findall("Warning: (.*?):", text) == ["the license of the bundled libhelper.so.1 is unknown"]
    (archive,) = tmp_path.glob("dist/*.tar.gz")
    root = unpack_archive({"files": [archive], "id": "mine", "version": "0.1.0"}, tmp_path)
    unpack_image(tmp_path / "dist/mine-0.1.0-image.tar", tmp_path / "image")
    locked = {file["path"] for file in tomllib.loads((root / "share/keyway/dist.lock").read_text())["file"]}
    for top in (root, tmp_path / "image/plugin"):
        assert not any(path.is_symlink() for path in top.rglob("*"))
        files = {str(path.relative_to(top)) for path in top.rglob("*") if not path.is_dir()}
        assert files == locked | {"share/keyway/dist.lock"}
    own = "share/keyway/licenses/plugins/mine/"
    names = {path.removeprefix(own) for path in locked if path.startswith(own)}
    assert names == {"LICENSE", "COPYING.LESSER", "LICENSES/helper.txt"}
    assert (root / own / "LICENSE").read_text() == "// ../terms"


@pytest.mark.parametrize("linker", ["bfd", "gold"])
def test_a_plugin_brings_its_libraries_but_not_those_of_the_stock_image(tmp_path: Path, linker: str) -> None:
    vendor = tmp_path / "vendor"
    inner = compile_library(vendor, "libinner.so.2", source="int inner(void) { return 2; }")
    source = "int inner(void); int helper(void) { return inner(); }"
    outer = compile_library(vendor, "libouter.so.1", inner, f"-Wl,-rpath,{vendor}", source=source)
    flags = [outer, f"-Wl,-rpath,{vendor}", f"-fuse-ld={linker}", "-lz", "-l:libpthread.so.0"]
    result = package(compile_template(tmp_path, "metrics", "mine", *flags, **CALLS_HELPER), tmp_path / "dist")
    shutil.rmtree(vendor)
    root = unpack_archive(result, tmp_path / "elsewhere")
    (tmp_path / "keyway.toml").write_text(CONFIG.format(root / "lib/mine.so"))

    code, text = run(tmp_path, "keywayd", "--config=keyway.toml", "--check-config")

    assert code == 0 and "plugin_file_in_use" not in text, text
    assert sorted(os.listdir(root / "lib")) == ["libinner.so.2", "libouter.so.1", "mine.so"]
    listed = tomllib.loads((root / "share/keyway/dist.lock").read_text())["library"]
    assert {library["name"] for library in listed} == {"libinner.so.2", "libouter.so.1"}
    assert package(root / "lib/mine.so", tmp_path / "again")["result"] == "changed"


def test_the_image_installs_the_files_of_the_archive(tmp_path: Path) -> None:
    library = compile_template(tmp_path, "metrics", "my.plugin", **{'"0.1.0"': '"1.2.0+build"'})
    result = package(library, tmp_path / "dist")
    image = tmp_path / "image"
    settings = unpack_image(result["files"][1], image)
    command = ["unshare", "--map-root-user", f"--root={image}", *settings["Entrypoint"]]

    code, text = run(tmp_path, *command)
    assert code == 1 and "cannot install /target/lib: errno 2. Mount a writable volume" in text, text
    (image / "target").mkdir()
    assert [run(tmp_path, *command) for _ in range(2)] == [(0, "")] * 2

    assert run(tmp_path, "diff", "--recursive", image / "target", unpack_archive(result, tmp_path)) == (0, "")
    assert settings["names"] == ["my.plugin:1.2.0_build"]
    assert [settings["Labels"][f"io.keyway.plugin.{key}"] for key in ("sha256", "abi")] == [
        result["sha256"],
        "1.0",
    ]


def compile_and_patch(folder: Path, pattern: bytes, replacement: bytes) -> Path:
    library = compile_template(folder, "metrics", "mine")
    patched, count = re.subn(pattern, replacement, library.read_bytes(), flags=re.DOTALL)
    assert count == 1
    library.write_bytes(patched)
    return library


def compile_without_its_library(folder: Path) -> Path:
    library = compile_with_library(folder, "libhelper.so.1")
    shutil.rmtree(folder / "vendor")
    return library


def compile_with_too_new_library(folder: Path) -> Path:
    compile_with_library(folder, "libm.so.6", "GLIBC_2.99")
    source = "int helper(void); int other(void) { return helper(); }"
    library = compile_library(folder / "own", "libown.so.1", f"{folder}/vendor/libm.so.6", source=source)
    return compile_template(folder, "metrics", "mine", library, f"-Wl,-rpath,{folder}/own")


OTHER_MACHINE = b"\xb7" if os.uname().machine == "x86_64" else b"\x3e"
REFUSALS: dict[str, Callable[[Path], Path]] = {
    "mine.so needs GLIBC_2.99 of libm.so.6": lambda at: compile_with_library(at, "libm.so.6", "GLIBC_2.99"),
    "libown.so.1 needs GLIBC_2.99": compile_with_too_new_library,
    "needs GLIBC_ABI_NEW of libm.so.6": lambda at: compile_with_library(at, "libm.so.6", "GLIBC_ABI_NEW"),
    "needs GLIBCXX_3.4.100": lambda at: compile_with_library(at, "libstdc++.so.6", "GLIBCXX_3.4.100"),
    "conflicts with the stock image's own libz.so.1": lambda at: compile_with_library(at, "libz.so.1"),
    "needs libhelper.so.1, which is not installed": compile_without_its_library,
    "libnss_files.so.2, which the stock image lacks": lambda at: compile_template(
        at, "metrics", "mine", "-l:libnss_files.so.2"
    ),
    "undefined symbol: helper": lambda at: compile_template(at, "metrics", "mine", **CALLS_HELPER),
    "uses zlibVersion without linking": lambda at: compile_template(
        at, "metrics", "mine", "-Dhelper=zlibVersion", **CALLS_HELPER
    ),
    "architecture is": lambda at: compile_and_patch(at, rb"\A(.{18}).", rb"\1" + OTHER_MACHINE),
    "ABI 1.99": lambda at: compile_template(at, "metrics", "mine", "-DKW_PLUGIN_ABI_MINOR=99"),
    "ABI 2.0": lambda at: compile_and_patch(at, rb"abi=1\.0;", b"abi=2.0;"),
    "version '../1' cannot name": lambda at: compile_template(at, "metrics", "mine", **{'"0.1.0"': '"../1"'}),
    "not a shared library": lambda _: paths.ROOT / "README.md",
    "neither a CMakeLists.txt nor a Cargo.toml": lambda at: at,
    "no such library or directory": lambda at: at / "absent",
}


@pytest.mark.parametrize("reason", REFUSALS)
def test_a_plugin_that_the_stock_image_cannot_load_is_refused(tmp_path: Path, reason: str) -> None:
    result = package(REFUSALS[reason](tmp_path), tmp_path / "dist")

    assert result["result"] == "not_applied" and reason in result["error"], result
    assert list(tmp_path.glob("dist/*")) == []


@pytest.mark.parametrize(
    "command",
    ["plugin build", "plugin dev", "plugin test a.so --list", "dist verify .", "demo", "test-server"],
)
def test_a_command_without_json_refuses_it(tmp_path: Path, command: str) -> None:
    code, text = run(tmp_path, "keywayctl", *command.split(), "-w", "json")

    assert code != 0 and "has no JSON output" in text, text
