# SPDX-License-Identifier: Apache-2.0
"""The files that `keywayctl cluster init` writes. tests/docs/test_tls_page.py runs clusters with them."""

import json
import pathlib
import shlex
import shutil
import tomllib

import pytest

from harness import paths
from harness.admin_machine import AdminMachine
from harness.cluster import free_port
from harness.ctl import run_keywayctl
from harness.launcher import Launched

INSTALL = "ssh root@10.0.0.1 sh < keyway-cluster/members/10.0.0.1/install.sh"
REPLACE = INSTALL.replace(" sh <", " sh -s -- --replace <")


@pytest.fixture
def admin(tmp_path):
    return AdminMachine(tmp_path)


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def read_installed(admin):
    return tomllib.loads((admin.host(1) / "etc/keyway.toml").read_text())


def append(path, text):
    path.write_text(path.read_text() + text)


def test_hosts_of_every_form_get_valid_certificates(admin):
    admin.check("keywayctl cluster init DB1.Example.com.,lb.example.com b=192.0.2.2 '[2001:db8::3]'")

    members = admin.folder / "keyway-cluster/members"
    assert tomllib.loads((members / "b/keyway.toml").read_text())["cluster"]["members"] == {
        "db1.example.com": "https://db1.example.com:2380",
        "b": "https://192.0.2.2:2380",
        "ip-2001-db8--3": "https://[2001:db8::3]:2380",
    }
    for name, host in [("db1.example.com", "hostname lb.example.com"), ("ip-2001-db8--3", "ip 2001:db8::3")]:
        verify = f"cd {members / name}/tls; openssl verify -x509_strict -crl_check -verify_{host}"
        admin.check(f"{verify} -CAfile client-ca.pem -CRLfile client-crl.pem -purpose sslserver server.pem")
        admin.check(f"{verify} -CAfile peer-ca.pem -CRLfile peer-crl.pem -purpose sslclient peer.pem")
        assert admin.run(f"{verify} -CAfile peer-ca.pem -CRLfile peer-crl.pem server.pem").returncode != 0


def test_a_standby_site_only_joins_until_it_is_named_primary(admin):
    def read_cluster(name):
        return tomllib.loads((admin.folder / f"keyway-cluster/members/{name}/keyway.toml").read_text())[
            "cluster"
        ]

    for flags in (
        "--standby x",
        "--standby-site west --standby x",
        "--primary-site 'a b'",
        "--leader-priority z=1",
    ):
        assert admin.run(f"keywayctl cluster init a {flags}").returncode != 0
    admin.check(
        "keywayctl cluster init a b c --primary-site east --standby-site west --standby x --standby y"
    )
    admin.check(
        "keywayctl cluster add-host z --site west --leader-priority z=-1; keywayctl cluster add-host d"
    )

    primary, standby = read_cluster("d"), read_cluster("z")
    assert (primary["site"], set(primary["members"]), "join_only" in primary) == ("east", set("abcd"), False)
    assert (standby["site"], set(standby["members"]), standby["join_only"]) == ("west", set("abcdxyz"), True)
    assert primary["standby_peer_urls"] == [standby["members"][name] for name in "xyz"]
    assert standby["leader_priority"] == -1 and "standby_peer_urls" not in standby
    assert "no member belongs" in admin.run("keywayctl cluster update --primary-site north").stdout
    admin.check("keywayctl cluster update --primary-site west")
    assert set(read_cluster("z")["members"]) == set("xyz") and read_cluster("a")["join_only"]
    assert read_cluster("z")["standby_peer_urls"] == [primary["members"][name] for name in "abcd"]


