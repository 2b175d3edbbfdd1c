# SPDX-License-Identifier: Apache-2.0
"""Links and lays out the complete archive: an installation with all plugins, the SDK, the validator and `dist build`.

Debian's static libraries cannot be linked into a shared library, so the plugins' code is in the executables. Each plugin's
file has its manifest, and an entry that calls that code. docs/adr/0046-the-complete-archive.md has the reasons.
"""

import json
import shutil
import tempfile
from pathlib import Path

import archive_files
import elf
import portable
import static

VALIDATOR = "keyway-plugin-test"
LINKS = ["keywayctl", "keyway-etcd", "etcd", "etcdctl", "etcdutl"]  # Other names of keywayd.
NOTE_HEADER_BYTES = 20  # Three numbers and the owner's name: see KW_PLUGIN_MANIFEST.
EXPORT_FLAG = "-Wl,--export-dynamic-symbol="


def name_export(plugin: str) -> str:
    """Another keywayd reports this symbol as undefined, so its name says where the file belongs."""
    return "kw_complete_archive_plugin_" + plugin.replace("-", "_")


def compile_exports(plugins: list[str], target: Path) -> None:
    """The plugins' own entries are hidden symbols, which an executable cannot export."""
    entries = {name_export(plugin): "kw_plugin_entry_" + plugin.replace("-", "_") for plugin in plugins}
    text = "".join(
        f"const void* {entry}(void);\nconst void* {export}(void) {{ return {entry}(); }}\n"
        for export, entry in entries.items()
    )
    elf.run("cc", *portable.C_FLAGS, "-xc", "-c", "-", "-o", target, input=text)


def link_plugin_file(source: Path, original: Path, target: Path) -> None:
    """The result has the manifest of `original`, and needs no library."""
    elf.run("objcopy", "--output-target=binary", "--only-section=.note.keyway", original, target)
    manifest = target.read_bytes()[NOTE_HEADER_BYTES:].rstrip(b"\0").decode()
    flags = [f"-DMANIFEST={json.dumps(manifest)}", f"-DEXPORT={name_export(original.stem)}"]
    flags += [f"-I{source}/sdk/include", "-fPIC", "-shared", "-nostdlib", portable.LINK_FLAGS]
    elf.run("cc", *portable.C_FLAGS, *flags, source / "packaging/portable/plugin_file.c", "-o", target)


def link(source: Path, build: Path, plugins: list[str], sysroot: Path, folder: Path) -> dict[str, Path]:
    """Writes `portable`, the validator and the plugins' files to `folder`. Returns the static libraries in them, by name."""
    elf.run("cmake", "--build", build, "--target", VALIDATOR)
    words = static.link_words(build, f"bin/{VALIDATOR}")
    hooks = [word.removeprefix(EXPORT_FLAG) for word in words if word.startswith(EXPORT_FLAG)]
    exports = [name_export(plugin) for plugin in plugins]
    libraries = portable.find_archives(build, plugins)
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        compile_exports(plugins, work / "exports.o")
        shared = [work / "exports.o", *portable.prepare_plugins(build, plugins, work)]
        shared += portable.prepare_archives(libraries, work)
        programs = portable.prepare_programs(source, build, [], work)
        portable.link_with_sysroot(source, sysroot, [*programs, *shared], folder / "portable", exports)
        # The validator replaces functions of the C library, so it cannot share a file with the server.
        portable.merge_objects(build, f"bin/{VALIDATOR}", [], work / "validator.o")
        portable.hide_symbols(work / "validator.o", ["main", *hooks])
        inputs = [work / "validator.o", *shared]
        portable.link_with_sysroot(source, sysroot, inputs, folder / VALIDATOR, [*exports, *hooks])
    for plugin in plugins:
        link_plugin_file(source, build / f"lib/keyway/plugins/{plugin}.so", folder / f"{plugin}.so")
    libraries += [Path(word) for word in words if word.startswith("/") and word.endswith(".a")]
    return {path.name: path for path in [*libraries, *static.find_runtime_archives("c++")]}


def copy_licenses(root: Path, share: Path) -> None:
    """sbom.py lists each file PACKAGE_VERSION in every distribution that is built from the archive."""
    shutil.copytree(root / "share/keyway/licenses", share / "licenses")
    shutil.copy(root / "share/keyway/sbom.spdx.json", share)
    for package in json.loads((share / "sbom.spdx.json").read_text())["packages"]:
        is_of_validator = package["name"] == "libgtest-dev"
        if "externalRefs" in package and not is_of_validator:
            file = share / "licenses" / package["name"]
            file.rename(f"{file}_{package['versionInfo']}")


def lay_out(source: Path, root: Path, top: Path) -> None:
    """Copies the distribution in `root` to `top` without its lock, so that users can add plugins, and adds the tools."""
    share = top / "share/keyway"
    for component in ("sdk", "examples"):
        elf.run("cmake", "--install", source / "build", "--component", component, "--prefix", top)
    for manifest in top.glob("share/doc/keyway-dev/examples/*/Cargo.toml"):
        manifest.write_text(manifest.read_text().replace('"/usr/share/keyway/', '"../../../../keyway/'))
    for program in ("keywayd", VALIDATOR):
        shutil.copy(root / "bin" / program, top / "bin")
    for name in LINKS:
        (top / "bin" / name).symlink_to("keywayd")
    shutil.copytree(root / "lib/keyway", top / "lib/keyway")
    shutil.copytree(source / "packaging/dist", share / "dist", ignore=shutil.ignore_patterns("__*", "*.md"))
    (share / "debian").mkdir()
    for suffix in ("service", "postinst", "postrm"):
        shutil.copy(source / f"packaging/debian/keyway.{suffix}", share / "debian")
    shutil.copy(root / "share/keyway/dist.toml", share)
    shutil.copy(source / "packaging/keyway.toml", share)
    shutil.copy(root / "etc/keyway/keyway.toml", top)
    copy_licenses(root, share)
    archive_files.copy_all(source, top, archive_files.COMPLETE_PLACES)
