#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares the headers with those of each release (history/): what a plugin was built with goes on working.

  tests/abi/promise/promise.py              fails for what breaks plugins, and for additions without a higher minor
  tests/abi/promise/promise.py --release    records the headers of a new ABI version, with the helpers, templates and
                                  examples that plugins are built from. A recorded version never changes
  tests/abi/promise/promise.py --record     another name for --release

The types are compared by abidiff, in two libraries that reach all of them.
"""
import argparse
import pathlib
import re
import subprocess
import sys
import tempfile

import sdk_history

HERE = pathlib.Path(__file__).resolve().parent
SDK = HERE.parents[2] / "sdk"
TODAY = SDK / "include"
HISTORY = sdk_history.HISTORY

# What abidiff says of a type that goes on working: it has grown at its end (else offsets have changed, too),
# has more constants, or a use for a reserved field.
ADDITIONS = [r"'.*', at offset \d+", r"'\S+' value '\d+'", r"name of '\S+::reserved' changed to"]
# What says nothing. Enums without a name are numbered, and the last constant of some is their count.
NOISE = [r"$", r"(Leaf|Changed|Removed/Changed).* summary:", r"\d+ (Added|Removed) functions?:",
         r"details were", r"type size (changed|hasn't changed)",
         r"\d+ (data member|enumerator) (insertion|change)s?:",
         r"there are data member changes:", r"'\S+_END' from value '\d+' to '\d+'",
         r"type name changed from '__anonymous_enum__\d*' to '__anonymous_enum__"]  # fmt: skip


def text_of(header):
    return re.sub(r"/\*.*?\*/", " ", header.read_text(), flags=re.S)


def headers(include):
    return sorted(include.glob("keyway/*.h"))


def macros(include):
    """Constants of the preprocessor, which no library shows."""
    pairs = [pair for header in headers(include)
             for pair in re.findall(r"^#define (KW_\w+) ([^\n\\]+)$", text_of(header), re.M)]
    return {name: value.strip() for name, value in pairs if not name.endswith("_") and name != "KW_ABI_MINOR"}


def version(include):
    text = text_of(include / "keyway" / "abi.h")
    return tuple(int(re.search(rf"#define KW_ABI_{part} (\d+)", text)[1]) for part in ("MAJOR", "MINOR"))


def witness(include, folder):
    """A library with one function for each struct, and for each enum by its first constant."""
    includes = [f"#include <keyway/{header.name}>" for header in headers(include)]
    command = ["g++", "-std=c++20", "-E", "-P", f"-I{include}", "-xc++", "-"]
    text = subprocess.run(command, input="\n".join(includes), check=True, capture_output=True, text=True).stdout
    structs = re.findall(r"struct (kw_\w+)\s*\{", text)
    enums = re.findall(r"enum\s*\{\s*(KW_\w+)", text)
    lines = includes + [f'extern "C" void witness_{name}({name} *) {{}}' for name in structs]
    lines += [f'extern "C" void witness_{name}(decltype({name}) *) {{}}' for name in enums]
    source, library = folder / "witness.cc", folder / "witness.so"
    folder.mkdir()
    source.write_text("\n".join(lines) + "\n")
    command = ["g++", "-std=c++20", "-g", "-shared", "-fPIC", f"-I{include}", source, "-o", library]
    subprocess.run(command, check=True)
    return library


def compare(old, new):
    """What breaks plugins that were built with `old`, and what is new."""
    with tempfile.TemporaryDirectory() as folder:
        libraries = [witness(old, pathlib.Path(folder) / "old"), witness(new, pathlib.Path(folder) / "new")]
        command = ["abidiff", "--leaf-changes-only", "--harmless", *libraries]
        done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode & 3:
        sys.exit(f"abidiff failed: {done.stderr}")
    headed = r"struct (kw_\w+) \{\s*(?:uint32_t size|kw_request req)\b"  # A request's head has the size of the whole.
    may_grow = {name for header in headers(old) for name in re.findall(headed, text_of(header))}
    breaks, additions, subject = [], [], ""
    for line in map(str.strip, done.stdout.splitlines()):
        if changed := re.match(r"'(?:struct|enum) (\S+|\{.*\}) at .* changed:$", line):
            subject = changed[1]
        elif gone := re.match(r"\[D\] .*\{witness_(\w+)\}", line):
            breaks.append(f"{gone[1]}: is gone")
        elif added := re.match(r"\[A\] .*\{witness_(\w+)\}", line):
            additions.append(f"{added[1]}: is new")
        elif line.startswith("type size changed") and subject.startswith("kw_") and subject not in may_grow:
            breaks.append(f"{subject}: {line}, and it does not begin with its size")
        elif any(re.match(known, line) for known in ADDITIONS):
            additions.append(f"{subject}: {line}")
        elif not any(re.match(known, line) for known in NOISE):
            breaks.append(f"{subject}: {line}")
    then, now = macros(old), macros(new)
    changed = [name for name in then if now.get(name) != then[name]]
    breaks += [f"{name}: was {then[name]}, is {now.get(name, 'gone')}" for name in changed]
    additions += [f"{name}: is new" for name in now if name not in then]
    return breaks, additions


def check():
    releases = sdk_history.list_releases()
    if not releases:
        sys.exit(f"{HISTORY} is empty")
    sdk_history.check()
    faults = []
    for release in releases:
        with tempfile.TemporaryDirectory() as folder:
            include = sdk_history.check_out(release, pathlib.Path(folder)) / "include"
            breaks, additions = compare(include, TODAY)
            released = version(include)
        what = f"ABI {release}"
        faults += [f"breaks plugins built for {what}: {line}" for line in breaks]
        if additions and version(TODAY) <= released:
            faults += [f"is new since {what}: {line}" for line in additions]
            faults.append("additions need a higher KW_ABI_MINOR in keyway/abi.h")
    if faults:
        sys.exit("\n".join(faults))
    print("goes on working:", ", ".join(releases))


def record():
    release = ".".join(map(str, version(TODAY)))
    if release in sdk_history.list_releases():
        sys.exit(f"ABI {release} is released: it never changes")
    sdk_history.write_manifest(release, SDK)
    sdk_history.freeze()


def main():
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=formatter)
    parser.add_argument("--record", action="store_true")
    parser.add_argument("--release", action="store_true")
    options = parser.parse_args()
    if options.record or options.release:
        record()
    else:
        check()


main()
