# SPDX-License-Identifier: Apache-2.0
"""dist.toml as editors save it, and the service scripts and image layout that `dist build` generates."""

import importlib
import io
import shutil
import subprocess
import tarfile

import pytest

from harness import paths

CLEAN = '# für uns\n[dist]\nname = "mine"\nversion = "1.0"\n[[plugin]]\nid = "api-etcd"\n'


@pytest.fixture
def load(monkeypatch):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    return importlib.import_module


@pytest.mark.parametrize("prefix, newline", [("\ufeff", "\n"), ("", "\r\n"), ("\ufeff", "\r\n"), ("", "\r")])
def test_byte_order_mark_and_line_endings_change_nothing(load, tmp_path, prefix, newline):
    file = tmp_path / "dist.toml"
    file.write_bytes((prefix + CLEAN.replace("\n", newline)).encode())

    spec = load("spec").Spec(file)

    assert (spec.dist.name, spec.dist.version, spec.plugins[0].id) == ("mine", "1.0", "api-etcd")


@pytest.mark.parametrize(
    "content, message",
    [
        (CLEAN.encode("utf-16"), "encoded as UTF-16"),
        (CLEAN.encode("utf-16-be"), "encoded as UTF-16"),
        (CLEAN.encode("utf-32"), "encoded as UTF-32"),
        (CLEAN.encode("cp1252"), "line 1 is not valid UTF-8"),
        (CLEAN.replace("name = ", "name =\u00a0").encode(), "line 3 has the character NO-BREAK SPACE"),
        (CLEAN.replace('"mine"', "\u201cmine\u201d").encode(), "LEFT DOUBLE QUOTATION MARK"),
        (b"a = " + b"[" * 5000, "nested too deeply"),
        (b"#" * (2 << 20), "larger than 1 MiB"),
        (CLEAN.replace("[[plugin]]", "[plugin]").encode(), "with double brackets"),
        (CLEAN.replace("[dist]", "[[dist]]").encode(), "a section that begins with [dist]"),
        (CLEAN.replace('"1.0"', "1.0").encode(), "expected a string in quotes"),
        (CLEAN.replace("name =", "formats = [[]]\nname =").encode(), "expected an array of strings"),
        (CLEAN.replace("name =", 'glibc = "new"\nname =').encode(), "expected a version"),
        (CLEAN.replace("name =", 'maintainer = "a\\nDepends: b"\nname =').encode(), "one line of text"),
        (CLEAN.replace("name =", 'programs = ["../keywayd"]\nname =').encode(), "write only the name"),
        (CLEAN.replace("name =", 'programs = ["keywayctl"]\nname =').encode(), 'must include "keywayd"'),
        (CLEAN.encode() + b"[checks]\ntime_limit = true", "expected a whole number"),
        (
            CLEAN.encode() + b'conformance = "none"',
            "[[plugin]] conformance = 'none': expected one of off, quick, full",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_unreadable_file_is_refused_with_the_cause(load, tmp_path, content, message):
    file = tmp_path / "dist.toml"
    file.write_bytes(content)

    with pytest.raises(load("spec").Refused) as refusal:
        load("spec").Spec(file)

    assert message in str(refusal.value)


def test_image_has_temporary_directories_for_every_user(load, tmp_path):
    (tmp_path / "etc").mkdir()
    load("image").add_system(tmp_path, [])

    with tarfile.open(fileobj=io.BytesIO(load("image").pack(tmp_path, 0))) as layer:
        assert [layer.getmember(name).mode for name in ("tmp", "var/tmp")] == [0o1777, 0o1777]


@pytest.mark.slow
def test_package_restarts_on_upgrade_and_respects_the_administrator(make_root, tmp_path):
    if paths.SANITIZED:
        pytest.skip("distributions are made of release builds")
    plugins = ["storage-lmdb", "log-segmented", "transport-tcp", "api-etcd", "metrics-prometheus"]
    text = '[dist]\nname = "mine"\nversion = "1.0"\nformats = ["deb"]\n'
    text += '[checks]\nconformance = "off"\nsmoke = false\n'
    text += "".join(f'[[plugin]]\nid = "{name}"\n' for name in [*plugins, "check-host", "console"])
    (tmp_path / "dist.toml").write_text(text)
    shutil.copy(paths.ROOT / "packaging/keyway.toml", tmp_path)
    root = make_root()
    subprocess.run([paths.KEYWAYCTL, "dist", "build", tmp_path / "dist.toml", "-o", root.folder], check=True)
    install = ["dpkg", "--no-triggers", "--install", "/run/test/mine-1.0.deb"]
    link = "/etc/systemd/system/multi-user.target.wants/keyway.service"

    root.run(*install)
    root.run("rm", link)  # This is what `systemctl disable` does.
    root.run_services()
    root.run(*install)
    assert root.services_asked() == ["restart"]
    root.run("test", "!", "-L", link)
    root.run("dpkg", "--purge", "mine")
    assert root.services_asked() == ["stop"]
    root.run(*install)
    assert root.services_asked() == ["start"]

    root.run("sh", "-c", "printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin /usr/sbin/policy-rc.d")
    root.run(*install)
    assert root.services_asked() == []
