# SPDX-License-Identifier: Apache-2.0
"""The commands of docs/start/cluster.md and docs/operate/tls.md work as the pages show."""

import shutil

import pytest

from harness import manual
from harness.admin_machine import AdminMachine
from harness.cluster import wait_until

START, PAGE = "docs/start/cluster.md", "docs/operate/tls.md"
INSTALL_ALL = "for host in 10.0.0.1 10.0.0.2 10.0.0.3; do ssh root@$host sh < keyway-cluster/members/$host/install.sh; done"


@pytest.fixture
def admin(make_cluster, tmp_path):
    return AdminMachine(tmp_path, make_cluster(4, start=False, tls="0"))


def follow(admin, section):
    for step in manual.read_steps(section):
        if step.command == "keywayctl endpoint health":
            wait_until_healthy(admin)
        elif step.output is None:
            admin.check(step.command)
        else:
            assert admin.run(step.command).stdout.splitlines() == list(map(admin.localize, step.output))


def wait_until_healthy(admin):
    wait_until("the cluster is healthy", lambda: admin.run("keywayctl endpoint health").returncode == 0)


def wait_for_reload(admin, change):
    """Runs `change` and waits until every running member has loaded new files for both ports."""

    def counts():
        logs = [node.log() for node in admin.cluster if node.alive()]
        return [log.count(f"tls_material_loaded port={port}") for log in logs for port in ("client", "peer")]

    before = counts()
    change()
    wait_until("the files are loaded", lambda: all(map(int.__gt__, counts(), before, strict=True)))


def test_six_commands_start_a_cluster_with_tls_and_users(admin):
    assert len(manual.read_steps(f"{START}#Steps")) == 6
    follow(admin, f"{START}#Steps")
    assert "Authentication Status: true" in admin.check("keywayctl auth status")
    for node in list(admin.cluster)[:3]:
        assert admin.check(f"keywayd --config {node.config_path} --check-config >/dev/null") == ""

    follow(admin, f"{START}#Give an application access")
    # Neither certificate of a member identifies a client.
    for stem in ("keyway-cluster/members/10.0.0.1/tls/server", "keyway-cluster/members/10.0.0.1/tls/peer"):
        assert admin.run(f"keywayctl --cert {stem}.pem --key {stem}-key.pem endpoint status").returncode != 0

    follow(admin, f"{PAGE}#List the certificates")
    with (admin.folder / "keyway-cluster/shared.toml").open("a") as shared:
        shared.write('[limits]\nquota_bytes = "3GiB"\n')
    follow(admin, f"{START}#Change the settings")
    follow(admin, f"{START}#Add a machine")
    assert all("3GiB" in (admin.host(number) / "etc/keyway.toml").read_text() for number in range(1, 5))
    wait_until(
        "there are four voters",
        lambda: admin.run("keywayctl member list").stdout.count(":" + admin.client_port + ", false") == 4,
    )


@pytest.mark.slow
def test_a_read_replica_joins_and_doctor_finds_a_skipped_revocation(admin):
    follow(admin, f"{START}#Steps")
    install = "ssh root@10.0.0.{0} sh < keyway-cluster/members/10.0.0.{0}/install.sh".format
    admin.check(f"keywayctl cluster add-host 10.0.0.4 --read-replica; {install(4)}")
    on_replica = f"keywayctl --endpoints https://10.0.0.4:{admin.client_port}"
    wait_until("the replica serves", lambda: admin.run(f"{on_replica} put k v").returncode == 0)
    wait_until(
        "the replica has published its client URL",
        lambda: admin.check("keywayctl member list").count(f":{admin.client_port}, true") == 1,
    )

    admin.check("keywayctl cluster add-client app; keywayctl cluster revoke app")
    admin.check(f"{install(1)}; {install(2)}; {install(4)}")
    finding = admin.localize("different CRLs for the client port (0 revoked: 10.0.0.3; 1 revoked")
    wait_until("doctor names the member", lambda: finding in admin.run("keywayctl doctor").stdout)
    admin.check(install(3))
    wait_until("doctor finds equal CRLs", lambda: "CRL" not in admin.run("keywayctl doctor").stdout)


@pytest.mark.slow
def test_a_dead_machine_is_replaced_at_a_new_address(admin):
    follow(admin, f"{START}#Steps")
    admin.check("keywayctl put kept value")
    replace = manual.read_commands(f"{START}#Replace a dead machine")[0]
    running = admin.run(replace)
    assert running.returncode == 1 and "is running" in running.stdout, running.stdout

    dead = next(node for node in admin.cluster if node.number == 3)
    (admin.host(3) / "systemctl.log").unlink()
    dead.kill()
    follow(admin, f"{START}#Replace a dead machine")

    wait_until("three voters", lambda: admin.run("keywayctl member list").stdout.count(", false") == 3)
    members = admin.check("keywayctl member list")
    assert "127.0.0.4" in members and "127.0.0.3" not in members
    assert "value" in admin.check(f"keywayctl --endpoints https://10.0.0.4:{admin.client_port} get kept")
    assert admin.check(replace).endswith("Result: unchanged\n")
    assert admin.check("keywayctl member list") == members
    assert "127.0.0.3, peer, revoked" in admin.check("keywayctl cluster certificates -w simple")


