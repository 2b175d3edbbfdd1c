# SPDX-License-Identifier: Apache-2.0
"""The certificates of packaging/examples/mtls do what its configurations and docs/operate/tls.md say."""

import shutil
import subprocess
import tomllib

import pytest

from harness import paths

EXAMPLE = paths.ROOT / "packaging" / "examples" / "mtls"


def make_certs(folder, *arguments):
    """What it prints: the files that are new."""
    command = [EXAMPLE / "make-certs.sh", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.fixture(scope="module")
def first_certificates(tmp_path_factory):
    place = tmp_path_factory.mktemp("mtls")
    make_certs(place)
    return place


@pytest.fixture
def folder(first_certificates, tmp_path):
    return shutil.copytree(first_certificates, tmp_path, dirs_exist_ok=True)


def is_good(folder, auth, port, certificate):
    """Whether a port ("" or "peer_") takes the certificate, by its roots and revocation list."""
    roots, lists = auth[f"{port}ca_file"], auth[f"{port}crl_file"]
    command = ["openssl", "verify", "-CAfile", roots, "-CRLfile", lists, "-crl_check", certificate]
    return subprocess.run(command, cwd=folder, capture_output=True, timeout=120).returncode == 0


@pytest.mark.parametrize("name", ["a", "b", "c"])
def test_no_certificate_of_a_client_is_good_for_the_members_port(folder, name):
    auth = tomllib.loads((EXAMPLE / f"{name}.toml").read_text())["auth"][-1]
    (alice,) = make_certs(folder, "client", "alice")

    for client in (alice, "certs/client-root.pem"):
        assert is_good(folder, auth, "", client)
        assert not is_good(folder, auth, "peer_", client)
    assert is_good(folder, auth, "peer_", auth["peer_cert_file"])


def test_revoking_the_path_that_was_printed_revokes(folder):
    auth = tomllib.loads((EXAMPLE / "a.toml").read_text())["auth"][-1]
    (mallory,) = make_certs(folder, "client", "mallory")
    (node,) = make_certs(folder, "node", "d", "10.0.0.4")

    assert make_certs(folder, "revoke", mallory) == [auth["crl_file"]]
    assert make_certs(folder, "revoke", node) == [auth["peer_crl_file"]]

    assert not is_good(folder, auth, "", mallory)
    assert not is_good(folder, auth, "peer_", node)
    assert is_good(folder, auth, "", "certs/client-root.pem")


def serial(folder, certificate):
    command = ["openssl", "x509", "-in", certificate, "-noout", "-serial"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(("stem", "port"), [("node-a", "peer_"), ("client-root", "")])
def test_renewing_makes_a_new_certificate_for_the_same_names(folder, stem, port):
    """The page said to sign a new one, and the script did nothing, with exit code 0."""
    auth = tomllib.loads((EXAMPLE / "a.toml").read_text())["auth"][-1]
    file = f"certs/{stem}.pem"
    before, key = serial(folder, file), (folder / f"certs/{stem}-key.pem").read_text()

    assert make_certs(folder, "renew", file) == [file]

    assert serial(folder, file) != before and (folder / f"certs/{stem}-key.pem").read_text() != key
    assert is_good(folder, auth, port, file)
    shown = ["openssl", "x509", "-in", file, "-noout", "-text"]
    text = subprocess.run(shown, cwd=folder, capture_output=True, text=True, check=True).stdout
    assert f"CN={stem.split('-')[1]}" in text.replace(" = ", "=")  # The spaces depend on OpenSSL's version.
    for what in ("IP Address:127.0.0.1, DNS:localhost", "TLS Web Server Authentication"):
        assert (what in text) == stem.startswith("node")


@pytest.mark.parametrize("words", [[], ["client", "root"], ["node", "a", "10.0.0.1"]])
def test_what_exists_and_is_not_renewed_is_said(folder, words):
    command = [EXAMPLE / "make-certs.sh", *words]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)

    assert done.returncode != 0
    assert "not renewed: certs/" in done.stderr and "renew FILE" in done.stderr


def test_two_authorities_of_one_name_are_told_apart(folder):
    """As within a day: the wrong list was asked for, and every member refused all others."""
    make_certs(folder, "./new")
    for name in ("ca.pem", "crl.pem"):
        both = (folder / "certs" / name).read_text() + (folder / "new" / name).read_text()
        (folder / name).write_text(both)

    auth = {"ca_file": "ca.pem", "crl_file": "crl.pem"}
    for authority in ("certs", "new"):
        assert is_good(folder, auth, "", f"{authority}/node-a.pem")


@pytest.mark.parametrize("words", [["revok", "certs/client-root.pem"], ["list"]])
def test_a_mistyped_verb_makes_no_authority(folder, words):
    done = subprocess.run([EXAMPLE / "make-certs.sh", *words], cwd=folder, capture_output=True, text=True)
    assert done.returncode != 0 and f'unknown command "{words[0]}"' in done.stderr
    assert not (folder / words[0]).exists()


def alternative_names(folder, certificate):
    command = ["openssl", "x509", "-in", certificate, "-noout", "-ext", "subjectAltName"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True)
    return done.stdout.splitlines()[1].strip()


def test_help_prints_the_commands_and_writes_nothing(tmp_path):
    assert {"init", "node", "revoke"} <= set(make_certs(tmp_path, "--help"))
    assert not list(tmp_path.iterdir())


def test_a_node_gets_all_its_hosts_and_keeps_them_when_renewed(tmp_path):
    make_certs(tmp_path, "init")
    (first,) = make_certs(tmp_path, "node", "a", "10.0.0.1,fd00::1,a.example.")
    (second,) = make_certs(tmp_path, "node", "b", "b.example")
    make_certs(tmp_path, "renew", second)

    assert alternative_names(tmp_path, first) == "IP Address:10.0.0.1, IP Address:FD00:0:0:0:0:0:0:1, DNS:a.example"
    assert alternative_names(tmp_path, second) == "DNS:b.example"


def test_replace_changes_the_hosts_of_a_node(folder):
    assert make_certs(folder, "node", "--replace", "a", "10.0.0.1") == ["certs/node-a.pem"]
    assert alternative_names(folder, "certs/node-a.pem") == "IP Address:10.0.0.1"


@pytest.mark.parametrize("words", [["client", "eve/CN=root"], ["node", "d", "10.0.0.4", "d.example"]])
def test_a_malformed_name_or_host_list_creates_nothing(tmp_path, words):
    done = subprocess.run([EXAMPLE / "make-certs.sh", *words], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 1
    assert not list(tmp_path.iterdir())


def test_revoking_what_is_not_there_fails(folder):
    command = [EXAMPLE / "make-certs.sh", "revoke", "certs/client-nobody.pem"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    assert done.returncode != 0
    assert "client-nobody.pem" in done.stderr
