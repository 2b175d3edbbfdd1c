# SPDX-License-Identifier: Apache-2.0
"""Starts Keyway and a real etcd with the same generated flags, environment or YAML file.

Both must agree on whether they start, and on which clients they admit. KEYWAY_SEED selects the setups and
KEYWAY_START_SETUPS their number. The setups avoid the deliberate differences, which DIFFERENCES lists and checks.
"""

import dataclasses
import http.client
import json
import os
import random
import ssl
import string
import subprocess

import grpc
import pytest

from harness import paths, peers, pki
from harness.client import Client
from harness.cluster import free_port, wait_until
from harness.launcher import KEYWAY_ETCD, Launched

pytestmark = pytest.mark.slow
SEED = int(os.environ.get("KEYWAY_SEED", "1"))
SETUPS = int(os.environ.get("KEYWAY_START_SETUPS", "60"))

# For each flag, values that etcd accepts and values that it rejects. Python's types select the spellings.
GENERAL = {
    "heartbeat-interval": ([10, 20], [0, -1, 1000, "20ms"]),
    "snapshot-count": ([0, 100_000, 2**63], [-1, "many"]),
    "snapshot-catchup-entries": ([0, 100], [-5]),
    "quota-backend-bytes": ([0, -1, 2**33, 2**34], [2**63, "8Gi"]),
    "max-txn-ops": ([1, 10_000_000], [-1, 1.5]),
    "max-request-bytes": ([4096, 2**25], [-1]),
    "max-concurrent-streams": ([0, 100, 2**32 - 1], [2**32]),
    "max-learners": ([1, 3], ["x"]),
    "auth-token-ttl": ([0, 10, 10**9], [-1]),
    "auth-token": (
        ["simple", "simple,a=b", "jwt,sign-method=HS256,priv-key=$secret,ttl=168h,other=1"],
        ["JWT", "jwt,sign-method=HS256", "jwt,sign-method=HS256,priv-key=$secret,ttl=1d", "simple,a"],
    ),
    "auto-compaction-mode": (["periodic", "revision"], ["Periodic"]),
    "auto-compaction-retention": (["0", "1", "+8", "010", "30m", "1.5h"], ["-1", "1d", "1.5"]),
    "log-level": (["info", "INFO", "Warn", "warning", "fatal"], ["trace"]),
    "log-format": (["json", "console"], ["text"]),
    "logger": (["zap"], ["glog"]),
    "initial-cluster-state": (["new"], ["New", "join"]),
    "initial-cluster-token": (["a b", 'a"#b', "\u00e4"], []),
    "feature-gates": (
        ["InitialCorruptCheck=T", " AllBeta = false ,"],
        ["Nothing=true", "AllBeta", "AllBeta=yes"],
    ),
    "strict-reconfig-check": ([True, False], ["maybe"]),
    "enable-grpc-gateway": ([True, False], [2]),
    "host-whitelist": (["*", "127.0.0.1", "127.0.0.1,db.test"], []),
    "cors": (["*", "https://a.test:443"], ["a.test"]),
    "tls-min-version": (["TLS1.2", "TLS1.3"], ["TLSv1.3", "tls1.3", "TLS1.1"]),
    "tls-max-version": (["TLS1.2", "TLS1.3"], ["1.3"]),
    "cipher-suites": (
        [
            ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"],
            ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_RSA_WITH_3DES_EDE_CBC_SHA"],
            ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"],
        ],
        [["AES128-SHA"]],
    ),
}
DURATIONS = {
    "watch-progress-notify-interval": [0, 5],
    "corrupt-check-time": [0, 600],
    "compact-hash-check-time": [0, 90],
}
# The flags that the file has in a group, and their keys.
GROUPED = {
    **{name: ("client", name) for name in ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth")},
    **{
        f"peer-{name}": ("peer", name)
        for name in ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth")
    },
    "client-cert-allowed-hostname": ("client", "allowed-hostname"),
    "peer-cert-allowed-cn": ("peer", "allowed-cn"),
    "peer-cert-allowed-hostname": ("peer", "allowed-hostname"),
}


@dataclasses.dataclass
class Setup:
    """What a server is started with. $names stand for its ports and for files."""

    flags: list = dataclasses.field(default_factory=list)
    environment: dict = dataclasses.field(default_factory=dict)
    yaml: str = ""
    scheme: str = "http"


class Seconds(int):
    pass


def base_settings(scheme="http", peer_scheme="http"):
    client, peer = f"{scheme}://127.0.0.1:$client", f"{peer_scheme}://127.0.0.1:$peer"
    return {
        "name": "a",
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": f"a={peer}",
        "listen-metrics-urls": "http://127.0.0.1:$probe",
        "heartbeat-interval": 20,
        "election-timeout": 200,
        "bcrypt-cost": 4,
    }


def choose_tls(rng, settings, scheme, peer_scheme):
    if scheme == "https":
        settings["cert-file"] = "$cert"
        settings["key-file"] = rng.choices(["$key", "$foreign_key", "/nonexistent"], [18, 1, 1])[0]
        settings["client-cert-auth"] = rng.random() < 0.5
        if rng.random() < 0.7:
            settings["trusted-ca-file"] = "$ca"
            if rng.random() < 0.3:
                settings["client-cert-allowed-hostname"] = ["localhost", "other.test"]
            if rng.random() < 0.3:
                settings["client-crl-file"] = "$crl"
    if peer_scheme == "https" or rng.random() < 0.1:
        settings["peer-cert-file"], settings["peer-key-file"] = "$cert", "$key"
        optional = {
            "peer-trusted-ca-file": "$ca",
            "peer-client-cert-auth": True,
            "peer-cert-allowed-cn": ["server"],
            "peer-cert-allowed-hostname": ["localhost"],
        }
        settings.update({name: value for name, value in optional.items() if rng.random() < 0.4})


def choose_settings(rng, scheme):
    peer_scheme = rng.choice(["http", "http", "https"])
    settings = base_settings(scheme, peer_scheme)
    url = settings["listen-client-urls"]
    forms = [f" {url}\n", url.replace("http", "HTTP"), url.replace("127.0.0.1", "0.0.0.0"), f"{url},{url}"]
    settings["listen-client-urls"] = rng.choices(
        [url, *forms, f"{url}/v3", "127.0.0.1:1"], [20, 3, 3, 3, 3, 1, 1]
    )[0]
    choose_tls(rng, settings, scheme, peer_scheme)
    for name in rng.sample(sorted(GENERAL), 5):
        accepted, rejected = GENERAL[name]
        settings[name] = rng.choice(rejected if rejected and rng.random() < 0.05 else accepted)
    name = rng.choice(sorted(DURATIONS))
    if rng.random() < 0.4:
        settings[name] = Seconds(rng.choice(DURATIONS[name]))
    return settings


def spell_flag(rng, value):
    if isinstance(value, bool):
        return rng.choice(["1", "t", "TRUE", "true"] if value else ["0", "F", "False", "false"])
    if isinstance(value, Seconds):
        return rng.choice([f"{value}s", f"+{value}.s", f"0h{value * 1000}ms", f"{value * 10**6}\u00b5s"])
    if isinstance(value, int):
        return rng.choice([str(value), hex(value), oct(value), bin(value), f"{value:_}"])
    return ",".join(value) if isinstance(value, list) else str(value)


def spell_yaml(rng, value):
    if isinstance(value, bool):
        return rng.choice(["y", "Yes", "on", "true"] if value else ["N", "no", "OFF", "False"])
    if isinstance(value, int):
        number = value * 10**9 if isinstance(value, Seconds) else value
        exact = [f"{number}.0", f"{number:.15e}"] if abs(number) < 10**15 else []
        return rng.choice([str(number), hex(number), f"{number:_}", *exact])
    return json.dumps(value)


def write_yaml(rng, settings):
    lines, groups = [], {}
    for name, value in settings.items():
        if name == "client-crl-file":
            lines.append(f"ClientTLSInfo: {{CRLFile: {value}}}")
            continue
        group, key = GROUPED.get(name, ("", name))
        entry = f"{key.title() if rng.random() < 0.1 else key}: {spell_yaml(rng, value)}"
        (groups.setdefault(group, []) if group else lines).append(entry)
    for group, entries in groups.items():
        shared = [entry for entry in entries if rng.random() < 0.4]
        lines.append(
            f"x-{group}: &{group} {{{', '.join(shared)}}}\n{group}-transport-security:\n  <<: *{group}"
        )
        lines.extend(f"  {entry}" for entry in entries if entry not in shared)
    text = rng.choice(["", "---\n", "\ufeff", "# A comment.\n"]) + "\n".join(lines) + "\n"
    return text.replace("\n", "\r\n") if rng.random() < 0.2 else text


def generate(rng):
    setup = Setup(scheme=rng.choice(["http", "https", "https"]))
    settings = choose_settings(rng, setup.scheme)
    if rng.random() < 0.4:
        if "," in settings["listen-client-urls"]:  # etcd removes repeated URLs only from flags.
            settings["listen-client-urls"] = settings["advertise-client-urls"]
        setup.flags, setup.yaml = ["--config-file=etcd.yaml"], write_yaml(rng, settings)
        return setup
    for name, value in settings.items():
        text, dashes = spell_flag(rng, value), rng.choice(["-", "--"])
        if rng.random() < 0.4:
            setup.environment["ETCD_" + name.upper().replace("-", "_")] = text
        elif (
            isinstance(value, bool)
            or name in ("strict-reconfig-check", "enable-grpc-gateway")
            or rng.random() < 0.6
        ):
            setup.flags.append(f"{dashes}{name}={text}")
        else:
            setup.flags += [dashes + name, text]
    return setup


@dataclasses.dataclass
class Material:
    files: dict
    clients: dict


@pytest.fixture(scope="module")
def material(tmp_path_factory):
    folder = tmp_path_factory.mktemp("material")
    authority, foreign = pki.Authority(folder, "ca"), pki.Authority(folder, "foreign")
    server = authority.issue("server")
    clients = {
        "no certificate": None,
        "root": authority.issue("root"),
        "other host": authority.issue("user", ("DNS:elsewhere.test",)),
        "revoked": authority.issue("revoked"),
        "foreign CA": foreign.issue("root"),
    }
    authority.revoke(clients["revoked"])
    convert = ["openssl", "crl", "-outform", "DER", "-out", folder / "crl.der"]
    subprocess.run(convert, input=authority.list_text(), text=True, check=True)
    (folder / "secret").write_text("a secret that is long enough for HS256")
    files = {"ca": authority.cert, "cert": server.cert, "key": server.key, "crl": folder / "crl.der"}
    files |= {"secret": folder / "secret", "foreign_key": clients["foreign CA"].key}
    return Material(files, {name: pki.ClientFiles(authority.cert, own) for name, own in clients.items()})


def http_status(port, path, context=None, host="127.0.0.1", body=None):
    """Returns the status of a request, or None if the connection is refused or closed."""
    timeout = 10 * paths.SLOWNESS
    connection = (
        http.client.HTTPSConnection("127.0.0.1", port, timeout=timeout, context=context)
        if context
        else http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    )
    try:
        connection.request("POST" if body else "GET", path, body, {"Host": host})
        return connection.getresponse().status
    except OSError, http.client.HTTPException:
        return None
    finally:
        connection.close()


def can_put(client):
    try:
        client.put(b"k", b"v")
    except grpc.RpcError:
        return False
    return True


def observe_certificate_login(port, files):
    """Enables authentication, and returns whether the certificate with CN=root alone may write."""
    for words in ("user add root:pw", "user grant-role root root", "auth enable"):
        command = [
            paths.KEYWAYCTL,
            f"--endpoints=https://127.0.0.1:{port}",
            *files.ctl_arguments(),
            # On a busy machine, both servers are slow to shake hands and to hash the password.
            "--dial-timeout=60s",
            "--command-timeout=60s",
            *words.split(),
        ]
        done = subprocess.run(command, check=False, capture_output=True, text=True, env={})
        assert done.returncode == 0, done.stderr
    with Client(f"127.0.0.1:{port}", files) as client:
        return can_put(client)


def observe_clients(setup, port, material):
    if setup.scheme == "http":
        seen = {f"Host {host}": http_status(port, "/version", host=host) for host in ("127.0.0.1", "db.test")}
        seen["JSON"] = http_status(port, "/v3/kv/range", body=b'{"key":"aw=="}')
        with Client(f"127.0.0.1:{port}") as client:
            return {**seen, "gRPC": can_put(client)}
    seen = {"plain text": http_status(port, "/version") == 200}
    for name, files in material.clients.items():
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            context = files.context()
            context.minimum_version = context.maximum_version = version
            seen[f"{name}, {version.name}"] = http_status(port, "/version", context) == 200
    if seen["root, TLSv1_2"] or seen["root, TLSv1_3"]:
        seen["CN is a user"] = observe_certificate_login(port, material.clients["root"])
    return seen


def observe(program, setup, material, directory):
    """Returns what a user sees of one start, and the server's output."""
    directory.mkdir()
    ports = {"client": free_port(), "peer": free_port(), "probe": free_port()}

    def fill(text):
        return string.Template(text).substitute(material.files, **ports)

    (directory / "etcd.yaml").write_bytes(fill(setup.yaml).encode())
    environment = {name: fill(value) for name, value in setup.environment.items()}
    run = Launched(directory / "log", [fill(flag) for flag in setup.flags], environment, program)
    try:
        wait_until(
            f"{program} is ready or has exited",
            lambda: run.process.poll() is not None or http_status(ports["probe"], "/health") == 200,
        )
        seen = observe_clients(setup, ports["client"], material) if run.process.poll() is None else {}
        return seen if run.process.poll() is None else "refused", run.output()
    finally:
        run.kill()


@pytest.mark.parametrize("number", range(SETUPS))
def test_keyway_starts_and_admits_like_etcd(number, material, need, tmp_path):
    setup = generate(random.Random(f"{SEED}/{number}"))
    print(f"KEYWAY_SEED={SEED}", *setup.flags, setup.environment, setup.yaml, sep="\n")
    expected, etcd_output = observe(need(peers.etcd), setup, material, tmp_path / "etcd")
    seen, output = observe(KEYWAY_ETCD, setup, material, tmp_path / "keyway")
    assert seen == expected, f"etcd:\n{etcd_output[-1500:]}\nKeyway:\n{output[-1500:]}"


TLS = ["--listen-client-urls=https://127.0.0.1:$client", "--cert-file=$cert", "--key-file=$key"]
# Additional flags and variables, and the server that refuses them.
DIFFERENCES = [
    (["--enable-v2"], {}, "etcd"),
    (["--logger=capnslog"], {}, "etcd"),
    ([], {"ETCD_NAME": "b"}, "etcd"),
    (["--initial-advertise-peer-urls=http://127.0.0.1:1"], {}, "etcd"),
    (["--feature-gates=LeaseCheckpointPersist=true"], {}, "etcd"),
    ([*TLS, "--client-crl-file=$crl"], {}, "keyway"),
    ([*TLS, "--client-cert-allowed-hostname=localhost"], {}, "keyway"),
    (["--peer-auto-tls", "--peer-cert-allowed-cn=a"], {}, "keyway"),
]


@pytest.mark.parametrize("flags, environment, refuser", DIFFERENCES)
def test_documented_differences(flags, environment, refuser, material, need, tmp_path):
    base = [f"--{name}={value}" for name, value in base_settings().items()]
    setup = Setup(base + flags, environment, scheme="https" if TLS[0] in flags else "http")
    for name, program in (("etcd", need(peers.etcd)), ("keyway", KEYWAY_ETCD)):
        seen, output = observe(program, setup, material, tmp_path / name)
        assert (seen == "refused") == (name == refuser), output[-1500:]
