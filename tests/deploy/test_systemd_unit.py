# SPDX-License-Identifier: Apache-2.0
"""The systemd unit against the system calls and limits that a node needs."""

import functools
import re
import shutil
import subprocess

import pytest

from harness import paths

UNIT = (paths.ROOT / "packaging/debian/keyway.service").read_text()
# These functions of glibc use system calls with other names.
WRAPPERS = {"execv", "gethostname", "getpagesize", "syscall"}
# A node calls these only if root has started it.
ONLY_AS_ROOT = {"fchown", "fchownat", "setfsuid", "setgroups", "setuid"}


@functools.cache
def read_groups():
    text = subprocess.check_output(["systemd-analyze", "syscall-filter"], text=True)
    groups = re.findall(r"(?m)^(@\S+)\n((?: .*\n)+)", text)
    return {name: re.sub("#.*", "", members).split() for name, members in groups}


def list_system_calls(name):
    if not name.startswith("@"):
        return {name}
    return {call for member in read_groups()[name] for call in list_system_calls(member)}


def test_the_unit_allows_every_system_call_that_the_node_and_its_plugins_import():
    if paths.SANITIZED or shutil.which("systemd-analyze") is None:
        pytest.skip("this needs systemd and a release build")
    allowed = set()
    for denies, names in re.findall(r"(?m)^SystemCallFilter=(~?)(.*)", UNIT):
        calls = {call for name in names.split() for call in list_system_calls(name)}
        allowed = allowed - calls if denies else allowed | calls
    files = [paths.KEYWAYD, paths.KEYWAYCTL, *(paths.BUILD / "lib/keyway/plugins").glob("*.so")]
    symbols = subprocess.check_output(["nm", "--dynamic", "--undefined-only", *files], text=True)
    used = set(re.findall(r" U (\w+)", symbols)) & list_system_calls("@known")

    assert {"mincore", "mlock2"} <= used
    assert used - allowed - WRAPPERS - ONLY_AS_ROOT == set()


def test_the_unit_lets_the_node_lock_its_store():
    assert "\nLimitMEMLOCK=infinity\n" in UNIT
