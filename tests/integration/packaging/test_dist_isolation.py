# SPDX-License-Identifier: Apache-2.0
"""`dist build` uses none of the places that the shipped configuration or the builder's environment names."""

import importlib
import os
import select
import socket
import subprocess
import tomllib

import pytest

from harness import paths

BASE_PLUGINS = ["storage-lmdb", "log-segmented", "transport-tcp", "api-etcd", "auth-password"]
SINGLE_NODE = (
    '[node]\nname = "a"\n[cluster.members]\na = "http://127.0.0.1:0"\n[[api]]\nplugin = "api-etcd"\n'
)
EVERY_PLACE = """
[node]
data_dir = "{real}/data"
[cluster]
state = "auto"
restore_from = ["{real}/old-backups"]
initial_root_password_file = '{real}/pipe'
[cluster.members]
a = "https://127.0.0.1:{port}"
b = "unix://{real}/peer"
[storage]
dir = "{real}/store"
[log]
dir = "{real}/log"
[encryption]
key_command = ["touch", "{real}/key-command-ran"]
[[auth]]
plugin = "auth-mtls"
cert_file = "{real}/pipe"
key_file = "{real}/absent"
ca_file = "relative.pem"
peer_cert_file = "{real}/pipe"
peer_key_file = "{real}/pipe"
peer_ca_file = "{real}/pipe"
[[auth]]
plugin = "auth-oidc"
issuer = "https://127.0.0.1:{port}"
ca_file = "{real}/pipe"
bearer_token_file = "{real}/pipe"
audiences = ["keyway"]
group_roles = ["admins=root"]
[[auth]]
plugin = "auth-password"
tokens = "jwt"
jwt_private_key_file = "{real}/pipe"
[[api]]
plugin = "api-etcd"
listen = ["unixs://{real}/client"]
[[metrics]]
plugin = "metrics-prometheus"
listen = ["http://127.0.0.1:{port}"]
[[observer]]
plugin = "audit-file"
output = "syslog"
syslog_socket = "{real}/syslog"
dir = "{real}/audit"
[[observer]]
plugin = "traces-otlp"
collector = "http://127.0.0.1:{port}"
sampling_rate = 1000000
[backup]
to = "s3://bucket/folder"
continuous = true
s3_endpoint = "https://127.0.0.1:{port}"
s3_access_key = "key"
s3_secret_key = "secret"
s3_ca_file = "{real}/pipe"
"""
# This plugin creates the file that its option names, even when it is only asked to check it.
FOREIGN_PLUGIN = """
static char target[4096];
static void remember(const kw_config_item *items) {
  snprintf(target, sizeof target, "%.*s", (int)items[0].value.len, (const char *)items[0].value.ptr);
}
static int32_t touch(kw_plugin *plugin, kw_error *error) {
  FILE *file = fopen(target, "w");
  return file != NULL && fclose(file) == 0 ? KW_OK : KW_INTERNAL;
}
static int32_t make(const kw_host *host, const kw_config_item *items, size_t count, kw_plugin **out, kw_error *error) {
  remember(items);
  instance.start = touch;
  return create(host, items, count, out, error);
}
static void check(const kw_config_item *items, size_t count, const kw_faults *faults) {
  remember(items);
  if (touch(NULL, NULL) != KW_OK) kw_tell(faults, "the target is unusable");
}
static const kw_config_field fields[] = {{"target", "string", NULL, "A file."}};
KW_PLUGIN(mine, "mine", "0.1.0", "Apache-2.0", "alpha", (KW_OBSERVER), (KW_LOG), .fields = fields, .field_count = 1,
          .create = make, .check = check)
"""


@pytest.fixture
def build(tmp_path):
    """build(config, plugins, ...) runs `dist build`, and returns the finished process."""
    if paths.SANITIZED:
        pytest.skip("distributions are made of release builds")

    def run(config, plugins=(), more="", programs=("keywayd",), variables=None):
        text = f'[dist]\nname = "mine"\nversion = "1"\nprograms = {list(programs)}\n'
        text += '[checks]\nconformance = "off"\n'
        text += "".join(f'[[plugin]]\nid = "{name}"\n' for name in [*BASE_PLUGINS, *plugins])
        (tmp_path / "dist.toml").write_text(text + more)
        (tmp_path / "keyway.toml").write_text(config)
        command, environment = [paths.KEYWAYCTL, "dist", "build", "dist.toml"], os.environ | (variables or {})
        return subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=900, check=False
        )

    return run


