# SPDX-License-Identifier: Apache-2.0
"""The certificates that etcd accepts are accepted, and every restriction of auth-mtls is enforced."""

import functools
import select
import socket
import ssl
import subprocess

import pytest

from harness import paths, pki
from harness.client import Client, grpc, rpc
from harness.cluster import wait_settled, wait_until
from harness.ctl import make_connection_flags
from harness.doctor import diagnose, wait_for_doctor
from harness.handmade import alone, configure, issue

LOOPBACK = "subjectAltName=IP:127.0.0.1"
SERVER, CLIENT = "extendedKeyUsage=serverAuth", "extendedKeyUsage=clientAuth"
needs_grpc = pytest.mark.skipif(paths.SANITIZED == "tsan", reason="it is not built with ThreadSanitizer")
both_transports = pytest.mark.parametrize(
    "transport", ["transport-tcp", pytest.param("transport-grpc", marks=needs_grpc)]
)


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return pki.Authority(tmp_path_factory.mktemp("pki"), "ca")


@pytest.fixture
def serve(make_cluster, ca):
    """serve(**options) starts one node whose client port has TLS with these options of auth-mtls."""

    def start(**options):
        own = issue(ca, "/CN=server", LOOPBACK)
        auth = {
            "cert_file": own.cert,
            "key_file": own.key,
            "ca_file": ca.cert,
            **options,
        }
        node = configure(make_cluster(1, start=False, tls="0").one, alone(), "https", auth=auth).launch()
        wait_until("the node is ready", lambda: "ready to serve client requests" in node.log())
        return node

    return start


def put_as(node, ca, certificate):
    """Returns "OK", or the text of the error."""
    with Client(node.endpoint, pki.ClientFiles(ca.cert, certificate)) as client:
        try:
            client.put(b"key", b"value")
        except grpc.RpcError as error:
            return error.details()
    return "OK"


def enable_users(node, ca, certificate):
    with Client(node.endpoint, pki.ClientFiles(ca.cert, certificate)) as client:
        client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", options={"no_password": True}))
        client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        client.Auth.AuthEnable(rpc.AuthEnableRequest())


def test_only_the_extended_key_usage_counts(serve, ca):
    node = serve()
    for extension in (
        "keyUsage=keyEncipherment",
        "extendedKeyUsage=anyExtendedKeyUsage",
        "nsCertType=server",
    ):
        assert (
            put_as(node, ca, issue(ca, "/CN=client", extension, is_rsa="Encipherment" in extension)) == "OK"
        ), extension
    for extension in (SERVER, "extendedKeyUsage=codeSigning"):
        assert put_as(node, ca, issue(ca, "/CN=client", extension)) != "OK", extension


def test_an_intermediate_ca_restricts_the_usage_and_a_leaf_is_no_ca(serve, ca):
    node = serve()
    for extensions, is_accepted in [
        (["basicConstraints=CA:TRUE", CLIENT], True),
        (["basicConstraints=CA:TRUE", SERVER], False),
        (["basicConstraints=CA:FALSE", CLIENT], False),
    ]:
        issuer = issue(ca, "/CN=issuer", *extensions)
        leaf = issue(issuer, "/CN=client", CLIENT)
        leaf.cert.write_text(leaf.cert.read_text() + issuer.cert.read_text())
        assert (put_as(node, ca, leaf) == "OK") == is_accepted, extensions


def test_a_certificate_may_have_the_subject_of_its_ca(serve, ca, tmp_path):
    no_key_ids = ("authorityKeyIdentifier=none", "subjectKeyIdentifier=none")
    good, revoked = (issue(ca, "/CN=ca", CLIENT, *no_key_ids) for _ in range(2))
    foreign = issue(pki.Authority(tmp_path / "foreign", "ca"), "/CN=ca", CLIENT, *no_key_ids)
    ca.revoke(revoked)
    (tmp_path / "crl.pem").write_text(ca.list_text())

    node = serve(crl_file=tmp_path / "crl.pem")

    assert put_as(node, ca, good) == "OK"
    for refused in (
        revoked,
        foreign,
        issue(ca, "/CN=ca", SERVER, *no_key_ids),
        issue(good, "/CN=ca", *no_key_ids),
    ):
        assert put_as(node, ca, refused) != "OK"


def test_name_constraints_apply_to_sans_and_not_to_the_cn(serve, ca):
    node = serve()
    issuer = issue(ca, "/CN=issuer", "basicConstraints=CA:TRUE", "nameConstraints=permitted;DNS:example.com")
    for extension, is_accepted in [(CLIENT, True), ("subjectAltName=DNS:app.other.org", False)]:
        leaf = issue(issuer, "/CN=app.other.org", extension)
        leaf.cert.write_text(leaf.cert.read_text() + issuer.cert.read_text())
        assert (put_as(node, ca, leaf) == "OK") == is_accepted, extension


