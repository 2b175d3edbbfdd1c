# SPDX-License-Identifier: Apache-2.0
"""The trust between the directories of a split. tests/docs/test_tls_page.py runs clusters with their files."""

import json
import shutil
import tomllib

import pytest

from harness.admin_machine import AdminMachine

pytestmark = pytest.mark.slow

SPLIT = "keywayctl cluster init 10.0.0.2 --dir target --split-from source"


@pytest.fixture
def admin(tmp_path):
    machine = AdminMachine(tmp_path)
    machine.check(
        "keywayctl cluster init 10.0.0.1 --dir source; keywayctl cluster add-client --dir source app"
    )
    return machine


def accepts(admin, folder, client):
    """Returns whether the members in `folder` would accept the client's certificate."""
    (tls,) = admin.folder.glob(f"{folder}/members/*/tls")
    files = f"-CAfile {tls}/client-ca.pem -CRLfile {tls}/client-crl.pem"
    return admin.run(f"openssl verify -crl_check {files} {client}/cert.pem").returncode == 0


def verifies(admin, client, folder):
    """Returns whether the client would accept the certificate of the members in `folder`."""
    (tls,) = admin.folder.glob(f"{folder}/members/*/tls")
    return admin.run(f"openssl verify -CAfile {client}/ca.pem {tls}/server.pem").returncode == 0


def refuse(admin, command):
    done = admin.run(command)
    assert done.returncode != 0 and done.stdout.endswith("Result: not applied\n"), done.stdout
    return done.stdout


def test_a_target_gets_the_settings_but_not_the_backups_and_stays_stopped(admin):
    shared = admin.folder / "source/shared.toml"
    text = shared.read_text().replace("[cluster]\n", "[cluster]\nrestore_from = ['/backups']\n")
    shared.write_text(text + '[limits]\ntxn_ops_max = 9\n[backup]\nto = "/backups"\ncontinuous = true\n')
    for flags in ("", "--backup-to /backups/"):
        assert "a destination of its own" in refuse(admin, f"{SPLIT} {flags}")
    assert not (admin.folder / "target").exists()

    destination = str(admin.folder / 'a "b"')
    admin.check(f"{SPLIT} --backup-to '{destination}'")
    said = admin.check("ssh root@10.0.0.2 sh < target/members/10.0.0.2/install.sh")

    config = tomllib.loads((admin.host(2) / "etc/keyway.toml").read_text())
    assert (config["limits"], config["backup"]["to"]) == ({"txn_ops_max": 9}, destination)
    assert config["cluster"]["restore_from"] == [destination]
    assert "Installed the member" in said
    assert "start" not in (admin.host(2) / "systemctl.log").read_text().split()
    assert json.loads((admin.folder / "source/cluster.json").read_text())["format"] == 3
    admin.check("keywayctl cluster add-host --dir target 10.0.0.3")
    assert "Started" in admin.check("ssh root@10.0.0.3 sh < target/members/10.0.0.3/install.sh")


def test_trust_follows_a_chain_of_splits_in_one_direction(admin):
    admin.check(f"{SPLIT}; keywayctl cluster init 10.0.0.3 --dir third --split-from target/")
    app = "source/clients/app"

    for folder in ("source", "third"):
        for step in (1, 2, 3):
            admin.check(f"keywayctl cluster rotate-ca --dir {folder} --step {step} --yes")
            assert all(
                accepts(admin, each, app) and verifies(admin, app, each) for each in ("target", "third")
            )
    assert not accepts(admin, "source", "target/clients/root")
    assert not accepts(admin, "target", "third/clients/root")
    assert "split from it" in refuse(admin, "keywayctl cluster update --dir source --split-from third")
    assert "--unlink" in refuse(admin, "keywayctl cluster update --dir third --split-from source")
    assert "source's --dir" in refuse(admin, "keywayctl cluster revoke --dir target app")

    assert "third/members" in admin.check("keywayctl cluster revoke --dir source app")
    assert not accepts(admin, "target", app) and not accepts(admin, "third", app)
    assert "has no link" in refuse(admin, "keywayctl cluster update --dir source --unlink typo")
    unlink = "keywayctl cluster update --dir source --unlink target"
    assert "third/members" in admin.check(unlink) and admin.check(unlink).endswith("Result: unchanged\n")
    assert not accepts(admin, "third", "source/clients/root") and accepts(
        admin, "third", "target/clients/root"
    )


def test_a_missing_directory_is_reported_until_it_is_linked_again(admin):
    admin.check(SPLIT)
    shutil.copytree(admin.folder / "source", admin.folder / "copy")
    assert "does not link back" in refuse(admin, "keywayctl cluster revoke --dir copy app")
    (admin.folder / "target").rename(admin.folder / "moved")

    assert "nothing was changed" in refuse(admin, "keywayctl cluster rotate-ca --dir source --step 1")
    assert "would still accept it" in refuse(admin, "keywayctl cluster revoke --dir source app")
    assert not accepts(admin, "source", "source/clients/app")
    assert "Warning" in admin.check("keywayctl cluster renew --dir moved")
    assert accepts(admin, "moved", "source/clients/app")

    admin.check("keywayctl cluster update --dir moved --split-from source")
    admin.check("keywayctl cluster update --dir source --unlink target")
    assert "Warning" not in admin.check("keywayctl cluster revoke --dir source app")
    assert not accepts(admin, "moved", "source/clients/app") and accepts(
        admin, "moved", "source/clients/root"
    )


def test_a_pem_file_stands_for_another_source(admin):
    bundle, tls = admin.folder / "bundle.pem", admin.folder / "source/members/127.0.0.1/tls"
    split = SPLIT.replace("from source", "from bundle.pem")

    def write_bundle():
        text = "".join((tls / f"{name}.pem").read_text() for name in ("client-ca", "client-crl", "peer-key"))
        bundle.write_text(text, encoding="utf-8-sig", newline="\r\n")

    assert "cannot read" in refuse(admin, split)
    bundle.write_text("no PEM")
    assert "has no CA certificate" in refuse(admin, split)
    write_bundle()
    admin.check(split)

    assert accepts(admin, "target", "source/clients/app") and verifies(admin, "target/clients/root", "source")
    assert "PRIVATE" not in (admin.folder / "target/clients/root/ca.pem").read_text()
    admin.check("keywayctl cluster revoke --dir source app")
    write_bundle()
    admin.check("keywayctl cluster update --dir target")
    assert not accepts(admin, "target", "source/clients/app")


def test_a_rotation_refuses_files_and_members_that_it_cannot_account_for(admin):
    shared = admin.folder / "source/shared.toml"
    text = shared.read_text()
    options = "".join(
        line
        for line in (admin.folder / "source/members/127.0.0.1/keyway.toml").read_text().splitlines(True)
        if "_file = " in line
    )
    shared.write_text(text.replace("@TLS_FILES@", options.replace("tls/client-c", "own-c")))

    refusal = refuse(admin, "keywayctl cluster rotate-ca --dir source --step 1")
    assert "own-ca.pem" in refusal and "own-crl.pem" in refusal
    assert "own-crl.pem" in refuse(admin, "keywayctl cluster revoke --dir source app")

    shared.write_text(text.replace("@TLS_FILES@", options))
    admin.check("keywayctl cluster rotate-ca --dir source --step 1")
    assert "cannot check" in refuse(admin, "keywayctl cluster rotate-ca --dir source --step 2")
