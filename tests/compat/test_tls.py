# SPDX-License-Identifier: Apache-2.0
"""Keyway accepts the certificate chains that Go accepts, and negotiates within the system's OpenSSL policy."""

import json
import os
import re
import subprocess

import pytest

from harness import paths, peers, pki
from harness.cluster import WAIT_S, wait_until
from harness.ctl import run_keywayctl
from harness.handmade import configure, issue

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return pki.Authority(tmp_path_factory.mktemp("pki"), "ca")


@pytest.fixture
def serve(make_cluster, ca, monkeypatch, tmp_path):
    """Starts a node with TLS on both ports. `policy` holds the lines of the system's OpenSSL configuration."""

    def start(policy="", variables=None, is_rsa=False, timeout=WAIT_S, **options):
        own = issue(ca, "/CN=server", "subjectAltName=IP:127.0.0.1", is_rsa=is_rsa)
        auth = {"cert_file": own.cert, "key_file": own.key, "client_certificate": "optional"}
        auth |= {"peer_cert_file": own.cert, "peer_key_file": own.key, "peer_ca_file": ca.cert, **options}
        node = make_cluster(1, start=False, tls="0").one
        configure(node, {"a": f"https://127.0.0.1:{node.peer_port}"}, "https", auth=auth)
        with monkeypatch.context() as patch:
            for name, value in {"OPENSSL_CONF": write_policy(tmp_path, policy), **(variables or {})}.items():
                patch.setenv(name, str(value))
            node.launch()
        wait_until("the node is ready", lambda: "ready to serve client requests" in node.log(), timeout)
        return node

    return start


def write_policy(folder, lines):
    path = folder / "openssl.cnf"
    path.write_text(
        f"openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = own\n[own]\n{lines}\n"
    )
    return path


def connect(endpoint, *arguments):
    """Returns the cipher and the key exchange of a handshake, or None if it fails."""
    command = ["openssl", "s_client", "-connect", endpoint, "-brief", *map(str, arguments)]
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=60, check=False)
    cipher = re.search(r"Ciphersuite: (\S+)", done.stderr)
    return cipher and (cipher[1], re.search(r"(?:Temp Key|group): (?:ECDH, )?(\w+)|$", done.stderr)[1])


@pytest.mark.parametrize(
    ("openssl", "size"),
    [
        pytest.param(None, ["-server-step=13"], id="sample"),
        pytest.param(None, ["-random=3000"], id="whole", marks=pytest.mark.release),
        pytest.param(
            peers.openssl_3_5,
            ["-random=3000", "-seed=2", "-server-step=13"],
            id="openssl-3.5",
            marks=pytest.mark.release,
        ),
    ],
)
def test_the_matrix_of_chains_has_the_results_of_go(serve, need, tmp_path, openssl, size):
    command = [need(peers.chains), "matrix", f"-directory={tmp_path}", f"-keywayctl={paths.KEYWAYCTL}", *size]
    # Go accepts RSA keys of 1,024 bits, and Debian's policy does not.
    policy = "CipherString = DEFAULT:@SECLEVEL=1"
    variables = {"LD_LIBRARY_PATH": need(openssl)} if openssl else {}
    environment = {**os.environ, **variables, "OPENSSL_CONF": write_policy(tmp_path, policy)}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as matrix:
        count = int(matrix.stdout.readline())
        # OpenSSL 3.0 needs several seconds of CPU time to load the 3,000 CAs, and the node shares its core with other tests.
        anchors = tmp_path / "anchors.pem"
        node = serve(policy, variables, timeout=5 * WAIT_S, ca_file=anchors, client_certificate="required")
        report = json.loads(matrix.communicate(node.endpoint + "\n")[0])

    print(count, "chains:", {role: (tally["Accepted"], tally["Refused"]) for role, tally in report.items()})
    for role, tally in report.items():
        assert not tally["Differences"], "\n".join([role, *tally["Differences"]])
        assert min(tally["Accepted"], tally["Refused"]) > 50
    assert report["Clients"]["Accepted"] + report["Clients"]["Refused"] == count