def test_the_last_cn_is_the_user_and_without_one_the_client_is_anonymous(serve, ca):
    node, nameless = serve(), issue(ca, "/O=example", CLIENT)
    assert put_as(node, ca, nameless) == "OK"
    enable_users(node, ca, nameless)

    assert "user name is empty" in put_as(node, ca, nameless)
    assert put_as(node, ca, issue(ca, "/CN=Users/CN=root", CLIENT)) == "OK"
    assert "permission denied" in put_as(node, ca, issue(ca, "/CN=root/CN=eve", CLIENT))


def test_identity_none_takes_no_user_from_a_certificate(serve, ca):
    node, root = serve(identity="none"), issue(ca, "/CN=root", CLIENT)
    enable_users(node, ca, root)

    assert "user name is empty" in put_as(node, ca, root)


def test_a_certificate_without_a_user_may_only_list_members_and_read_the_status(serve, ca):
    node, nameless = serve(), issue(ca, "/O=app", CLIENT)
    enable_users(node, ca, issue(ca, "/CN=root", CLIENT))

    with Client(node.endpoint, pki.ClientFiles(ca.cert, nameless)) as client:
        assert client.status().leader == client.Cluster.MemberList(rpc.MemberListRequest()).members[0].ID
    assert "user name is empty" in put_as(node, ca, nameless)


def test_allowed_hostnames_match_sans_as_in_go(serve, ca):
    node = serve(allowed_hostnames=["App.svc.", "fd00::1"])
    for name in ("DNS:app.svc", "DNS:*.svc", "DNS:other,IP:fd00::1"):
        assert put_as(node, ca, issue(ca, "/CN=client", f"subjectAltName={name}")) == "OK", name
    for name in ("DNS:a*.svc", "DNS:x.app.svc", "DNS:*", "URI:app.svc", "IP:fd00::2"):
        assert "allowed_hostnames" in put_as(node, ca, issue(ca, "/CN=app.svc", f"subjectAltName={name}")), (
            name
        )


def test_allowed_hostnames_match_uris_exactly(serve, ca):
    node = serve(allowed_hostnames=["spiffe://example.org/web"])
    assert put_as(node, ca, issue(ca, "/CN=app", "subjectAltName=URI:spiffe://example.org/web")) == "OK"
    for name in ("URI:spiffe://example.org/web/2", "URI:spiffe://example.org/Web", "DNS:example.org"):
        assert "allowed_hostnames" in put_as(node, ca, issue(ca, "/CN=app", f"subjectAltName={name}")), name


def test_allowed_cns_match_exactly(serve, ca):
    node = serve(allowed_cns=["app"])
    assert put_as(node, ca, issue(ca, "/CN=app", CLIENT)) == "OK"
    for subject in ("/CN=App", "/CN=app2", "/O=app"):
        assert "allowed_cns" in put_as(node, ca, issue(ca, subject, CLIENT)), subject


def test_every_crl_of_a_der_file_is_enforced(serve, ca, tmp_path):
    good, revoked = ca.issue("good"), ca.issue("revoked")
    lists = [ca.list_text()]
    ca.revoke(revoked)
    lists.append(ca.list_text())
    convert = ["openssl", "crl", "-outform", "DER"]
    der = [
        subprocess.run(convert, input=text.encode(), capture_output=True, check=True).stdout for text in lists
    ]
    (tmp_path / "list.crl").write_bytes(b"".join(der))

    node = serve(crl_file=tmp_path / "list.crl")

    assert put_as(node, ca, good) == "OK"
    assert put_as(node, ca, revoked) != "OK"
    wait_until("the refusal is logged", lambda: "reason=revoked" in node.log())


def negotiate(node, ca, ciphers="DEFAULT"):
    context = pki.ClientFiles(ca.cert, issue(ca, "/CN=client", CLIENT)).context()
    context.set_ciphers(ciphers)
    plain = socket.create_connection(("127.0.0.1", node.client_port), 10)
    with context.wrap_socket(plain, server_hostname="127.0.0.1") as secure:
        return secure.cipher()[:2]


def test_max_version_and_iana_cipher_names_are_enforced(serve, ca):
    node = serve(max_version="1.2", ciphers="TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")

    assert negotiate(node, ca) == ("ECDHE-ECDSA-AES128-GCM-SHA256", "TLSv1.2")
    with pytest.raises(ssl.SSLError):
        negotiate(node, ca, "ECDHE-ECDSA-AES256-GCM-SHA384")