@pytest.mark.parametrize("edit", ["", '[cache]\nbytes = "1GiB"\n'])
def test_the_standby_urls_follow_the_hosts(admin, edit):
    def read_standbys():
        urls = read_installed(admin)["cluster"].get("standby_peer_urls", [])
        return [url.split(":")[1].rpartition(".")[2] for url in urls]

    admin.check(f"keywayctl cluster init 10.0.0.1 --primary-site east; {INSTALL}")
    append(admin.host(1) / "etc/keyway.toml", edit)
    for command, hosts in [
        ("add-host w=10.0.0.2 --site west", ["2"]),
        ("add-host r=10.0.0.3 --read-replica", ["3", "2"]),
        ("revoke w", ["3"]),
    ]:
        admin.check(f"keywayctl cluster {command}; {INSTALL}")
        assert read_standbys() == hosts
        assert "member list" not in admin.check(INSTALL)
    assert ("cache" in read_installed(admin)) == bool(edit)


def test_files_are_private_and_members_get_no_ca_key(admin):
    admin.check("keywayctl cluster init a b c")

    folder = admin.folder / "keyway-cluster"
    assert [path for path in [folder, *folder.rglob("*")] if path.stat().st_mode & 0o077] == []
    (cas,) = json.loads((folder / "cluster.json").read_text())["cas"]
    handed_out = b"".join((read_files(folder / "members") | read_files(folder / "clients")).values()).decode()
    assert cas["peer"]["certificate"] in handed_out
    assert cas["peer"]["key"] not in handed_out and cas["client"]["key"] not in handed_out


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("", "needs the host"),
        ("https://a:2380", "Leave out the scheme"),
        ("a:2380", "Leave out the scheme"),
        ("root@a", "Leave out the scheme"),
        ("192.0.2.256", "not a host name"),
        ("0.0.0.0", "not a host name"),
        ("a b A", "already belongs to the member a"),
        ("x=a x=b", "exists already"),
        ("../x=a", "cannot name a member"),
        ("x=", "has no host"),
        ("a --peer-port 2379", "must differ"),
        ("a --probe-port 2380", "must differ"),
        ("a --probe-port 65536", "--probe-port"),
        ("a --days 0", "--days"),
        ("a --data-dir /", "directory of its own"),
    ],
)
def test_bad_arguments_write_nothing(admin, arguments, message):
    done = admin.run(f"keywayctl cluster init {arguments}")

    assert done.returncode != 0 and message in done.stdout
    assert not (admin.folder / "keyway-cluster").exists()


def test_refused_commands_change_nothing(admin):
    assert "Set --dir" in admin.run("keywayctl cluster renew").stdout
    admin.check("keywayctl cluster init a b c")
    before = read_files(admin.folder / "keyway-cluster")

    for command, message in [
        ("init a b d", "no member d"),
        ("init a b c --days 9", "another value of --days"),
        ("init a b c --dir keyway-cluster/clients", "is not empty"),
        ("add-host a=d", "exists already"),
        ("add-host a --read-replica", "already belongs"),
        ("replace-host typo d", "The names are"),
        ("replace-host a b", "already belongs"),
        ("replace-host root d", "is a client"),
        ("rotate-ca --step 3", "the next step is --step 1"),
        ("revoke a typo", "The names are: b, c, root"),
        ("add-client new a", "exists already"),
        ("add-client ../outside", "cannot name a client"),
        (f"add-client {'x' * 65}", "at most 64 characters"),
        ("rotate-ca --step 2", "the next step is --step 1"),
    ]:
        done = admin.run(f"keywayctl cluster {command}")
        assert done.returncode != 0 and message in done.stdout, done.stdout
    assert read_files(admin.folder / "keyway-cluster") == before


def test_names_and_paths_stay_text(admin):
    user, data = "a'b\"$(touch x) `touch x` é:{token}", '/var/lib/keyway/`touch x` $$ "{name}@NAME@\\'
    admin.check(f"keywayctl cluster init 10.0.0.1 --data-dir {shlex.quote(data)}")
    admin.check(f"keywayctl cluster add-client {shlex.quote(user)}; {INSTALL}")

    env = shlex.quote(f"keyway-cluster/clients/{user}/env")
    subject = admin.check(
        f'. {env}; openssl x509 -in "$ETCDCTL_CERT" -noout -subject -nameopt utf8,sep_multiline'
    )
    assert subject.splitlines()[1].strip() == f"CN={user}"
    expected = data.replace("/var/lib/keyway", str(admin.host(1) / "data"))
    assert tomllib.loads((admin.host(1) / "etc/keyway.toml").read_text())["node"]["data_dir"] == expected
    assert not list(admin.folder.rglob("x"))


