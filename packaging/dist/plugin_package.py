# SPDX-License-Identifier: Apache-2.0
"""Turns one plugin into an archive and a container image, for `keywayctl plugin package`.

A package is laid out like a distribution, so that `keywayctl dist verify` checks it:

    lib/ID.so        the plugin; it looks for libraries in its own directory first
    lib/             every library that it needs, except those of the stock image
    share/keyway/    dist.lock, sbom.spdx.json, licenses/

The hash of the package is that of dist.lock. The image has the package in /plugin, and plugin_installer.c as /install.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import crates
import elf
import formats
import image
import lock
import projects
import run_path
import sbom
import sources
import stock_image
import symbols
import tree
from outputs import Outputs
from spec import Refused

import build

Manifest = dict[str, Any]

INSTALLER_FLAGS = [
    "-O1",
    "-ffreestanding",
    "-fno-stack-protector",
    "-fno-pie",
    "-no-pie",
    "-nostdlib",
    "-static",
]
INSTALLER_FLAGS += ["-s", "-Wl,--entry=InstallPackage,-z,noexecstack"]
# The ID names files and an image, and the version is a part of file names and of the image's tag.
NAME_RULES = {
    "id": (
        r"(?=.{1,64}$)[a-z0-9]+(([._]|-+)[a-z0-9]+)*",
        "up to 64 lowercase letters and digits, with '-', '.' or '_' between them",
    ),
    "version": (r"[A-Za-z0-9][A-Za-z0-9._+~-]{0,63}", "up to 64 letters, digits, '.', '_', '+', '~' and '-'"),
}


def find_library(given: Path, folder: Path) -> Path:
    """Returns the plugin's library. A directory of sources is built in `folder`."""
    if given.is_file():
        return given.absolute()
    if not given.is_dir():
        raise Refused(
            "no such library or directory: give a plugin's library, or the directory of its sources"
        )
    if not sources.is_project(given):
        raise Refused(
            "the directory has neither a CMakeLists.txt nor a Cargo.toml: give the plugin's directory"
        )
    built = sources.build_libraries("the plugin", given.resolve(), given.resolve(), folder)
    if len(built) > 1:
        raise Refused(
            f"the project builds the plugins {', '.join(built)}: run `keywayctl plugin build`, and package "
            "each library that it prints"
        )
    return next(iter(built.values()))


def read_manifest(library: Path) -> Manifest:
    stock_image.check_architecture(library)
    manifest: Manifest = tree.inspect_plugin(library)
    for key, (form, expected) in NAME_RULES.items():
        if not re.fullmatch(form, manifest[key]):
            raise Refused(f"the plugin's {key} {manifest[key]!r} cannot name an image: use {expected}")
    return manifest


def check_loading(file: Path, options: list[str]) -> None:
    """Loads the packaged plugin. ldd finds the symbols that only the libraries of keywayctl itself would supply."""
    with tempfile.TemporaryDirectory() as runtime:
        # A node lacks the author's LD_LIBRARY_PATH, which would hide a library that is missing from the package.
        elf.link_compiler_runtime(Path(runtime))
        flags = [f"--option={one}" for one in options]
        done = tree.keywayctl("plugin", "check", file.absolute(), *flags, search_path=[runtime])
        if done.returncode != 0:
            wrong = re.findall(r"^wrong *(.*)", done.stdout, re.MULTILINE)
            raise Refused("\n".join(["a node could not load the plugin:", *wrong, done.stderr]).rstrip())
        environment = {**os.environ, "LD_PRELOAD": "", "LC_ALL": "C", "LD_LIBRARY_PATH": runtime}
        listed = subprocess.run(
            ["ldd", "-r", file], capture_output=True, text=True, env=environment, check=False
        )
    if undefined := re.findall(r"undefined symbol: ([^\s,]+)", listed.stdout + listed.stderr):
        raise Refused(f"the plugin uses {undefined[0]} without linking its library: link with -Wl,-z,defs")


def lay_out(library: Path, manifest: Manifest, libraries: dict[str, Path], root: Path) -> Path:
    """Fills lib/, and returns the plugin's file in it."""
    packaged = root / "lib" / f"{manifest['id']}.so"
    if packaged.name in libraries:
        raise Refused(f"the plugin needs a library with its own name, {packaged.name}: rename that library")
    tree.copy(library, packaged, executable=True)
    symbols.strip(packaged, root)
    elf.drop_run_path(packaged)
    if libraries:
        run_path.set_to_origin(packaged)
    for name, path in libraries.items():
        tree.copy(path, root / "lib" / name)
        elf.drop_run_path(root / "lib" / name)
    return packaged


