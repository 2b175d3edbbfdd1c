# SPDX-License-Identifier: Apache-2.0
"""What programs and libraries need of others."""

import os
import pathlib
import re
import struct
import subprocess
import sys

import lock
from spec import Refused

PT_DYNAMIC = 2
RUN_PATHS = (15, 29)  # DT_RPATH, DT_RUNPATH
# They belong to the dynamic linker of the system, and work with no other one.
GLIBC = re.compile(r"(ld-linux.*|lib(c|m|dl|rt|pthread|resolv|util|anl|mvec|nss_\w+))\.so[.\d]*")
COMPILER_RUNTIME = ("libstdc++.", "libgcc.", "libgcc_s.")
# A line of ldd is "NAME => PATH (ADDRESS)" or "PATH (ADDRESS)". The path may be relative, or contain spaces.
LISTED_LIBRARY = re.compile(r"(?m)^\t(?!linux-(?:vdso|gate))(?:.*? => )?(.+) \(0x[0-9a-f]+\)$")
# The Debian package of keywayctl has the compiler's runtime libraries here, because the system's are too old.
PACKAGED_RUNTIME = pathlib.Path(sys.argv[0]).absolute().parent / "../../../runtime/keywayctl"


def run(*command, **options):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)
    if done.returncode != 0:
        raise Refused(f"{' '.join(str(word) for word in command)}:\n{done.stdout}{done.stderr}".rstrip())
    return done.stdout


def isolate_environment(home, *kept):
    """Returns the environment of a program under test. Any other variable could name a real cluster, bucket or socket."""
    inherited = {name: os.environ[name] for name in ("PATH", "TMPDIR", *kept) if name in os.environ}
    return inherited | {"HOME": str(home)}


def list_search_path() -> list[str]:
    """Returns the directories of LD_LIBRARY_PATH in a form that is valid in any working directory."""
    text = os.environ.get("LD_LIBRARY_PATH")
    entries = re.split("[:;]", text) if text else []
    return [entry if entry.startswith("$") else str(pathlib.Path(entry).absolute()) for entry in entries]


def link_compiler_runtime(folder: pathlib.Path) -> None:
    """Fills `folder` with links to the compiler's runtime libraries of a node, or else to those in LD_LIBRARY_PATH."""
    for directory in map(pathlib.Path, filter(os.path.isdir, [PACKAGED_RUNTIME, *list_search_path()])):
        for prefix in COMPILER_RUNTIME:
            for file in directory.glob(f"{prefix}so*"):
                if not (folder / file.name).is_symlink():
                    (folder / file.name).symlink_to(file)


def find_runtime_variables() -> dict[str, str]:
    """Returns the variables with which ldd finds the compiler's runtime libraries that a node would use."""
    if not PACKAGED_RUNTIME.is_dir():
        return {}
    folders = [str(PACKAGED_RUNTIME.resolve()), os.environ.get("LD_LIBRARY_PATH")]
    return {"LD_LIBRARY_PATH": ":".join(filter(None, folders))}


def needed_libraries(programs, **environment):
    """What these files need, and that in turn: name -> file of this machine; then the same of glibc."""
    found = {}
    environment = find_runtime_variables() | environment
    for program in programs:
        listing = run("ldd", program, env={**os.environ, "LD_PRELOAD": "", **environment})
        if missing := re.findall(r"(\S+) => not found", listing):
            raise Refused(
                f"{program} needs {', '.join(missing)}, which is not installed: install the library, or "
                "link it statically"
            )
        for path in (pathlib.Path(text).absolute() for text in LISTED_LIBRARY.findall(listing)):
            other = found.setdefault(path.name, path)
            if other != path and other.resolve() != path.resolve() and lock.digest(other) != lock.digest(path):
                raise Refused(
                    f"{program} needs {path}, and another file needs {other}: a node can load only one "
                    f"{path.name}. Build the plugins against the same version, or link it statically"
                )
    own = {name: path for name, path in sorted(found.items()) if GLIBC.fullmatch(name)}
    return {name: path for name, path in sorted(found.items()) if name not in own}, own


def find_loaded(name):
    """The file of a library that no program is linked with: some load it by its name when they need it."""
    found, _ = needed_libraries([sys.executable], LD_PRELOAD=name)
    if name not in found:
        raise Refused(f"the distribution needs {name}, which is not installed: install its package")
    return found[name]


def glibc_of(file):
    """The version of glibc that a file needs, as it stands among its names."""
    versions = re.findall(rb"\0GLIBC_(\d+)\.(\d+)(?=[\0.])", file.read_bytes())
    return max(((int(major), int(minor)) for major, minor in versions), default=(2, 0))


def drop_run_path(file):
    """Takes the folders of this machine out of a library, where it would look for others before ../lib."""
    data = bytearray(file.read_bytes())
    (headers,), (header_bytes, count) = (
        struct.unpack_from("<Q", data, 32), struct.unpack_from("<HH", data, 54)
    )  # fmt: skip
    for header in range(headers, headers + header_bytes * count, header_bytes):
        kind, begin, size = struct.unpack_from("<I4xQ16xQ", data, header)
        if kind != PT_DYNAMIC:
            continue
        entries = [bytes(data[at : at + 16]) for at in range(begin, begin + size, 16)]
        kept = [entry for entry in entries if entry[0] not in RUN_PATHS or any(entry[1:8])]
        data[begin : begin + size] = b"".join(kept).ljust(size, b"\0")
    file.write_bytes(data)