def test_the_install_script_keeps_data_and_edits(admin):
    host = admin.host(1)
    (host / "data/storage").mkdir(parents=True)
    (host / "data/storage/file").write_text("old keys")
    (host / "etc").mkdir()
    shutil.copy(paths.ROOT / "packaging/keyway.toml", host / "etc")
    admin.check("keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3")

    assert "--replace" in admin.run(INSTALL).stdout  # Nothing shows that this store is unused.
    assert "Moved the previous data" in admin.check(REPLACE)
    assert [path.read_text() for path in host.glob("data/before-cluster-*/storage/file")] == ["old keys"]

    (host / "data/storage").mkdir()
    config = host / "etc/keyway.toml"
    config.write_text(config.read_text() + "# edited\n")
    assert "Updated the member list" in admin.check(f"keywayctl cluster add-host d=::1; {INSTALL}; {INSTALL}")
    members = tomllib.loads(config.read_text())["cluster"]["members"]
    assert len(members) == 4 and members["d"] == f"https://[::1]:{admin.peer_port}"
    assert config.read_text().endswith("# edited\n") and (host / "data/storage").is_dir()
    assert (host / "systemctl.log").read_text().split().count("stop") == 2


def run_packaged_node(admin, command):
    """Runs the package's single node on the first host, and one command on it. Returns the host's folder."""
    host, endpoint = admin.host(1), f"127.0.0.1:{free_port()}"
    (host / "etc").mkdir(parents=True)
    text = (paths.ROOT / "packaging/keyway.toml").read_text().replace("/var/lib/keyway", str(host / "data"))
    (host / "etc/keyway.toml").write_text(
        text.replace("127.0.0.1:2379", endpoint).replace("2380", str(free_port()))
    )
    node = Launched(
        admin.folder / "node.log", ["--config", str(host / "etc/keyway.toml")], program=paths.KEYWAYD
    )
    try:
        node.wait_ready()
        run_keywayctl(f"--endpoints={endpoint}", *command.split())
        node.process.terminate()
        node.wait_exit()
    finally:
        node.kill()
    return host


def encrypt_shared_settings(admin):
    (admin.folder / "master.key").write_text("ab" * 32)
    (admin.folder / "master.key").chmod(0o640)
    append(
        admin.folder / "keyway-cluster/shared.toml", f"[encryption]\nkey_file = '{admin.folder}/master.key'\n"
    )
    admin.check("keywayctl cluster update")


def test_an_untouched_packaged_node_needs_no_flag_and_leaves_no_clear_text(admin):
    host = run_packaged_node(admin, "get key")
    admin.check("keywayctl cluster init 10.0.0.1")
    encrypt_shared_settings(admin)

    assert "Started" in admin.check(INSTALL)
    assert not list((host / "data").iterdir())


@pytest.mark.parametrize(
    "command", ["put key value", "lease grant 600", "role add app", "settings set limits.txn_ops_max 500"]
)
def test_a_packaged_node_that_has_been_written_to_needs_replace(admin, command):
    host = run_packaged_node(admin, command)
    admin.check(
        "keywayctl cluster init 10.0.0.1; keywayctl cluster init 10.0.0.1 --dir moved --data-dir /var/lib/keyway2"
    )

    for script in (INSTALL, INSTALL.replace("keyway-cluster", "moved")):
        done = admin.run(script)
        assert done.returncode == 1 and "--replace" in done.stdout
    log = host / "systemctl.log"
    calls = [call for call in (log.read_text().split() if log.exists() else []) if call in ("stop", "start")]
    assert calls == ([] if command.startswith("put") else ["stop", "start"] * 2)
    (host / "data/revision-times").unlink(missing_ok=True)  # The store itself decides.
    assert "--replace" in admin.run(INSTALL).stdout
    assert read_installed(admin)["node"]["name"] == "default" and (host / "data/storage/data.mdb").exists()

    encrypt_shared_settings(admin)
    assert "hold old data in clear text" in admin.run(REPLACE).stdout
    (kept,) = host.glob("data/before-cluster-*")
    assert (kept.rename(host / "kept") / "storage/data.mdb").exists()
    assert "Started" in admin.check(INSTALL)