def add_licenses(given: Path, root: Path, plugin: str, libraries: list[dict[str, str]]) -> list[str]:
    """Copies the project's licenses beside those of sbom.write(). Returns a warning for each missing license."""
    folder = root / "share/keyway/licenses"
    files = projects.list_licenses(given) if given.is_dir() else []
    for file in files:
        tree.copy(file, folder / "plugins" / plugin / file.relative_to(given))
    warnings = []
    if not files:
        action = (
            "add a LICENSE file to its project"
            if given.is_dir()
            else "package its project's directory, with a LICENSE file"
        )
        warnings.append(f"the package has no license text for {plugin}: {action}")
    for library in libraries:
        if not library["package"] or not (folder / library["package"]).stat().st_size:
            warnings.append(
                f"the license of the bundled {library['name']} is unknown: check that you may distribute it, "
                "and put its license into the project's directory LICENSES"
            )
    return warnings


def compile_installer(root: Path, target: Path) -> None:
    def quote(prefix: str, path: Path) -> str:
        return '"' + "".join(f"\\{byte:03o}" for byte in os.fsencode(prefix / path.relative_to(root))) + '"'

    paths = sorted(root.rglob("*"))
    directories = [quote("/target", path) for path in paths if path.is_dir()]
    files = [quote(prefix, path) for path in paths if path.is_file() for prefix in ("/plugin", "/target")]
    text = Path(__file__).with_name("plugin_installer.c").read_text()
    for name, items in {"kDirectories": directories, "kFiles": files}.items():
        text += f"const char* const {name}[] = {{{', '.join(items)}, 0}};\n"
    elf.run("cc", *INSTALLER_FLAGS, "-xc", "-", "-o", target, input=text)


def pack(root: Path, fields: dict[str, str], time: int) -> list[Path]:
    """Writes the archive and the image beside `root`."""
    archive = root.with_name(f"{root.name}-linux-{fields['architecture']}.tar.gz")
    with formats.open_compressed(archive, time) as stream:
        formats.write_tar(root, stream, time)
    files, image_file = root.with_name("image"), root.with_name(f"{root.name}-image.tar")
    shutil.copytree(root, files / "plugin")
    compile_installer(root, files / "install")
    labels = {f"io.keyway.plugin.{key}": fields[key] for key in ("id", "abi", "sha256")}
    settings = {"Entrypoint": ["/install"], "User": f"{image.USER}:{image.USER}", "Labels": labels}
    image.write(image_file, files, image.Name(fields["id"], fields["version"]), settings, time)
    return [archive, image_file]


def report(about: dict[str, str], libraries: stock_image.Libraries) -> None:
    passed = [f"the packaged plugin loads, and fits Keyway {about['keyway']}"]
    passed.append("the stock image has the libraries and symbol versions that the package leaves out")
    skipped = ["the plugin's behavior: run `keywayctl plugin test`"]
    if others := [name for name in libraries.provided if not name.startswith(elf.COMPILER_RUNTIME)]:
        skipped.append(f"functions without a symbol version in the stock image's {', '.join(others)}")
    build.report("Verified", passed)
    build.report("Not verified", skipped)
    if libraries.bundled:
        build.report("Contains", libraries.bundled)
    build.report(
        "Outside the image, the machine needs", [f"glibc {about['glibc']} or newer", *libraries.provided]
    )


def package(given: Path, output: Path, options: list[str]) -> Outputs:
    if missing := [
        name for tool, name in {"strip": "binutils", "cc": "gcc"}.items() if not shutil.which(tool)
    ]:
        raise Refused(f"packaging needs the Debian package {' and '.join(missing)}: install it")
    time = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
    with tempfile.TemporaryDirectory() as builds:
        library = find_library(given, Path(builds).resolve())
        manifest = read_manifest(library)
        libraries = stock_image.sort_libraries(library)
        output.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=output) as folder:
            root = Path(folder, f"{manifest['id']}-{manifest['version']}")
            check_loading(lay_out(library, manifest, libraries.bundled, root), options)
            about = {"name": manifest["id"], "version": manifest["version"], "keyway": tree.read_release()}
            about |= {"abi": manifest["abi"], "architecture": image.find_architecture()}
            about["glibc"] = tree.check_glibc(root, "")
            plugins = [{key: manifest[key] for key in tree.MANIFEST_KEYS}]
            found = {manifest["id"]: crates.list_crates(library, given.resolve() if given.is_dir() else None)}
            listed = sbom.write(root, about, plugins, libraries.bundled, found, time, has_programs=False)
            warnings = add_licenses(given, root, manifest["id"], listed)
            lock.write(root, about, plugins, listed)
            fields = {"id": manifest["id"]} | {key: about[key] for key in ("version", "abi", "architecture")}
            outputs = Outputs(fields=fields | {"sha256": lock.digest(root / lock.PLACE)})
            for file in pack(root, outputs.fields, time):
                outputs.publish(file, output)
            symbols.publish(root, output, outputs)
    report(about, libraries)
    for warning in warnings:
        print(f"Warning: {warning}", file=sys.stderr)
    return outputs
