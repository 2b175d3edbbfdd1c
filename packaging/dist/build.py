# SPDX-License-Identifier: Apache-2.0
"""Puts a distribution together: see docs/extend/distribution.md. cli.py calls it."""

import os
import pathlib
import shutil
import sys
import tempfile
import tomllib

import chart_needs
import configuration
import elf
import formats
import image
import lock
import ports
import sbom
import sources
import symbols
import tree
import trial
from outputs import Outputs
from spec import PORTABLE_FORMATS, Refused


def refuse_missing_tools(spec):
    """Named all at once, before anything is done."""
    is_there = {"binutils": shutil.which("strip")}
    if "tar.zst" in spec.dist.formats:
        is_there["zstd"] = shutil.which("zstd")
    if "deb" in spec.dist.formats:
        is_there["dpkg"] = shutil.which("dpkg-deb")
    if any(plugin.choose_conformance(spec.checks) != "off" for plugin in spec.plugins if not plugin.is_of_base):
        is_there["keyway-dev"] = (tree.PREFIX / "bin/keyway-plugin-test").exists()
    if missing := [package for package in is_there if not is_there[package]]:
        raise Refused(f"this build needs the Debian package {' and '.join(missing)}: install it")


def build(spec, output, is_locked):
    refuse_missing_tools(spec)
    # What is the same has the same bytes, whenever it is made.
    time = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
    name = f"{spec.dist.name}-{spec.dist.version}"
    output.mkdir(parents=True, exist_ok=True)
    refuse_strangers(spec, output / name)
    # Cargo obeys the configuration files of all directories above a project, and any user can put one into /tmp.
    parent = sources.find_cache("builds") if any(plugin.git or plugin.url for plugin in spec.plugins) else None
    with tempfile.TemporaryDirectory(dir=output) as folder, tempfile.TemporaryDirectory(dir=parent) as builds:
        root = pathlib.Path(folder) / name
        root.mkdir()
        if spec.reduced_config:
            spec.dist.config = str(pathlib.Path(builds, "keyway.toml").absolute())
            pathlib.Path(spec.dist.config).write_text(spec.reduced_config, encoding="utf-8")
        kept = spec.file.parent / "dist.lock"
        sources.build_all(spec, pathlib.Path(builds), lock.read(kept) if is_locked else None)
        plugins, libraries = tree.compose(spec, root)
        version, abi = tree.keywayd_version()
        about = {
            "name": spec.dist.name,
            "version": spec.dist.version,
            "link": spec.dist.link,
            "keyway": version,
            "abi": abi,
            "glibc": tree.check_glibc(root, spec.dist.glibc),
        }
        listed = sbom.write(root, about, plugins, libraries, spec.crates, time)
        text = lock.write(root, about, plugins, listed)
        if is_locked:
            lock.compare(kept, text)
        verify(spec, root, about, plugins)
        report_glibc(root, about, plugins)
        made = pack(spec, root, about, {item["package"] for item in listed} - {""}, time)
        refuse_strangers(spec, output / name)  # Files may have been added during the build.
        outputs = Outputs()
        for result in made:
            outputs.publish(result, output)
        symbols.publish(root, output, outputs)
        outputs.write_text(kept, text)
        report_ports(spec)
    for warning in chart_needs.list_warnings(spec):
        print(f"Warning: {warning}", file=sys.stderr)
    return outputs


def verify(spec, root, about, plugins):
    """Validates the configuration, runs the smoke test, and reports what they have and have not covered."""
    file = spec.path(spec.dist.config)
    shown = "the stock configuration without the removed plugins" if spec.reduced_config else file
    passed = [f"{shown} has valid sections and options, and its plugins load"]
    skipped = configuration.check(spec, root, file)
    if isinstance(spec.checks.smoke, str) and spec.checks.smoke:
        file = spec.path(spec.checks.smoke)
        configuration.check(spec, root, file)
    if spec.checks.smoke:
        tried, untried = trial.run(spec, root, file, about, plugins)
        passed, skipped = passed + tried, skipped + untried
    else:
        skipped.append("a start of the programs, because [checks] smoke is false")
    for reason, names in spec.unchecked.items():
        skipped.append(f"the conformance of {', '.join(names)}, because {reason}")
    for name, found in spec.crates.items():
        if found and name not in spec.origins:
            skipped.append(f"all crates of {name} and their licenses: give its sources with path instead of file")
    report("Verified", passed)
    report("Not verified", skipped)


def report(heading, lines):
    print("\n  ".join([f"{heading}:", *lines]), file=sys.stderr)


def report_glibc(root, about, plugins):
    programs = list(root.glob("bin/*"))
    libraries, _ = elf.needed_libraries(programs)
    groups = {".".join(map(str, max(map(elf.glibc_of, [*programs, *libraries.values()])))): ["the programs"]}
    for plugin in plugins:
        if "glibc" in plugin:  # Otherwise it is a part of the programs.
            groups.setdefault(plugin["glibc"], []).append(plugin["id"])
    lines = [f"glibc {version}: {', '.join(names)}" for version, names in groups.items()]
    report(f"Needs glibc {about['glibc']} or newer", lines)


def report_ports(spec):
    text, config = configuration.read(spec.path(spec.dist.config))
    report("Listens on", ports.describe(spec, config))
    if "oci" in spec.dist.formats:
        report("The image listens on", ports.describe_opened(spec, tomllib.loads(image.listen_everywhere(text))))


def refuse_strangers(spec, target):
    """Somebody may run a node from an older result, and have its data or his own configuration there."""
    if "dir" in spec.dist.formats and (found := lock.strangers(target)):
        raise Refused(
            f"cannot replace {target}: {found[0]} was not built by `dist build` or has changed since "
            f"({len(found)} such files). Move these files away, or choose another directory with --output"
        )


def pack(spec, root, about, packages, time):
    """Returns the result of each format. Those other than `root` are written beside it."""
    made = []
    for form in dict.fromkeys(spec.dist.formats):
        target = root if form == "dir" else root.with_name(f"{root.name}.{form}")
        if form == "tar.zst":
            formats.tar_zst(root, target, time)
        elif form in PORTABLE_FORMATS:
            target = target.with_name(f"{root.name}-linux-amd64{'-' if spec.is_complete else '.'}{form}")
            formats.pack_portable(spec, root, target, time)
        elif form == "deb":
            formats.deb(spec, root, target, about["glibc"], time)
        elif form == "oci":
            target = target.with_name(f"{root.name}-image.tar")
            formats.oci(spec, root, target, packages, time)
        made.append(target)
    return made