def test_the_install_script_refuses_the_wrong_machine(admin):
    admin.check(f"keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3; {INSTALL}")
    admin.check("keywayctl cluster init 10.0.0.1 --dir other")
    (admin.host(2) / "data").mkdir(parents=True)
    (admin.host(2) / "data/photos").touch()
    before = read_files(admin.folder / "hosts")

    for host, script, message in [
        (1, "keyway-cluster/members/10.0.0.2", "this machine is another member"),
        (1, "other/members/10.0.0.1", "belongs to another cluster"),
        (2, "keyway-cluster/members/10.0.0.2", "which is not Keyway's"),
    ]:
        done = admin.run(f"ssh root@10.0.0.{host} sh < {script}/install.sh")
        assert done.returncode == 1 and message in done.stdout, done.stdout
    assert read_files(admin.folder / "hosts") == before
    assert "Started" in admin.check(
        "ssh root@10.0.0.1 sh -s -- --replace < other/members/10.0.0.1/install.sh"
    )


def test_a_member_that_was_installed_on_the_wrong_machine_can_be_replaced(admin):
    admin.check("keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3")
    admin.check("ssh root@10.0.0.1 sh < keyway-cluster/members/10.0.0.2/install.sh")

    assert "--replace" in admin.run(INSTALL).stdout
    assert "Started" in admin.check(REPLACE)
    assert tomllib.loads((admin.host(1) / "etc/keyway.toml").read_text())["node"]["name"] == "127.0.0.1"


def test_replacing_a_member_with_invalid_settings_changes_nothing(admin):
    admin.check("keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3")
    admin.check("ssh root@10.0.0.1 sh < keyway-cluster/members/10.0.0.2/install.sh")
    (admin.host(1) / "data/storage").mkdir(exist_ok=True)
    key = (admin.host(1) / "etc/tls/peer-key.pem").read_text()
    append(admin.folder / "keyway-cluster/shared.toml", f"[encryption]\nkey_file = '{admin.folder}/typo'\n")
    admin.check("keywayctl cluster update")

    assert "nothing was changed" in admin.run(REPLACE).stdout

    assert (admin.host(1) / "data/storage").is_dir()
    assert (admin.host(1) / "etc/tls/peer-key.pem").read_text() == key


def test_members_get_rocksdb_on_request(admin):
    refused = admin.run("keywayctl cluster init 10.0.0.1 --storage-engine rocks")
    assert refused.returncode != 0 and "must be lmdb or rocksdb" in refused.stdout

    admin.check("keywayctl cluster init 10.0.0.1 --storage-engine rocksdb")
    (admin.folder / "keyway-cluster/shared.toml").write_text("")  # The default settings keep the engine.
    admin.check(f"keywayctl cluster update; {INSTALL}")

    assert read_installed(admin)["storage"] == {"plugin": "storage-rocksdb"}


def test_the_service_is_enabled_and_can_reach_a_new_data_directory(admin):
    admin.check(f"keywayctl cluster init 10.0.0.1 --data-dir /var/lib/keyway/new; {INSTALL}")

    assert [(admin.host(1) / path).stat().st_mode & 0o777 for path in ("data", "data/new")] == [0o755, 0o700]
    assert "enable" in (admin.host(1) / "systemctl.log").read_text().split()


def test_the_install_script_refuses_a_configuration_that_the_service_does_not_read(admin):
    (admin.host(1) / "data/storage").mkdir(parents=True)
    admin.check("keywayctl cluster init 10.0.0.1 --config-dir /etc/keyway/other")

    done = admin.run(INSTALL)

    assert done.returncode == 1 and "the service keyway does not read" in done.stdout
    assert (admin.host(1) / "data/storage").is_dir()
    (admin.folder / "bin/systemctl").write_text(
        '#!/bin/sh\necho "--config $HOST_ROOT/etc/other/keyway.toml"\n'
    )
    assert "Started" in admin.check(REPLACE)