@pytest.mark.skipif(bool(paths.SANITIZED), reason="it is not built with a sanitizer")
def test_a_default_go_client_gets_the_hybrid_key_exchange_without_a_retry(serve, need):
    node = serve(variables={"LD_LIBRARY_PATH": need(peers.openssl_3_5)})
    for endpoint in (node.endpoint, f"127.0.0.1:{node.peer_port}"):
        assert (
            subprocess.check_output([need(peers.chains), "group", endpoint], text=True)
            == "X25519MLKEM768 false\n"
        )
    assert connect(node.endpoint, "-groups", "P-384:X25519")[1] == "X25519"


def test_the_groups_and_the_version_of_the_system_hold(serve):
    assert (
        connect(serve("Groups = secp384r1:X25519").endpoint, "-groups", "P-384:P-256:X25519")[1] == "X25519"
    )
    node = serve("Groups = secp384r1\nMinProtocol = TLSv1.3")
    assert connect(node.endpoint, "-groups", "X25519:P-256:P-384")[1] == "secp384r1"
    assert connect(node.endpoint, "-groups", "X25519") is None
    assert connect(node.endpoint, "-tls1_2") is None


def test_the_default_ciphers_have_forward_secrecy_and_respect_the_system(serve):
    node = serve("CipherString = DEFAULT:!CHACHA20", is_rsa=True)
    assert connect(node.endpoint, "-tls1_2", "-cipher", "ECDHE-RSA-AES128-SHA")[0] == "ECDHE-RSA-AES128-SHA"
    for ciphers in ("kRSA", "CHACHA20"):
        assert connect(node.endpoint, "-tls1_2", "-cipher", ciphers) is None, ciphers
    assert connect(serve("CipherString = kRSA", is_rsa=True).endpoint, "-tls1_2") is None
    assert connect(serve(ciphers="AES128-SHA", is_rsa=True).endpoint, "-tls1_2")[0] == "AES128-SHA"


def test_a_client_certificate_on_p384_works_with_tls_1_2(serve, ca, tmp_path):
    node = serve(max_version="1.2", ca_file=ca.cert, client_certificate="required")
    certificate, key = tmp_path / "client.pem", tmp_path / "client.key"
    command = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384"]
    command += ["-CA", ca.cert, "-CAkey", ca.directory / "ca-key.pem", "-subj", "/CN=client"]
    subprocess.run([*command, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    assert connect(node.endpoint, "-cert", certificate, "-key", key) is not None


def test_a_weak_certificate_that_the_chain_does_not_need_is_left_out(serve, ca, tmp_path):
    own, chain = issue(ca, "/CN=own", "subjectAltName=IP:127.0.0.1"), tmp_path / "chain.pem"
    command = ["openssl", "req", "-x509", "-nodes", "-subj", "/CN=old", "-keyout", tmp_path / "unused.key"]
    command += ["-CA", ca.cert, "-CAkey", ca.directory / "ca-key.pem"]
    weaknesses = (["-sha1", "-newkey", "rsa:2048"], ["-newkey", "rsa:1024"])
    extras = [subprocess.check_output([*command, *weakness], text=True) for weakness in weaknesses]
    chain.write_text(own.cert.read_text() + "".join(extras))
    files = {"cert_file": chain, "key_file": own.key, "ca_file": ca.cert, "client_certificate": "required"}
    node = serve("CipherString = DEFAULT:@SECLEVEL=2", **files)

    run_keywayctl(
        f"--endpoints={node.endpoint}",
        f"--cacert={ca.cert}",
        f"--cert={chain}",
        f"--key={own.key}",
        "get",
        "k",
    )


def test_a_command_finds_the_system_roots_and_matches_a_final_dot_as_go_does(serve, ca, tmp_path):
    own = issue(ca, "/CN=own", "subjectAltName=DNS:localhost.")
    port = serve(cert_file=own.cert, key_file=own.key).client_port
    (tmp_path / "roots").mkdir()
    (tmp_path / "roots/without-a-hash-link.pem").write_text(ca.cert.read_text())
    environment = {"SSL_CERT_DIR": str(tmp_path / "roots")}

    run_keywayctl(f"--endpoints=https://localhost.:{port}", "get", "k", env=environment)
    refused = run_keywayctl(f"--endpoints=https://localhost:{port}", "get", "k", env=environment, code=None)
    assert "name_mismatch" in refused.stderr