def peer_options(ca, own, **more):
    return {
        "peer_cert_file": own.cert,
        "peer_key_file": own.key,
        "peer_ca_file": ca.cert,
        **more,
    }


def start_pair(make_cluster, transport, auth, host="127.0.0.1", **transport_options):
    """Starts two members with TLS between them. `auth` has the options of each."""
    cluster = make_cluster(2, start=False, tls="0")
    members = {node.name: f"https://{host}:{node.peer_port}" for node in cluster}
    for node, options in zip(cluster, auth, strict=True):
        listen = {
            "plugin": transport,
            "listen_urls": [f"https://127.0.0.1:{node.peer_port}"],
        }
        configure(node, members, auth=options, transport={**listen, **transport_options}).launch()
    return list(cluster)


def assert_replicates(nodes):
    wait_settled(nodes)
    nodes[0].client.put(b"key", b"value")
    assert nodes[-1].client.get(b"key").kvs[0].value == b"value"


@pytest.mark.slow
@both_transports
def test_peers_connect_under_a_renewed_ca_beside_its_namesake(make_cluster, tmp_path, transport):
    old, namesake = (pki.Authority(tmp_path / folder, "ca") for folder in ("old", "namesake"))
    own = issue(old, "/CN=member", LOOPBACK, "authorityKeyIdentifier=keyid,issuer:always")
    command = ["openssl", "x509", "-in", old.cert, "-key", old.directory / "ca-key.pem", "-set_serial", "7"]
    bundle = tmp_path / "bundle.pem"
    bundle.write_text(namesake.cert.read_text() + subprocess.check_output(command, text=True))

    assert_replicates(start_pair(make_cluster, transport, [peer_options(old, own, peer_ca_file=bundle)] * 2))


@pytest.mark.slow
def test_doctor_names_a_ca_that_expires_before_the_certificate(make_cluster, tmp_path):
    root = pki.Authority(tmp_path, "root")
    issuer = issue(root, "/CN=issuer", "basicConstraints=CA:TRUE")
    expiring = tmp_path / "expiring.pem"
    command = ["openssl", "x509", "-in", issuer.cert, "-key", issuer.key, "-days", "-1", "-out", expiring]
    subprocess.run(command, check=True, capture_output=True)
    node = make_cluster(1, start=False, tls="0").one
    options = peer_options(root, issue(issuer, "/CN=member", LOOPBACK), peer_ca_file=expiring)
    configure(node, {"a": f"https://127.0.0.1:{node.peer_port}"}, auth=options).launch()

    expected = "has a certificate that has expired (CA CN=issuer in peer_ca_file)"
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "doctor"]
    wait_until(expected, lambda: expected in subprocess.run(command, capture_output=True, text=True).stdout)


@both_transports
def test_peers_accept_other_key_usages_and_a_large_bundle(make_cluster, ca, tmp_path, transport):
    own = issue(
        ca,
        "/O=member",
        LOOPBACK,
        "keyUsage=keyEncipherment",
        "extendedKeyUsage=anyExtendedKeyUsage",
    )
    # Together, the names of these CAs do not fit into a TLS handshake message.
    long_name = "".join(f"/OU={'x' * 60}" for _ in range(200))
    others = [issue(ca, f"/CN={n}{long_name}", "basicConstraints=CA:TRUE").cert.read_text() for n in range(6)]
    (tmp_path / "bundle.pem").write_text("".join(others) + ca.cert.read_text())

    options = peer_options(ca, own, peer_ca_file=tmp_path / "bundle.pem")
    assert_replicates(start_pair(make_cluster, transport, [options] * 2))


def test_a_peer_url_may_have_a_trailing_dot_and_capitals(make_cluster, ca):
    options = peer_options(ca, issue(ca, "/CN=member", "subjectAltName=DNS:LocalHost"))
    assert_replicates(start_pair(make_cluster, "transport-tcp", [options] * 2, host="localhost."))


@both_transports
@pytest.mark.parametrize(
    ("names", "check", "is_accepted"),
    [
        ([], "address", True),
        ([], "member", False),
        (["subjectAltName=IP:10.9.9.9"], "address", False),
        (["subjectAltName=IP:10.9.9.9"], "off", True),
        (["subjectAltName=IP:10.9.9.9"], "outbound", True),
    ],
)
def test_a_separate_certificate_for_dialing(make_cluster, ca, transport, names, check, is_accepted):
    dialing = issue(ca, "/CN=dialer", CLIENT, *names)
    options = peer_options(ca, issue(ca, "/CN=member", LOOPBACK, SERVER))
    options |= {
        "peer_client_cert_file": dialing.cert,
        "peer_client_key_file": dialing.key,
    }

    nodes = start_pair(make_cluster, transport, [options] * 2, peer_name_check=check)

    if is_accepted:
        assert_replicates(nodes)
    else:
        for node in nodes:
            wait_until("the refusal is logged", lambda n=node: "refused: name_mismatch" in n.log())
        assert "peer_connected" not in nodes[0].log() + nodes[1].log()