@pytest.mark.parametrize("edit", ["", '[cache]\nbytes = "1GiB"\n'])
def test_the_member_list_follows_added_revoked_and_moved_hosts(admin, edit):
    admin.check(f"keywayctl cluster init 10.0.0.1 b=10.0.0.2 c=10.0.0.3; {INSTALL}")
    append(admin.host(1) / "etc/keyway.toml", edit)

    for commands, hosts in [
        (["add-host d=10.0.0.4 dd=10.0.0.44"], {"b": 2, "c": 3, "d": 4, "dd": 44}),
        (["revoke d"], {"b": 2, "c": 3, "dd": 44}),
        (["revoke b c", "add-host b=10.0.0.5 e=10.0.0.3"], {"b": 5, "e": 3, "dd": 44}),
        (["revoke dd", "add-host dd=10.0.0.44 --read-replica"], {"b": 5, "e": 3}),
    ]:
        admin.check("".join(f"keywayctl cluster {command}; " for command in commands) + INSTALL)
        assert read_installed(admin)["cluster"]["members"] == {
            name: f"https://127.0.0.{number}:{admin.peer_port}"
            for name, number in {"127.0.0.1": 1, **hosts}.items()
        }
        assert "member list" not in admin.check(INSTALL)
    assert ("cache" in read_installed(admin)) == bool(edit)
    replica = tomllib.loads((admin.folder / "keyway-cluster/members/dd/keyway.toml").read_text())["cluster"]
    assert replica["read_replica"] and set(replica["members"]) == {"127.0.0.1", "b", "e", "dd"}


def test_shared_settings_reach_a_replacement_and_wait_for_their_files(admin):
    admin.check(f"keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3; {INSTALL}")
    key, shared = admin.folder / "master.key", admin.folder / "keyway-cluster/shared.toml"
    append(shared, f"# It's $(touch x) @MEMBERS@\n[encryption]\nkey_file = '{key}'\n")
    shared.write_bytes(b"\xef\xbb\xbf" + shared.read_bytes().replace(b"\n", b"\r\n"))
    admin.check("keywayctl cluster update")

    assert "the shared settings were not installed" in admin.run(INSTALL).stdout
    assert "encryption" not in read_installed(admin)
    key.write_text("ab" * 32)
    assert "restart one member at a time" in admin.check(INSTALL)
    assert read_installed(admin)["encryption"] == {"key_file": str(key)}

    shutil.rmtree(admin.host(1))
    key.unlink()
    assert "the member was not started" in admin.run(INSTALL).stdout
    key.write_text("ab" * 32)
    assert "Started" in admin.check(INSTALL)
    assert read_installed(admin)["encryption"] == {"key_file": str(key)}
    assert not list(admin.folder.rglob("x"))


def test_edits_on_a_member_are_reported_and_discarded_only_on_request(admin):
    admin.check(f"keywayctl cluster init 10.0.0.1; {INSTALL}")
    append(admin.host(1) / "etc/keyway.toml", '[cache]\nbytes = "1GiB"\n')
    append(admin.folder / "keyway-cluster/shared.toml", "[limits]\ntxn_ops_max = 9\n")

    done = admin.run(f"keywayctl cluster update; {INSTALL}")

    said = done.stdout
    assert done.returncode == 1 and said.endswith("Result: not applied\n")
    assert 'only on this machine: [cache] bytes = "1GiB"' in said
    assert "only in shared.toml:  [limits] txn_ops_max = 9" in said
    assert {"cache", "limits"} & set(read_installed(admin)) == {"cache"}
    admin.check(INSTALL.replace(" sh <", " sh -s -- --discard-edits <"))
    assert {"cache", "limits"} & set(read_installed(admin)) == {"limits"}
    assert "1GiB" in (admin.host(1) / "etc/keyway.toml.previous").read_text()


