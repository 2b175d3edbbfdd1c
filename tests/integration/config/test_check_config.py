# SPDX-License-Identifier: Apache-2.0
"""keywayd --check-config warns of likely mistakes, and refuses what cannot work or cannot be enforced."""

import pytest

from harness import pki
from harness.handmade import check_config, config_text, issue

MEMBERS = {"a": "https://127.0.0.1:2380", "b": "https://127.0.0.2:2380"}
LISTEN = ["https://127.0.0.1:2379"]


@pytest.fixture(scope="module")
def auth(tmp_path_factory):
    """The options of member a, with separate CAs for clients and members."""
    folder = tmp_path_factory.mktemp("pki")
    clients, members = (
        pki.Authority(folder, "clients"),
        pki.Authority(folder, "members"),
    )
    own = issue(members, "/CN=a", "subjectAltName=IP:127.0.0.1")
    return {
        "cert_file": own.cert,
        "key_file": own.key,
        "ca_file": clients.cert,
        "peer_cert_file": own.cert,
        "peer_key_file": own.key,
        "peer_ca_file": members.cert,
    }


def test_a_correct_configuration_has_no_warning(tmp_path, auth):
    done = check_config(tmp_path, config_text("a", MEMBERS, LISTEN, auth))
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize(
    ("change", "warning"),
    [
        ({"name": "b"}, "has no SAN for 127.0.0.2"),
        (
            {"listen": ["http://127.0.0.1:2379"]},
            "clients are not asked for a certificate",
        ),
        (
            {"listen": [*LISTEN, "http://127.0.0.1:2378"]},
            '"http://127.0.0.1:2378" has no TLS',
        ),
        (
            {"members": {**MEMBERS, "c": "http://127.0.0.3:2380"}},
            'c: "http://127.0.0.3:2380" has no TLS',
        ),
        (
            {"members": {"a": "http://127.0.0.1:2380"}},
            "members are not asked for a certificate",
        ),
        (
            {"transport": {"listen_urls": ["http://0.0.0.0:2380"]}},
            "have different schemes",
        ),
    ],
)
def test_a_likely_mistake_is_a_warning(tmp_path, auth, change, warning):
    arguments = {
        "name": "a",
        "members": MEMBERS,
        "listen": LISTEN,
        "auth": auth,
        **change,
    }
    done = check_config(tmp_path, config_text(**arguments))

    (line,) = done.stderr.splitlines()
    assert done.returncode == 0 and ": warning: " in line and warning in line


def test_one_ca_for_clients_and_members_is_a_warning(tmp_path, auth):
    done = check_config(
        tmp_path,
        config_text("a", MEMBERS, LISTEN, {**auth, "ca_file": auth["peer_ca_file"]}),
    )
    assert done.returncode == 0 and "warning: auth: ca_file and peer_ca_file trust the same CA" in done.stderr


@pytest.mark.parametrize(
    ("host", "code"),
    [("127.0.0.1", 2), ("localhost", 2), ("0.0.0.0", 2), ("127.0.0.9", 0)],
)
def test_clients_and_peers_cannot_share_a_socket(tmp_path, host, code):
    done = check_config(
        tmp_path,
        config_text("a", {"a": "http://127.0.0.1:2380"}, [f"http://{host}:2380"]),
    )
    assert (done.returncode, "different ports" in done.stderr) == (code, code == 2)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (
            {"allowed_hostnames": ["x"], "client_certificate": "optional"},
            "allowed_hostnames: cannot be enforced",
        ),
        (
            {"allowed_cns": ["x"], "client_certificate": "optional"},
            "allowed_cns: cannot be enforced",
        ),
        (
            {"peer_allowed_cns": ["x"], "peer_verification": "server-only"},
            "peer_allowed_cns: cannot be enforced",
        ),
        (
            {"peer_crl_file": "x", "peer_verification": "server-only"},
            "peer_crl_file: cannot be enforced",
        ),
        (
            {"peer_allowed_cns": ["x"], "peer_allowed_hostnames": ["x"]},
            "set only one of the two",
        ),
        ({"system_roots": True}, "set only one of the two"),
        ({"min_version": "1.3", "max_version": "1.2"}, "lower than min_version"),
        ({"peer_client_key_file": "x"}, "peer_client_cert_file is not set"),
    ],
)
def test_a_setting_that_cannot_be_enforced_is_an_error(tmp_path, auth, options, error):
    done = check_config(tmp_path, config_text("a", MEMBERS, LISTEN, {**auth, **options}))
    assert done.returncode == 2 and error in done.stderr