def spiffe_options(ca, name, names=""):
    own = issue(ca, "/O=SPIRE", f"subjectAltName=URI:spiffe://example.org/{name}{names}")
    return peer_options(ca, own, peer_allowed_hostnames=["spiffe://example.org/keyway"])


@both_transports
def test_members_with_only_a_uri_san_connect_without_the_name_check(make_cluster, ca, transport):
    options = spiffe_options(ca, "keyway")
    assert_replicates(start_pair(make_cluster, transport, [options] * 2, peer_name_check="off"))


@pytest.mark.slow
@both_transports
@pytest.mark.parametrize(
    ("name", "names", "check", "is_trusted", "reason"),
    [
        ("keyway", "", "address", True, "mismatch"),
        ("keyway", "", "outbound", True, "mismatch"),
        ("keyway", ",IP:10.9.9.9", "off", True, "mismatch"),
        ("keyway/other", "", "off", True, "peer_allowed_hostnames"),
        ("keyway", "", "off", False, "unknown_ca"),
    ],
)
def test_a_dialing_member_still_verifies_a_uri_san(
    make_cluster, ca, tmp_path, transport, name, names, check, is_trusted, reason
):
    other = spiffe_options(ca if is_trusted else pki.Authority(tmp_path, "other"), name, names)

    _, strict = start_pair(
        make_cluster, transport, [other, spiffe_options(ca, "keyway")], peer_name_check=check
    )

    wait_until(
        "the dialing side refuses",
        lambda: any("peer_unreachable" in line and reason in line for line in strict.log().splitlines()),
    )
    assert "peer_connected" not in strict.log()


@both_transports
@pytest.mark.parametrize("option", ["peer_allowed_cns", "peer_allowed_hostnames"])
def test_peer_allow_lists_hold_in_both_directions(make_cluster, ca, transport, option):
    good = peer_options(ca, issue(ca, "/CN=member", f"{LOOPBACK},DNS:member"), **{option: ["member"]})
    other = peer_options(ca, issue(ca, "/CN=other", f"{LOOPBACK},DNS:other"))

    strict, refused = start_pair(make_cluster, transport, [good, other])

    def has_refused(event):
        return any(event in line and option in line for line in strict.log().splitlines())

    wait_until("the accepting side refuses", lambda: has_refused("connection_rejected"))
    wait_until("the dialing side refuses", lambda: has_refused("peer_unreachable"))
    assert "peer_connected" not in strict.log() + refused.log()
    strict.kill()
    refused.kill()
    assert_replicates(
        start_pair(
            lambda *a, **k: make_cluster(*a, name=f"allowed-{transport}-{option}", **k),
            transport,
            [good] * 2,
        )
    )


@both_transports
def test_server_only_certificates_verify_against_the_system_roots(make_cluster, ca, monkeypatch, transport):
    monkeypatch.setenv("SSL_CERT_FILE", str(ca.cert))
    monkeypatch.setenv("SSL_CERT_DIR", "/nonexistent")
    own = issue(ca, "/CN=member", LOOPBACK, SERVER)
    options = peer_options(
        ca,
        own,
        peer_ca_file="",
        peer_system_roots=True,
        peer_verification="server-only",
    )

    assert_replicates(start_pair(make_cluster, transport, [options] * 2))


@both_transports
@pytest.mark.slow
def test_a_running_cluster_moves_from_plain_peers_to_tls(make_cluster, ca, transport):
    options = peer_options(ca, issue(ca, "/CN=member", LOOPBACK))
    cluster = make_cluster(3, start=False, tls="0")
    members = {node.name: node.peer_url for node in cluster}
    for node in cluster:
        configure(node, members, auth=options, transport={"plugin": transport})
    cluster.start()

    nodes = list(cluster)
    for node, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
        members[node.name] = node.peer_url.replace("http:", "https:")
        update = rpc.MemberUpdateRequest(ID=cluster.member_id(node), peerURLs=[members[node.name]])
        wait_until("the URL is updated", functools.partial(other.client.Cluster.MemberUpdate, update))
        assert node.stop() == 0
        configure(node, members, auth=options, transport={"plugin": transport}).start()
        node.client.put(node.name.encode(), b"moved")

    listed = cluster.one.client.Cluster.MemberList(rpc.MemberListRequest()).members
    assert sorted(url for member in listed for url in member.peerURLs) == sorted(members.values())
    cluster.hashes_agree()