def test_the_install_script_reports_its_result_and_the_need_for_a_restart(admin):
    def install(commands=":"):
        admin.check(commands)
        return [line for line in admin.run(INSTALL).stdout.splitlines() if line.startswith(("Res", "Upd"))]

    shared, config = admin.folder / "keyway-cluster/shared.toml", admin.host(1) / "etc/keyway.toml"
    assert install("keywayctl cluster init 10.0.0.1") == ["Result: changed"]
    assert install() == ["Result: unchanged"]
    assert install("keywayctl cluster renew") == ["Updated the certificates of 127.0.0.1.", "Result: changed"]
    append(shared, "[limits]\ntxn_ops_max = 9\n")
    assert install("keywayctl cluster update")[1:] == ["Restart needed: yes", "Result: changed"]
    assert install() == ["Restart needed: yes", "Result: unchanged"]
    assert install("ssh root@10.0.0.1 systemctl restart keyway") == ["Result: unchanged"]

    append(config, '[cache]\nbytes = "1GiB"\n')
    assert install() == ["Result: unchanged"]
    shared.write_text(shared.read_text().replace("txn_ops_max = 9", "txn_ops_max = 10"))
    assert install("keywayctl cluster update") == install() == ["Result: not applied"]
    config.write_text(config.read_text().replace("txn_ops_max = 9", "txn_ops_max = 10"))
    assert install() == ["Result: unchanged"]


@pytest.mark.slow
def test_the_install_script_notices_values_that_change_places(admin):
    shared = admin.folder / "keyway-cluster/shared.toml"
    admin.check("keywayctl cluster init 10.0.0.1")
    text = shared.read_text()
    section = """[[auth]]\nplugin = "auth-oidc"\nissuer = "https://{}.invalid"\naudiences = ["a"]\ngroup_roles = [\n"{}",\n]\n"""

    for roles in (("ops=root", "ops=readers"), ("ops=readers", "ops=root")):
        shared.write_text(text + "".join(map(section.format, ("one", "two"), roles, strict=True)))
        assert admin.check(f"keywayctl cluster update; {INSTALL}").endswith("Result: changed\n")
        assert [each["group_roles"][0] for each in read_installed(admin)["auth"][2:]] == list(roles)


@pytest.mark.slow
def test_the_install_script_finishes_an_installation_and_never_loses_a_revocation(admin):
    systemctl = admin.folder / "bin/systemctl"
    working = systemctl.read_text()
    systemctl.write_text(working + '[ "$1" != enable ]\n')
    admin.check("keywayctl cluster init 10.0.0.1; keywayctl cluster add-client app")
    assert admin.run(INSTALL).stdout.endswith("Result: not applied\n")
    systemctl.write_text(working)
    assert "Started" in admin.check(INSTALL) and "Started" not in admin.check(INSTALL)

    admin.check(
        f"cp keyway-cluster/members/10.0.0.1/install.sh old.sh; keywayctl cluster revoke app; {INSTALL}"
    )
    files = read_files(admin.host(1) / "etc")
    assert "could undo a revocation" in admin.run("ssh root@10.0.0.1 sh < old.sh").stdout
    assert read_files(admin.host(1) / "etc") == files

    config = admin.host(1) / "etc/keyway.toml"
    config.write_text(config.read_text().replace("\ncrl_file", "\n# crl_file"))
    done = admin.run(INSTALL)
    assert done.returncode == 1 and "revocations and rotations miss this member" in done.stdout


