# SPDX-License-Identifier: Apache-2.0
"""Links the portable executable: all programs and plugins in one file, for the older glibc of a sysroot.

Like static.py, it uses the objects of the ordinary build. docs/adr/0043-one-portable-executable.md has the reasons.
"""

import tempfile
from collections.abc import Sequence
from pathlib import Path

import elf
import static
from spec import Refused

PROGRAMS = ["keywayd", "keywayctl", "keyway-etcd"]
REGISTER_PLUGINS = "_ZN6keyway21RegisterStaticPluginsEv"
OPERATORS_NEW = "_Zn[wa]m*"  # keywayd replaces them for the whole process.
# keywayd replaces this function too (host/system/libc_hooks.h), and third-party plugins must find it.
THREAD_HOOK = "pthread_create"
C_FLAGS = ["-O2", "-fPIE", "-Wall", "-Wextra", "-Werror", "-fstack-protector-strong", "-fcf-protection=full"]
LINK_FLAGS = "-Wl,-z,relro,-z,now,-z,noexecstack,--build-id"
GLIBC_LIBRARIES = ["-lpthread", "-ldl", "-lrt", "-lresolv"]


def merge_objects(build: Path, file: str, registration: list[Path], target: Path) -> None:
    """Merges Keyway's own code of a program or a plugin into one object."""
    words = static.link_words(build, file)
    objects = [word for word in words if word.endswith(".o") and "/keywayd.dir/" not in word]
    archives = ["--start-group", *(word for word in words if word.endswith(".a")), "--end-group"]
    elf.run(
        "ld", "-r", "--force-group-allocation", *objects, *registration, *archives, "-o", target, cwd=build
    )


def hide_symbols(file: Path, visible: list[str]) -> None:
    """Programs and plugins have different classes of the same name, which the linker must not merge."""
    symbols = (line.split() for line in elf.run("nm", "--portability", file).splitlines())
    # objcopy cannot hide a symbol that is unique in the process.
    elf.run("objcopy", *(f"--weaken-symbol={name}" for name, kind, *_ in symbols if kind == "u"), file)
    elf.run("objcopy", "--wildcard", *(f"--keep-global-symbol={name}" for name in visible), file)


def prepare_programs(source: Path, build: Path, plugins: list[str], folder: Path, *flags: str) -> list[Path]:
    """Returns main() and one object for each program, in which only the entries are visible. `flags` are for main.c."""
    main, registration = folder / "main.o", folder / "registration.o"
    elf.run("cc", *C_FLAGS, *flags, "-c", source / "packaging/portable/main.c", "-o", main)
    words = ["-std=c++23", "-fPIE", "-fcf-protection=full", f"-I{source}", f"-I{source}/sdk/include"]
    elf.run("c++", *words, "-xc++", "-c", "-", "-o", registration, input=static.registration(source, plugins))
    objects = {name: folder / f"{name}.o" for name in PROGRAMS}
    for name, file in objects.items():
        identifier = name.replace("-", "_")
        merge_objects(build, f"bin/{name}", [registration], file)
        entries = {"main": f"kw_main_{identifier}", REGISTER_PLUGINS: f"kw_register_{identifier}"}
        hide_symbols(file, [*entries, OPERATORS_NEW, THREAD_HOOK])
        elf.run("objcopy", *(f"--redefine-sym={old}={new}" for old, new in entries.items()), file)
    return [main, *objects.values()]


def prepare_plugins(build: Path, plugins: list[str], folder: Path) -> list[Path]:
    """Returns one object for each plugin, in which only the entry is visible."""
    objects = {name: folder / f"{name}.o" for name in plugins}
    for name, file in objects.items():
        merge_objects(build, f"lib/keyway/plugins/{name}.so", [], file)
        hide_symbols(file, ["kw_plugin_entry_" + name.replace("-", "_")])
    return list(objects.values())


def find_archives(build: Path, plugins: list[str]) -> list[Path]:
    """Returns the static libraries of this machine that the programs and these plugins need."""
    files = [*(f"bin/{name}" for name in PROGRAMS), *(f"lib/keyway/plugins/{name}.so" for name in plugins)]
    libraries: list[Path] = static.find_libraries(build, files)
    if shared := [path.name for path in libraries if path.suffix != ".a"]:
        raise Refused(
            f"{', '.join(shared)} cannot be linked statically: install its .a file, or leave out its plugin"
        )
    return libraries


def prepare_archives(libraries: list[Path], folder: Path) -> list[Path]:
    """Lets RocksDB call pthread_cond_timedwait(). Its port::CondVar never meets pthread_cond_clockwait()."""
    copies = {path: folder / path.name for path in libraries if path.name == "librocksdb.a"}
    for path, copy in copies.items():
        elf.run("objcopy", "--redefine-sym=pthread_cond_timedwait=__real_pthread_cond_timedwait", path, copy)
    return [copies.get(path, path) for path in libraries]


def link_with_sysroot(
    source: Path, sysroot: Path, inputs: list[Path], target: Path, exports: Sequence[str] = ()
) -> None:
    """Links objects and archives that were compiled for this machine's glibc against that of `sysroot`.

    An executable with `exports` loads its plugins from a directory tree, and finds their libraries in that tree too.
    """
    libraries = sysroot / "usr/lib64"
    if not (libraries / "libc.so").exists():
        raise Refused(
            f"[dist] sysroot: {libraries}/libc.so does not exist: name a root with glibc's development files"
        )
    with tempfile.TemporaryDirectory() as folder:
        backports, script = Path(folder, "backports.o"), Path(folder, "exports")
        elf.run("cc", *C_FLAGS, "-c", source / "packaging/portable/glibc_backports.c", "-o", backports)
        # The system's libcurl and third-party plugins must use the system's libraries, and not the copies in this file.
        exported = "".join(f"{name}; " for name in dict.fromkeys([*exports, THREAD_HOOK]))
        script.write_text(f"{{ global: {exported}local: *; }};")
        flags = [
            f"--sysroot={sysroot}",
            f"-B{libraries}",
            f"-L{libraries}",
            "-static-libstdc++",
            "-static-libgcc",
        ]
        flags += ["-pie", LINK_FLAGS, f"-Wl,--export-dynamic,--version-script={script}"]
        if exports:
            flags += ["-Wl,--disable-new-dtags,-rpath,$ORIGIN/../lib"]
        flags += ["-Wl,--wrap=pthread_cond_timedwait"]  # glibc_backports.c explains this.
        # Before glibc 2.34, a program that loads libpthread late or never gets mutexes that do nothing.
        system = ["-Wl,--no-as-needed", *GLIBC_LIBRARIES]
        elf.run(
            "c++", *flags, backports, "-Wl,--start-group", *inputs, "-Wl,--end-group", *system, "-o", target
        )


def link(source: Path, build: Path, plugins: list[str], sysroot: Path, target: Path) -> dict[str, Path]:
    """Links the small archive's executable. Returns the static libraries of this machine that it contains, by name."""
    libraries = find_archives(build, plugins)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        inputs = prepare_programs(source, build, plugins, folder, "-DKW_STANDALONE")
        inputs += [*prepare_plugins(build, plugins, folder), *prepare_archives(libraries, folder)]
        link_with_sysroot(source, sysroot, inputs, target)
    return {path.name: path for path in [*libraries, *static.find_runtime_archives("c++")]}
