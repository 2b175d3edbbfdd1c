# SPDX-License-Identifier: Apache-2.0
"""Passwords, keys and tokens in files as editors save them, at a start and in --check-config."""

import codecs
import os
import subprocess

import pytest

from harness import paths
from harness.auto import wait_for_log
from harness.cluster import wait_settled
from harness.versions import run_ctl


def save_on_windows(text):
    return codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode() + b"\r\n\r\n"


def check_sections(tmp_path, sections):
    config = tmp_path / "keyway.toml"
    node = (
        f'[node]\nname = "a"\ndata_dir = "{tmp_path}/data"\n[cluster.members]\na = "http://127.0.0.1:2380"\n'
    )
    config.write_text(node + sections)
    command = [paths.KEYWAYD, "--check-config", "--config", config]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


OIDC = '[[auth]]\nplugin = "auth-oidc"\nissuer = "https://127.0.0.1:1"\naudiences = ["a"]\ngroup_roles = ["a=b"]\n'
SECTIONS = {
    "password": '[cluster]\ninitial_root_password_file = "FILE"\n',
    "master key": '[encryption]\nkey_file = "FILE"\n',
    "jwt key": '[[auth]]\nplugin = "auth-password"\ntokens = "jwt"\njwt_private_key_file = "FILE"\n',
    "certificate": '[[auth]]\nplugin = "auth-mtls"\ncert_file = "FILE"\nkey_file = "FILE"\nca_file = "FILE"\n',
    "key set": OIDC + 'jwks_file = "FILE"\n',
    "bearer token": OIDC + 'bearer_token_file = "FILE"\n',
    "CA": OIDC + 'ca_file = "FILE"\n',
}


@pytest.mark.parametrize("name", SECTIONS)
def test_the_check_names_a_missing_file_and_utf_16(tmp_path, name):
    file = tmp_path / "secret"
    sections = SECTIONS[name].replace("FILE", str(file))
    result = check_sections(tmp_path, sections)
    assert result.returncode == 2 and str(file) in result.stderr and "No such file" in result.stderr

    for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
        file.write_text("some secret\r\n", encoding=encoding)
        result = check_sections(tmp_path, sections)
        assert result.returncode == 2 and "UTF-16" in result.stderr, encoding


def test_the_check_reads_the_token_file_and_warns_of_a_missing_backup(tmp_path):
    result = check_sections(tmp_path, f'[transport]\ntoken_file = "{tmp_path}"\n')
    assert result.returncode == 2 and "not a regular file" in result.stderr

    result = check_sections(tmp_path, f'[cluster]\nstate = "auto"\nrestore_from = ["{tmp_path}/gone.db"]\n')
    assert result.returncode == 0 and f"cannot read {tmp_path}/gone.db" in result.stderr


def test_an_hmac_secret_may_look_like_utf_16(tmp_path):
    (tmp_path / "key").write_bytes(codecs.BOM_UTF16_LE + os.urandom(30))
    sections = SECTIONS["jwt key"].replace("FILE", str(tmp_path / "key")) + 'jwt_method = "HS256"\n'
    assert check_sections(tmp_path, sections).returncode == 0


def start_with_password_file(make_cluster, file):
    option = f'initial_root_password_file = "{file}"'
    node = make_cluster(1, of="keyway", start=False, tls="0", cluster_options=[option]).one
    wait_for_log(node.launch(), "ready to serve client requests")
    return node


def test_root_logs_in_with_the_visible_password(make_cluster, tmp_path):
    (tmp_path / "password").write_bytes(save_on_windows("correct horse"))
    node = start_with_password_file(make_cluster, tmp_path / "password")

    run_ctl(node.endpoint, "--user=root:correct horse", "put", "key", "value")


def test_keywayctl_reads_passwords_with_a_byte_order_mark(make_cluster, tmp_path):
    (tmp_path / "password").write_text("first")
    node = start_with_password_file(make_cluster, tmp_path / "password")

    def run_with_input(saved, *words):
        command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", *words]
        subprocess.run(command, input=saved, check=True, timeout=60)

    run_with_input(
        save_on_windows("second"), "--user=root:first", "user", "passwd", "root", "--interactive=false"
    )
    run_ctl(node.endpoint, "--user=root:second", "put", "key", "value")
    run_with_input(save_on_windows("second"), "--user=root", "put", "key", "value")

    # Earlier releases stored the mark as a part of the password.
    run_ctl(node.endpoint, "--user=root:second", "user", "add", "old:\ufeffthird")
    run_with_input(save_on_windows("third"), "--user=old", "user", "get", "old")


def test_pem_files_that_were_saved_on_windows_and_joined_are_read(make_cluster):
    cluster = make_cluster(1, of="keyway", start=False, tls="1")
    node = cluster.one
    node.write_certificates()
    for file in node.tls_dir.iterdir():
        file.write_bytes(save_on_windows(file.read_text()))
    (node.tls_dir / "ca.pem").write_bytes(
        b"".join((node.tls_dir / name).read_bytes() for name in ("peer-ca.pem", "ca.pem"))
    )

    node.start()

    assert node.client.put(b"key", b"value").header.revision == 2


def test_keywayctl_reads_a_joined_bundle_from_a_pipe(make_cluster):
    cluster = make_cluster(1, of="keyway", tls="1")
    node, own = cluster.one, cluster.client_files.own
    roots = [save_on_windows((node.tls_dir / name).read_text()) for name in ("peer-ca.pem", "ca.pem")]
    tls = ["--cacert=/dev/stdin", f"--cert={own.cert}", f"--key={own.key}"]
    command = [paths.KEYWAYCTL, f"--endpoints={node.client_url}", *tls, "put", "key", "value"]

    assert subprocess.check_output(command, input=b"".join(roots), timeout=60) == b"OK\n"


def test_keywayctl_names_utf_16_in_its_tls_files(make_cluster, tmp_path):
    node = make_cluster(1, of="keyway", tls="1").one
    (tmp_path / "ca.pem").write_text((node.tls_dir / "ca.pem").read_text(), encoding="utf-16")
    command = [paths.KEYWAYCTL, f"--endpoints={node.client_url}", f"--cacert={tmp_path}/ca.pem", "get", "key"]

    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    assert result.returncode != 0 and "UTF-16" in result.stderr


@pytest.mark.parametrize("variable", ["AWS_SHARED_CREDENTIALS_FILE", "HOME"])
def test_aws_credentials_in_utf_16_are_named(tmp_path, monkeypatch, variable):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    file = tmp_path / ".aws" / "credentials"
    file.parent.mkdir()
    file.write_text("[default]\naws_access_key_id = a\naws_secret_access_key = b\n", encoding="utf-16")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv(variable, str(tmp_path if variable == "HOME" else file))

    result = check_sections(
        tmp_path, '[backup]\nto = "s3://bucket/folder"\ns3_endpoint = "http://127.0.0.1:1"\n'
    )

    assert "UTF-16" in result.stderr


def test_members_whose_token_files_differ_in_line_ends_accept_each_other(make_cluster):
    cluster = make_cluster(2, of="keyway", start=False, tls="0", transport="tcp")
    for node, saved in zip(cluster, (b"shared words", save_on_windows("shared words")), strict=True):
        node.directory.mkdir(parents=True)
        (node.directory / "token").write_bytes(saved)
        text = node.config().replace("[transport]\n", '[transport]\ntoken_file = "token"\n')
        node.config = lambda text=text: text
        node.launch()

    wait_settled(cluster)
    assert cluster.one.client.put(b"key", b"value").header.revision == 2
