# SPDX-License-Identifier: Apache-2.0
"""What `dist build` says about a distribution: its ports, its glibc and the crates of its plugins."""

import json
import re
import shutil
import tomllib
import types

import pytest

from harness import paths
from harness.distribution import NAME, run, write_files

CONFIG = """
node.name = "a"
cluster.members = { a = "http://10.0.0.1:2380", b = "http://10.0.0.2:2380" }
[[api]]
plugin = "api-etcd"
http_listen = ["http://127.0.0.1:2381"]
[[api]]
plugin = "lines"
listen = "127.0.0.1:7000"
admin = { port = 7001, listen_backlog = 5 }
"""
SCHEMAS = {
    "api-etcd": [{"key": "listen", "type": "strings", "default": '["http://127.0.0.1:2379"]'}],
    "lines": [{"key": "listen", "type": "string", "default": "127.0.0.1:1"}],
}


@pytest.fixture(autouse=True)
def scripts(monkeypatch):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")


@pytest.mark.parametrize(
    ("more", "transports", "peer_port"),
    [
        ("", [], []),
        ("", ["transport-tcp"], ["http://10.0.0.1:2380"]),
        ('[transport]\nplugin = "mine"\nlisten_urls = ["http://0.0.0.0:9"]', ["mine"], ["http://0.0.0.0:9"]),
    ],
)
def test_every_listener_is_named(more, transports, peer_port):
    import ports

    spec = types.SimpleNamespace(schemas=SCHEMAS | {name: [] for name in transports})

    found = [address for address, _ in ports.list_listeners(spec, tomllib.loads(CONFIG + more))]

    expected = ["http://127.0.0.1:2379", "http://127.0.0.1:2381", "127.0.0.1:7000", "7001", *peer_port]
    assert sorted(found) == sorted(expected)


def test_the_image_opens_only_the_ports_of_api_etcd():
    import image
    import ports

    shipped = CONFIG.replace("http_listen", "listen")
    opened = tomllib.loads(image.listen_everywhere(shipped))

    image.refuse_loopback(opened)
    assert ports.describe_opened(types.SimpleNamespace(schemas=SCHEMAS), opened)[:2] == [
        "http://0.0.0.0:2381: api-etcd, option listen",
        "127.0.0.1:7000: lines, option listen (reachable only inside the container)",
    ]


def test_a_prebuilt_library_names_the_crates_in_its_paths(tmp_path):
    import crates

    library = tmp_path / "plugin.so"
    registry = b"/home/a/.cargo/registry/src/index.crates.io-1949cf8c6b5b557f/"
    names = [b"redb-2.6.0/src/db.rs", b"md-5-0.11.0-rc.1/src/lib.rs", b"zstd-sys-2.0.9+zstd.1.5.5/src/lib.rs"]
    library.write_bytes(b"rustc version 1.95.0 (abc)\0" + b"".join(registry + name for name in names))

    found = {crate.name: crate.version for crate in crates.list_crates(library, None)}

    assert found == {
        "redb": "2.6.0",
        "md-5": "0.11.0-rc.1",
        "zstd-sys": "2.0.9+zstd.1.5.5",
        "rust-std": "1.95.0",
    }


def write_crate(folder, name, dependencies=""):
    (folder / name / "src").mkdir(parents=True)
    (folder / name / "src/lib.rs").touch()
    (folder / name / "LICENSE-MIT").write_text(f"The license of {name}")
    (folder / name / ".cargo-checksum.json").write_text('{"files": {}}')
    manifest = f'[package]\nname = "{name}"\nversion = "1.2.3"\nlicense = "MIT/Apache-2.0"\n'
    (folder / name / "Cargo.toml").write_text(f"{manifest}[dependencies]\n{dependencies}")


@pytest.mark.slow
@pytest.mark.skipif(bool(paths.SANITIZED), reason="distributions are made of release builds")
@pytest.mark.skipif(shutil.which("cargo") is None, reason="cargo is not installed")
def test_a_build_reports_the_crates_the_glibc_and_the_ports(tmp_path):
    assert run(tmp_path, "keywayctl", "plugin", "new", "metrics", "mine", "--lang=rust")[0] == 0
    write_crate(tmp_path, "direct", 'indirect = "1"')
    write_crate(tmp_path, "for-tests")
    write_crate(tmp_path / "vendor", "indirect")
    (tmp_path / ".cargo").mkdir()
    (tmp_path / ".cargo/config.toml").write_text(
        'source.crates-io.replace-with = "v"\nsource.v.directory = "vendor"\n'
    )
    with open(tmp_path / "mine/Cargo.toml", "a") as file:
        file.write(
            '[dependencies.direct]\npath = "../direct"\n[dev-dependencies.for-tests]\npath = "../for-tests"\n'
        )
    write_files(tmp_path, **{', "tar.zst", "deb", "oci"': ""})
    with open(tmp_path / "dist.toml", "a") as file:
        file.write('\n[[plugin]]\nid = "mine"\npath = "mine"\n[checks]\nconformance = "off"\nsmoke = false\n')

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    assert code == 0, text
    share = tmp_path / "dist" / NAME / "share/keyway"
    packages = {one["name"]: one for one in json.loads((share / "sbom.spdx.json").read_text())["packages"]}
    assert "for-tests" not in packages and "rust-std" in packages
    assert packages["direct"]["licenseDeclared"] == "MIT OR Apache-2.0"
    assert packages["indirect"]["externalRefs"][0]["referenceLocator"] == "pkg:cargo/indirect@1.2.3"
    assert (share / "licenses/crates/direct-1.2.3/LICENSE-MIT").read_text() == "The license of direct"
    glibc = tomllib.loads((share / "dist.lock").read_text())["plugin"][-1]["glibc"]
    assert re.search(rf"(?m)^  glibc {glibc}: .*\bmine$", text)
    assert "Listens on:\n  http://127.0.0.1:2379: api-etcd, option listen\n" in text