@pytest.mark.slow
def test_a_split_stays_reachable_and_closed_to_revoked_clients(admin):
    install = "ssh root@10.0.0.1 sh < keyway-cluster/members/10.0.0.1/install.sh"
    install_target = "ssh root@10.0.0.2 sh < target/members/10.0.0.2/install.sh"
    admin.check("keywayctl cluster init 10.0.0.1; keywayctl cluster add-client app")
    admin.check("keywayctl cluster init 10.0.0.2 --dir target --split-from keyway-cluster")
    admin.check(f"{install}; {install_target}; ssh root@10.0.0.2 systemctl start keyway")

    def connects(client, number):
        endpoint = f"https://10.0.0.{number}:{admin.client_port}"
        return admin.run(f"(. {client}/env; keywayctl --endpoints {endpoint} member list)").returncode == 0

    def check_roots():
        assert connects("keyway-cluster/clients/root", 1) and connects("keyway-cluster/clients/root", 2)
        assert connects("target/clients/root", 2) and not connects("target/clients/root", 1)

    wait_until("both clusters", lambda: all(connects("keyway-cluster/clients/root", n) for n in (1, 2)))
    check_roots()
    shutil.copytree(admin.folder / "keyway-cluster/clients/root", admin.folder / "first")
    assert "target/members" in admin.check("keywayctl cluster revoke app")
    admin.check(f"{install}; {install_target}")
    target = next(node for node in admin.cluster if node.number == 2)
    wait_until(
        "the revocation", lambda: not connects("keyway-cluster/clients/app", 2) and "revoked" in target.log()
    )

    for folder, laggard in (("keyway-cluster", "127.0.0.1"), ("target", "127.0.0.2")):
        for step in (1, 2, 3):
            rotate = f"keywayctl cluster rotate-ca --dir {folder} --step {step}"
            assert admin.check(rotate).endswith("Result: changed\n")
            assert admin.check(rotate).endswith("Result: unchanged\n")
            check_roots()
            if step < 3:
                early = admin.run(f"{rotate[:-1]}{step + 1} --yes --command-timeout 3s")
                assert early.returncode == 1 and "would lock out" in early.stdout, early.stdout
                assert laggard in early.stdout
            admin.check(f"{install}; {install_target}")
    old_root = f"--cert first/cert.pem --key first/key.pem --endpoints https://10.0.0.2:{admin.client_port}"
    assert admin.run(f"(. target/clients/root/env; keywayctl {old_root} member list)").returncode != 0
    check_roots()


@pytest.mark.slow
def test_a_standby_site_from_cluster_init_takes_over(admin):
    admin.check(
        "keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3 --primary-site east --standby-site west --standby 10.0.0.4"
    )
    admin.check(INSTALL_ALL.replace("10.0.0.3", "10.0.0.3 10.0.0.4"))
    admin.check(". keyway-cluster/clients/root/env")
    wait_until_healthy(admin)
    wait_until(
        "the standby site", lambda: admin.run("keywayctl site switchover west --dry-run").returncode == 0
    )
    assert "Site west is now primary." in admin.check("keywayctl site switchover west")


@pytest.mark.slow
def test_renewal_revocation_and_rotation(admin):
    follow(admin, f"{START}#Steps")
    follow(admin, f"{START}#Give an application access")
    clients = admin.folder / "keyway-cluster/clients"
    shutil.copytree(clients, admin.folder / "first")

    def put(folder):
        return admin.run(f"keywayctl --cert {folder}/cert.pem --key {folder}/key.pem put /app/k v").returncode

    wait_for_reload(admin, lambda: follow(admin, f"{PAGE}#Renew certificates"))
    assert (clients / "app/key.pem").read_text() != (admin.folder / "first/app/key.pem").read_text()
    assert put("first/app") == put(clients / "app") == 0

    wait_for_reload(admin, lambda: follow(admin, f"{PAGE}#Revoke a certificate"))
    assert put("first/app") != 0 and put(clients / "app") != 0 and put("first/root") == 0
    wait_until(
        "the refusal is logged",
        lambda: any("reason=revoked" in node.log() for node in admin.cluster if node.alive()),
    )

    for step in manual.read_steps(f"{PAGE}#Rotate the CAs"):
        admin.check(step.command)
        wait_for_reload(admin, lambda: admin.check(INSTALL_ALL))
        wait_until_healthy(admin)
    assert put("first/root") != 0
    wait_until("the new certificate can write", lambda: put(clients / "root") == 0)