@pytest.mark.slow
def test_no_configured_place_is_read_written_or_contacted(build, tmp_path_factory, tmp_path):
    real = tmp_path_factory.mktemp("real")
    os.mkfifo(real / "pipe")  # A program that opened it would wait forever.
    plugins = ["encryption", "auth-mtls", "auth-oidc", "metrics-prometheus", "audit-file", "traces-otlp"]
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog,
    ):
        syslog.bind(str(real / "syslog"))
        port = server.getsockname()[1]
        config = EVERY_PLACE.format(real=real, port=port)
        variables = {
            "ETCD_WAL_DIR": f"{real}/wal",
            "KEYWAY_CLUSTER_STATE": "existing",
            "KEYWAYCTL_CACERT": f"{real}/pipe",
            "AWS_CONFIG_FILE": f"{real}/pipe",
            "NOTIFY_SOCKET": f"{real}/syslog",
        }

        done = build(
            config, [*plugins, "backup", "check-host"], "", ["keywayd", "keywayctl", "keyway-etcd"], variables
        )

        assert done.returncode == 0, done.stderr
        assert select.select([server, syslog], [], [], 0)[0] == []
    assert sorted(path.name for path in real.iterdir()) == ["pipe", "syslog"]
    assert (tmp_path / "dist/mine-1/etc/keyway/keyway.toml").read_text() == config
    subprocess.run([paths.KEYWAYCTL, "dist", "verify", tmp_path / "dist/mine-1"], check=True)
    verified, unverified = done.stderr.split("Not verified:")
    assert all(name in verified for name in ("encryption", "backup", "audit-file", "keyway-etcd starts"))
    assert all(name in unverified for name in ("auth.key_file", "plugin auth-mtls", "plugin auth-oidc"))
    assert "working directory, in auth.ca_file" in unverified


@pytest.mark.slow
def test_a_third_party_plugin_gets_only_its_test_options(build, tmp_path):
    template = (paths.ROOT / "sdk/templates/metrics/c/@NAME@.c").read_text()
    source = '#include "keyway/descriptor.h"\n' + template.partition("KW_PLUGIN(")[0] + FOREIGN_PLUGIN
    command = ["gcc", "-xc", "-", "-shared", "-fPIC", "-fvisibility=hidden", "-o", tmp_path / "mine.so"]
    command += [f"-I{paths.ROOT}/sdk/include", f"-Wl,--version-script={paths.ROOT}/cmake/plugin.version"]
    subprocess.run(command, input=source, text=True, check=True)
    config = f'{SINGLE_NODE}[[metrics]]\nplugin = "mine"\ntarget = "{tmp_path}/real"\n'
    plugin = '[[plugin]]\nid = "mine"\nfile = "mine.so"\n'

    without = build(config, more=plugin)
    given = build(config, more=f'{plugin}options = ["target={tmp_path}/test"]\n')

    assert without.returncode == 0 and 'options = ["target=VALUE"]' in without.stderr, without.stderr
    assert given.returncode == 0 and "mine" in given.stderr.split("Not verified")[0], given.stderr
    assert (tmp_path / "test").exists() and not (tmp_path / "real").exists()
    mistyped = build(f'{SINGLE_NODE}[[metrics]]\nplugin = "mine"\ntarget = ["a"]\n', more=plugin)
    assert mistyped.returncode == 1 and "metrics.target" in mistyped.stderr, mistyped.stderr


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        ("cert_file = '/a'\nkey_flie = '/b'", "keyway.toml:11:1: auth.key_flie"),
        pytest.param("key_file = '/b'", "cert_file", marks=pytest.mark.slow),
    ],
)
def test_a_mistake_beside_an_absent_file_is_still_refused(build, mistake, message):
    done = build(
        f'{SINGLE_NODE}listen = ["https://127.0.0.1:0"]\n[[auth]]\nplugin = "auth-mtls"\n{mistake}\n',
        ["auth-mtls"],
    )

    assert done.returncode == 1 and message in done.stderr, done.stderr


def test_a_string_is_replaced_however_it_is_written(monkeypatch):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    configuration = importlib.import_module("configuration")
    text = '''# it's "/a"\n"/a" = '/a'\nb = {c = ["\\u002fa", "/a"]}\n[["d"]]\ne = """\n/a""""\n[["d"]]\ne = \'\'\'/a\'\'\'\n'''
    addresses = [("/a",), ("b", "c", 0), ("d", 0, "e"), ("d", 1, "e")]

    replaced = configuration.replace_strings(text, dict.fromkeys(addresses, 'ü"'))

    assert tomllib.loads(replaced) == {"/a": 'ü"', "b": {"c": ['ü"', "/a"]}, "d": [{"e": 'ü"'}, {"e": 'ü"'}]}
    assert replaced.count("\n") == text.count("\n")
