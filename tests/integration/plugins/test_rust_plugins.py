# SPDX-License-Identifier: Apache-2.0
"""Plugins in Rust, built offline with what an installed SDK has, by the oldest Rust that they are for (Debian's)."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from harness import paths, peers
from harness.busy_machine import LOW_PRIORITY
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.pki import replace_file

DEBIANS = pathlib.Path("/usr/bin")
CARGO = shutil.which("cargo", path=f"{DEBIANS}{os.pathsep}{os.environ['PATH']}")

pytestmark = [
    pytest.mark.skipif(CARGO is None, reason="no cargo; install the package cargo"),
    pytest.mark.skipif(bool(paths.SANITIZED), reason="plugins of others are not built with sanitizers"),
]


@pytest.fixture(scope="module")
def cargo(sdk, tmp_path_factory):
    """cargo(folder, words): runs it on a copy of the crate in `folder`, and gives the folder of what it has built."""
    target = tmp_path_factory.mktemp("target")
    environment = {**os.environ, "CARGO_TARGET_DIR": str(target), "CARGO_PROFILE_DEV_DEBUG": "0"}
    if pathlib.Path(CARGO).parent == DEBIANS:
        environment |= {"RUSTC": str(DEBIANS / "rustc"), "RUSTDOC": str(DEBIANS / "rustdoc")}

    def run(folder, *words, **more):
        copy = tmp_path_factory.mktemp("crate") / folder.name
        shutil.copytree(folder, copy)
        manifest = (copy / "Cargo.toml").read_text()
        (copy / "Cargo.toml").write_text(manifest.replace('"/usr/share/', f'"{sdk}/share/'))
        command = [*LOW_PRIORITY, CARGO, *words, "--offline"]
        done = subprocess.run(command, cwd=copy, capture_output=True, text=True, env={**environment, **more})
        assert done.returncode == 0 and "warning:" not in done.stderr, done.stdout + done.stderr
        return target / "debug"

    return run


@pytest.fixture
def start(make_cluster, kind):
    """start(library, options): a node with this authenticator, where root alone may do something."""
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")

    def begin(library, *options):
        cluster = make_cluster(1, start=False)
        cluster.one.auth_section = lambda: ["[[auth]]", f'plugin = "{library}"', *options, ""]
        client = cluster.start().one.client
        client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", options={"no_password": True}))
        client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        client.Auth.AuthEnable(rpc.AuthEnableRequest())
        return cluster.one

    return begin


def test_the_crate_passes_its_own_tests(sdk, cargo):
    cargo(sdk / "share/keyway/rust/keyway", "test")


def test_an_api_key_is_good_until_it_is_removed(cargo, start, need, tmp_path):
    etcdctl, keys = need(peers.etcdctl), tmp_path / "keys"

    def put(key):
        command = [etcdctl, f"--endpoints={node.client_url}", f"--auth-jwt-token={key}", "put", "a", "1"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30)
        return done.stdout + done.stderr

    def allow(**users):
        lines = [f"{hashlib.sha256(key.encode()).hexdigest()} {user} # a comment\n" for key, user in users.items()]
        replace_file(keys, "".join(lines))

    allow(first="root", second="root")
    built = cargo(paths.ROOT / "sdk/examples/auth-api-keys", "build")
    node = start(built / "libauth_api_keys.so", f'file = "{keys}"', 'poll_interval = "50ms"')

    assert [put("first"), put("second")] == ["OK\n", "OK\n"]
    assert "invalid auth token" in put("third")
    replace_file(keys, "nonsense\n")  # Written over it would be empty for a moment, which takes all keys away.
    wait_until("the fault is told", lambda: f"{keys}:1: expected HASH USER" in node.log())
    assert put("first") == "OK\n"
    allow(second="root")

    wait_until("the key is refused", lambda: "invalid auth token" in put("first"))
    assert put("second") == "OK\n"
    assert node.stop() == 0


def test_the_example_passes_the_validator(cargo, tmp_path):
    library = cargo(paths.ROOT / "sdk/examples/auth-api-keys", "build") / "libauth_api_keys.so"
    (tmp_path / "keys").write_text(hashlib.sha256(b"secret").hexdigest() + " root\n")
    commands = [["check"], ["test", "--token=secret", "--json"]]
    check, test = [
        subprocess.run([paths.KEYWAYCTL, "plugin", *words, library, f"--option=file={tmp_path}/keys"],
                       capture_output=True, text=True, timeout=120)
        for words in commands
    ]  # fmt: skip

    assert check.returncode == 0, check.stdout + check.stderr
    verdicts = {one["name"]: one["verdict"] for one in json.loads(test.stdout)["tests"]}
    assert verdicts["Authenticator.KnowsATokenByAllOfIt"] == "passed", test.stdout
    assert set(verdicts.values()) <= {"passed", "skipped"}, test.stdout


PANICS = """
use keyway::authenticator::{Authenticator, Question};
use keyway::{Host, Options, Plugin, Result};

struct Panics;
impl Plugin for Panics {
    fn start(_: Host, _: &Options) -> Result<Panics> { Ok(Panics) }
}
impl Authenticator for Panics {
    const KNOWS: u32 = 1 << keyway::sys::KW_EVIDENCE_TOKEN;
    fn authenticate(&self, _question: Question) { panic!("on purpose") }
}
keyway::plugin! { Panics, id: "panics", stability: "alpha", provides: [authenticator], needs: [], options: {} }
"""


def refusal(node):
    """What becomes of a request with a token."""
    with pytest.raises(grpc.RpcError) as error:
        node.client.KV.Put(rpc.PutRequest(key=b"a"), metadata=[("token", "any")])
    return error.value.details()


@pytest.fixture
def panics(tmp_path):
    """The sources of an authenticator that panics."""
    crate = tmp_path / "panics"
    shutil.copytree(paths.ROOT / "sdk/examples/auth-api-keys", crate)
    (crate / "src/lib.rs").write_text(PANICS)
    # All crates share one target folder. Under the example's name, cargo would take this library for the example's.
    manifest = crate / "Cargo.toml"
    manifest.write_text(manifest.read_text().replace("auth_api_keys", "panics"))
    return crate


def test_a_panic_fails_the_request_alone(cargo, start, panics):
    node = start(cargo(panics, "build") / "libpanics.so")

    assert "panicked" in refusal(node)

    assert "on purpose" in node.log()
    assert node.stop() == 0


def test_a_panic_that_aborts_is_that_of_the_plugin(cargo, start, panics):
    """For `panic = "abort"` in a Cargo.toml."""
    node = start(cargo(panics, "build", CARGO_PROFILE_DEV_PANIC="abort") / "libpanics.so")
    node.cluster.BAD_LOG = re.compile("Sanitizer|CHECK failed")  # What it says of a broken contract is expected.

    refusal(node)

    assert node.wait_exit() != 0
    assert "plugin panics broke the contract: authenticator.authenticate crashed with SIGABRT" in node.log()