def test_a_key_that_the_system_rejects_is_an_error_with_a_remedy(tmp_path, auth, monkeypatch):
    policy = tmp_path / "openssl.cnf"
    sections = "openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = system\n[system]\n"
    monkeypatch.setenv("OPENSSL_CONF", str(policy))
    for level, code in ((5, 2), (1, 0)):
        policy.write_text(f"{sections}CipherString = DEFAULT:@SECLEVEL={level}\n")
        done = check_config(tmp_path, config_text("a", MEMBERS, LISTEN, auth))
        assert (done.returncode, "lower SECLEVEL" in done.stderr) == (code, code == 2)


def test_port_zero_is_refused_for_a_member_that_others_dial(tmp_path):
    members = {"a": "http://127.0.0.1:0", "b": "http://127.0.0.1:2380"}
    done = check_config(tmp_path, config_text("a", members, ["http://127.0.0.1:2379"]))
    assert done.returncode == 2 and "cluster.members.a: expected a URL" in done.stderr


DOTS = "a." * 200_000
REFUSED_FILES = {
    "dotted key": (f"[node]\n{DOTS}a = 1", "2:32: a key has more than 16 dotted parts"),
    "dotted header": (f"[{DOTS}a]", "more than 16 dotted parts"),
    "quoted parts": ("[[" + "'a' . " * 100_000 + "a]]", "more than 16 dotted parts"),
    "after a multi-line string": (
        f'x = {{y = """a"""", {DOTS}a = 1}}',
        "more than 16 dotted parts",
    ),
    "after a backslash": (
        f"x = {{y = '\\', {DOTS}a = 1}}",
        "more than 16 dotted parts",
    ),
    "arrays": ("x = " + "[" * 500_000, "nested more than 16 deep"),
    "inline tables": ("x = " + "{a=" * 200_000, "nested more than 16 deep"),
    "many keys": (
        "[cluster.members]\n" + "".join(f'm{n}="u"\n' for n in range(80_000)),
        "more than 10000",
    ),
    "long header": (
        f"[node.{'x' * 500_000}]\n" + "".join(f"k{n}=1\n" for n in range(9000)),
        "longer than 1024",
    ),
    "oversized": ("#" * (2 << 20), "larger than the limit of 1 MiB"),
    "UTF-16": ("[node]".encode("utf-16"), "save it as UTF-8"),
    "UTF-32": ("[node]".encode("utf-32-be"), "the file is in UTF-32"),
    "Latin-1": ("[node]\n# caf\xe9".encode("latin-1"), "line 2 is not valid UTF-8"),
    "NUL": (b"[node]\n\0\0\0", "line 2 has a NUL byte"),
    "[[auth]] after [auth]": (
        "[auth]\n[[auth]] # x",
        "2:1: [auth] allows only one authenticator",
    ),
    "[auth] after [[auth]]": ("[[auth]]\r\n[ auth ]\r\n", "write [[auth]] above each"),
    "[auth] twice": ("[auth]\n[auth]\n", "write [[auth]] above each"),
}


@pytest.mark.parametrize("name", REFUSED_FILES)
def test_a_malformed_file_gets_one_clear_error(tmp_path, name):
    text, error = REFUSED_FILES[name]
    done = check_config(tmp_path, text)
    assert done.returncode == 2 and error in done.stderr and len(done.stderr) < 200


def test_dots_and_brackets_in_strings_and_comments_do_not_count(tmp_path):
    noise = ".[{" * 40
    text = config_text("a", {"a": "http://127.0.0.1:2380"}, ["http://127.0.0.1:2379"])
    text = f'\ufeff# it\'s {noise}\n[cluster]\ntoken = """\\"{noise}\n\'{noise}"""\n{text}'
    assert check_config(tmp_path, text).returncode == 0