def test_each_command_can_be_repeated(admin):
    def run(command):
        return json.loads(admin.check(f"keywayctl cluster {command} -w json 2> /dev/null"))

    commands = [
        "init 10.0.0.1 b=10.0.0.2 c=10.0.0.3 --primary-site east",
        "add-host d=10.0.0.4 --read-replica",
        "add-host x=10.0.0.5 --site west",
        "add-client app",
        "update --leader-priority b=1",
        "init t=10.0.0.6 --dir target --split-from keyway-cluster",
        "rotate-ca --step 1",
        "rotate-ca --step 2 --yes",
    ]

    assert [run(command)["result"] for command in commands] == ["changed"] * len(commands)
    files = read_files(admin.folder)
    assert [run(command)["result"] for command in commands] == ["unchanged"] * len(commands)
    assert read_files(admin.folder) == files
    assert [run("revoke app")["result"] for _ in range(2)] == ["changed", "unchanged"]
    assert run("revoke app")["install"][-1] == {
        "name": "t",
        "host": "127.0.0.6",
        "script": "target/members/t/install.sh",
    }


def test_a_member_keeps_its_own_store_and_gets_the_shared_settings(admin):
    admin.check(f"keywayctl cluster init 10.0.0.1; {INSTALL}")
    store = {"dir": str(admin.host(1) / "converted")}
    (admin.host(1) / "converted").mkdir()
    append(admin.host(1) / "etc/keyway.toml", f'[storage]\ndir = "{store["dir"]}"\n')
    append(admin.folder / "keyway-cluster/shared.toml", "[limits]\ntxn_ops_max = 9\n")

    said = admin.check(f"keywayctl cluster update; {INSTALL}")

    assert "Kept this member's section [storage]" in said and "was edited" not in said
    assert (read_installed(admin)["storage"], read_installed(admin)["limits"]) == (store, {"txn_ops_max": 9})
    admin.check(INSTALL.replace(" sh <", " sh -s -- --discard-edits <"))
    assert read_installed(admin)["storage"] == store

    (admin.host(1) / "converted").rmdir()
    pathlib.Path(read_installed(admin)["node"]["data_dir"], "storage").mkdir(parents=True, exist_ok=True)
    assert "was edited" in admin.check(INSTALL)
    admin.check(INSTALL.replace(" sh <", " sh -s -- --discard-edits <"))
    assert "storage" not in read_installed(admin)


def test_an_edited_member_still_gets_its_site(admin):
    admin.check(f"keywayctl cluster init 10.0.0.1; {INSTALL}")
    config = admin.host(1) / "etc/keyway.toml"
    config.write_text(config.read_text().replace("[cluster]\n", "[cluster]\nleader_priority = 3\n"))

    said = admin.check(f"keywayctl cluster add-host 10.0.0.2 --site north --primary-site east; {INSTALL}")

    assert "Updated the site and role" in said and "only on this machine: [cluster] leader_priority" in said
    cluster = read_installed(admin)["cluster"]
    assert (cluster["site"], cluster["leader_priority"]) == ("east", 3)
    assert "Updated the site" not in admin.check(INSTALL)


def test_unusable_shared_settings_change_nothing(admin):
    admin.check("keywayctl cluster init a b c")
    shared = admin.folder / "keyway-cluster/shared.toml"
    text = shared.read_text()
    next_line = text.count("\n") + 1

    for damage, message in [
        (lambda: shared.write_text(text.replace("@MEMBERS@", "# @MEMBERS@")), "must contain @MEMBERS@"),
        (lambda: shared.write_text(text, encoding="utf-16"), "UTF-16"),
        (lambda: shared.write_text(text + "# caf\xe9", encoding="latin-1"), "is not valid UTF-8"),
        (lambda: shared.write_text(text + "oops\n"), f"shared.toml:{next_line}: not valid TOML"),
        (shared.unlink, "cannot read"),
    ]:
        damage()
        before = read_files(shared.parent)
        done = admin.run("keywayctl cluster add-host d")
        assert done.returncode != 0 and message in done.stdout, done.stdout
        assert read_files(shared.parent) == before
    shared.touch()
    admin.check("keywayctl cluster update")
    assert shared.read_text() == text