@pytest.mark.slow
def test_members_turn_peer_tls_on_and_off_one_at_a_time(make_cluster, ca):
    """As under Canonical's charm, a member has its certificate only while its own URL is https://."""
    options = peer_options(ca, issue(ca, "/CN=member", LOOPBACK))
    cluster = make_cluster(3, start=False, tls="0")
    members = {node.name: node.peer_url for node in cluster}
    for node in cluster:
        configure(node, members)
    cluster.start()

    nodes = list(cluster)
    for scheme, settings in (("https:", {"auth": options}), ("http:", {})):
        for node, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
            cluster.move_leader(other)
            members[node.name] = node.peer_url.replace("http:", scheme)
            update = rpc.MemberUpdateRequest(ID=cluster.member_id(node), peerURLs=[members[node.name]])
            other.client.Cluster.MemberUpdate(update)
            assert node.stop() == 0
            configure(node, members, **settings).start()
            for each in nodes:
                each.client.put(each.name.encode(), scheme.encode())
        listed = cluster.one.client.Cluster.MemberList(rpc.MemberListRequest()).members
        assert sorted(url for member in listed for url in member.peerURLs) == sorted(members.values())
    assert all("peer_not_encrypted" in node.log() for node in nodes)
    cluster.hashes_agree()


@pytest.mark.slow
@pytest.mark.parametrize("first", ["update", "restart"])
def test_doctor_reports_half_a_move_to_peer_tls_and_the_other_half_completes_it(make_cluster, ca, first):
    options = peer_options(ca, issue(ca, "/CN=member", LOOPBACK))
    cluster = make_cluster(3, start=False, tls="0")
    members = {node.name: node.peer_url for node in cluster}
    for node in cluster:
        configure(node, members)
    cluster.start()
    members = {name: url.replace("http:", "https:") for name, url in members.items()}

    def update(node):
        request = rpc.MemberUpdateRequest(ID=cluster.member_id(node), peerURLs=[members[node.name]])
        node.client.Cluster.MemberUpdate(request)

    def restart(node):
        assert node.stop() == 0
        configure(node, members, auth=options).start()

    for node in cluster:
        (update if first == "update" else restart)(node)
        cluster.leader()
    wait_for_doctor(list(cluster), "clear text")
    if first == "restart":
        for node in cluster:
            update(node)
            for each in cluster:
                each.client.put(each.name.encode(), node.name.encode())
        flags = make_connection_flags(list(cluster))
        wait_until(
            "doctor finds no clear text",
            lambda: all(each["name"] != "peer_unencrypted" for each in diagnose(*flags).findings),
        )


@pytest.mark.slow
@both_transports
def test_a_peer_may_begin_its_handshake_after_six_seconds(make_cluster, ca, transport):
    own = issue(ca, "/CN=member", LOOPBACK)
    node = make_cluster(1, start=False, tls="0").one
    members = {"a": f"https://127.0.0.1:{node.peer_port}"}
    configure(node, members, auth=peer_options(ca, own), transport={"plugin": transport}).start()
    context = pki.ClientFiles(ca.cert, own).context()
    context.set_alpn_protocols(["h2"])

    with socket.create_connection(("127.0.0.1", node.peer_port), 10) as plain:
        assert select.select([plain], [], [], 6)[0] == [], "the node closed the connection"
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as secure:
            assert secure.getpeercert()["subject"] == ((("commonName", "member"),),)


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@both_transports
@pytest.mark.parametrize("hosts", [["[::]"], ["0.0.0.0"], ["127.0.0.1", "", "[::]", "localhost", "0.0.0.0"]])
def test_a_wildcard_peer_listener_has_both_ip_families(make_cluster, transport, hosts):
    node = make_cluster(1, start=False, tls="0").one
    listen = {
        "plugin": transport,
        "listen_urls": [f"http://{host}:{node.peer_port}" for host in hosts],
    }
    configure(node, {"a": node.peer_url}, transport=listen).start()

    for host in ["127.0.0.1", "::1"] if has_ipv6() else ["127.0.0.1"]:
        socket.create_connection((host, node.peer_port), 10).close()


@both_transports
def test_the_only_member_may_have_port_zero(make_cluster, transport):
    node = make_cluster(1, start=False, tls="0").one
    configure(node, {"a": "http://localhost:0"}, transport={"plugin": transport}).launch()
    assert_replicates([node])