def test_members_get_the_settings_as_written_despite_a_windows_editor(admin):
    admin.check("keywayctl cluster init a")
    folder = admin.folder / "keyway-cluster"
    append(
        folder / "shared.toml",
        """[limits]\nquota_bytes = 8.589934592e9 # Kept.\nrequest_bytes_max = "1.5MiB"\n"""
        """[backup]\nto = "30d"\nretention = '30d'\nfull_every = 0\nevery = "1m30s"\n""",
    )
    for name in ("shared.toml", "cluster.json"):
        text = (folder / name).read_text()
        text = "storage = {dir = 'é', map_size = '1Ti'}\n" + text if name == "shared.toml" else text
        (folder / name).write_text(text, encoding="utf-8-sig", newline="\r\n")

    admin.check("keywayctl cluster update")

    config = tomllib.loads((folder / "members/a/keyway.toml").read_text())
    assert config["storage"] == {"dir": "é", "map_size": "1Ti"}
    assert config["limits"] == {"quota_bytes": 8 << 30, "request_bytes_max": "1.5MiB"}
    assert config["backup"] == {"to": "30d", "retention": "30d", "full_every": 0, "every": "1m30s"}


def test_a_directory_and_a_member_of_release_0_3_0_keep_working(admin):
    admin.check(
        f"keywayctl cluster init 10.0.0.1 b=10.0.0.2 c=10.0.0.3; {INSTALL}; keywayctl cluster revoke c"
    )
    folder = admin.folder / "keyway-cluster"
    state = json.loads((folder / "cluster.json").read_text())
    for field in ("probe_port", "read_replicas", "has_shared_file", "storage_engine"):
        del state[field]
    for field in ("has_finished_rotation", "source", "targets", "ended_links", "restored_members"):
        del state[field]
    del state["trust_version"]
    (admin.host(1) / "etc/tls/version").unlink()
    (folder / "cluster.json").write_text(json.dumps(state))
    (folder / "shared.toml").unlink()
    (admin.host(1) / "etc/keyway.toml.shared").unlink()

    assert "Warning" not in admin.check(f"keywayctl cluster update; {INSTALL}")

    assert set(read_installed(admin)["cluster"]["members"]) == {"127.0.0.1", "b"}
    append(folder / "shared.toml", "[limits]\ntxn_ops_max = 9\n")
    admin.check(f"keywayctl cluster update; {INSTALL}")
    assert read_installed(admin)["limits"] == {"txn_ops_max": 9}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("a=db", ["http://127.0.0.1:2381"]),
        ("a=::1 --probe-port 9", ["http://[::1]:9"]),
        ("a=db --probe-port 0", None),
        ("a=db --client-port 2381", None),
    ],
)
def test_the_probe_port_listens_on_loopback(admin, arguments, expected):
    admin.check(f"keywayctl cluster init {arguments}")

    (api,) = tomllib.loads((admin.folder / "keyway-cluster/members/a/keyway.toml").read_text())["api"]
    assert api.get("probe_listen") == expected


def test_revocations_warn_and_show_in_the_list_of_certificates(admin):
    admin.check("keywayctl cluster init a b c; keywayctl cluster add-client app; keywayctl cluster renew app")
    admin.check("keywayctl cluster add-host r --read-replica")

    assert "Warning" not in admin.check("keywayctl cluster revoke r")
    assert "only 1 of 3 voters" in admin.check("keywayctl cluster revoke b c")
    assert "add-client root" in admin.check("keywayctl cluster revoke root")

    rows = json.loads(admin.check("keywayctl cluster certificates -w json"))
    assert [row["use"] for row in rows[:2]] == ["CA", "CA"]
    assert [(row["name"], row["use"], row["status"]) for row in rows[2:]] == [
        ("a", "server", "current"),
        ("a", "peer", "current"),
        ("app", "client", "replaced"),
        ("app", "client", "current"),
        *((name, use, "revoked") for name in "rbc" for use in ("server", "peer")),
        ("root", "client", "revoked"),
    ]
    assert admin.check(
        "openssl x509 -in keyway-cluster/clients/app/cert.pem -noout -serial -enddate -dateopt iso_8601"
    ).splitlines() == [f"serial={rows[5]['serial']}", f"notAfter={rows[5]['expires'].replace('T', ' ')}"]
    assert rows[5]["expires"] in admin.check("keywayctl cluster certificates")
