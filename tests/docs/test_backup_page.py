# SPDX-License-Identifier: Apache-2.0
"""Follows the pages on backups, migration and users, with the commands that they show."""

import shutil
import subprocess

from harness import peers
from harness.cluster import wait_until
from harness.manual import read_blocks
from setups import OFFLINE_RESTORE


def move_from_etcd(machine, need):
    """First by a trial and a round trip, then by the files of the etcd that was stopped."""
    shutil.copy(need(peers.etcd), machine.root.folder / "etcd")
    url, peer = "http://10.0.0.9:2379", "http://10.0.0.9:2380"
    command = ["/run/test/etcd", "--data-dir=/var/lib/etcd", "--log-level=error",
               f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
               f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
               f"--initial-cluster=default={peer}"]  # fmt: skip
    etcd = subprocess.Popen(machine.root.command(*command))
    machine.others.append(etcd)
    machine.sh(f"""
      until keywayctl --endpoints={url} put greeting hello; do sleep 0.1; done
      {machine.page.take("systemctl stop keyway")}; {machine.page.take("rm -r")}""")
    assert "Source:       etcd 3." in machine.run("keywayctl migrate check")
    log = machine.root.folder / "trial.log"
    with log.open("wb") as output:
        trial = subprocess.Popen(
            machine.root.command(*machine.page.take("keywayctl migrate trial").split()), stdout=output
        )
    machine.others.append(trial)
    wait_until("the copy", lambda: "Copied" in log.read_text())
    machine.sh("systemctl start keyway")
    wait_until("the trial", lambda: "Caught up" in log.read_text())
    machine.sh(f"until {machine.page.take('keywayctl migrate status')}; do sleep 0.1; done")
    machine.sh("systemctl stop keyway")
    assert "removed-1" in machine.run("keywayctl migrate restart")
    machine.sh("systemctl start keyway; until keywayctl get greeting; do sleep 0.1; done")
    machine.check_key()
    assert "Switched at revision 2" in machine.run("keywayctl migrate cutover", before="echo y |")
    machine.run("keywayctl migrate unfence")
    assert "Switched at revision 2" in machine.run("keywayctl migrate cutover --back", "--yes")
    machine.run("keywayctl migrate end", "--yes")
    assert trial.wait(60) == 0
    settings = read_blocks("docs/start/migrate-from-etcd.md", "ini")[0].replace("\n", " ")
    unit = "/lib/systemd/system/keyway-migrate.service"
    service = f"eval $(sed -n 's/^Environment=//p' {unit}); eval {settings} $(sed -n 's/^ExecStart=//p' {unit})"
    assert "The migration has ended" in machine.sh(service)
    etcd.terminate()
    etcd.wait(120)
    machine.sh("systemctl stop keyway; rm -r /var/lib/keyway/*")
    machine.run("keywayctl import")
    machine.sh("systemctl start keyway")
    machine.check_key()


def replace_the_binary_and_return(machine, need):
    shutil.copy(need(peers.etcdutl), machine.root.folder / "etcdutl")
    url = "http://10.0.0.9:2379"

    def serve(program, request):
        return machine.sh(f"""
          ETCD_ADOPT_ETCD_DATA=true {program} --name=a --data-dir=/var/lib/etcd --listen-peer-urls=http://10.0.0.9:2380 \
            --listen-client-urls={url} --advertise-client-urls={url} >in-place.log 2>&1 &
          until keywayctl --endpoints={url} {request}; do kill -0 $!; sleep 0.1; done
          kill $!; wait $! || true""")

    machine.sh("rm -r /var/lib/etcd; mkdir of-keyway; ln -s /usr/bin/keywayctl of-keyway/etcdutl")
    serve("./etcd", "put on/etcd 1")
    serve("keyway-etcd", "put on/keyway 2")
    assert "last entry" in machine.run("etcdutl export", before="PATH=/run/test/of-keyway:$PATH")
    machine.run("mkdir /var/lib/etcd.keyway")
    machine.run("mv /var/lib/etcd")
    machine.run("etcdutl snapshot restore", before="PATH=/run/test:$PATH")
    assert "on/etcd\n1\non/keyway\n2\n" in serve("./etcd", "get --prefix on/")
    serve("keyway-etcd", "get on/etcd")  # Without a write, etcd's own files are still current.
    machine.run("cd /var/lib/etcd")
    for start in ("rm proxy", "mv member/snap", "mv member/wal"):
        machine.run(start, before="cd /var/lib/etcd;")
    assert "on/etcd\n1\non/keyway\n2\n" in serve("./etcd", "get --prefix on/")


def prepare_for_restore(machine):
    machine.configure("[cluster]", '[cluster]\nstate = "existing"')
    machine.configure('["http://127.0.0.1:2379"]', '["http://127.0.0.1:2379", "http://10.0.0.1:2379"]')


def test_every_command_of_the_page_about_migration_works(follow, need):
    machine = follow("docs/start/migrate-from-etcd.md", lines_only=True)
    prepare_for_restore(machine)
    move_from_etcd(machine, need)
    replace_the_binary_and_return(machine, need)
    machine.page.check_all_were_taken()


def test_every_command_of_the_page_about_backups_works(follow):
    machine = follow("docs/operate/backup.md", OFFLINE_RESTORE, lines_only=True)
    prepare_for_restore(machine)
    machine.sh("systemctl restart keyway")
    machine.run("keywayctl snapshot save full.db")
    machine.sh("keywayctl put day monday")
    machine.run("keywayctl snapshot save monday.inc")
    machine.sh("keywayctl put day tuesday")
    machine.run("keywayctl snapshot save tuesday.inc")
    machine.run("keywayctl snapshot status")
    machine.sh("keywayctl put day wednesday")
    machine.sh("mkdir -p /var/backups/keyway; cp -p full.db monday.inc tuesday.inc /var/backups/keyway")
    machine.run("keywayctl snapshot verify")
    machine.run("keywayctl snapshot list")
    assert "Nothing was written" in machine.run("keywayctl snapshot restore")
    for command in ("systemctl stop", "keywayctl snapshot restore", "systemctl start"):
        machine.run(command)
    assert machine.sh("keywayctl get day") == "day\ntuesday\n"
    assert machine.sh("stat --format=%U /var/lib/keyway/*/removed-1") == "keyway\nkeyway\n"

    machine.sh("keywayctl put day thursday")
    assert "Nothing was written" in machine.run("keywayctl restore")
    assert "To undo it, run" in machine.run("keywayctl restore", "--yes")
    assert machine.sh("keywayctl get day") == "day\ntuesday\n"
    machine.page.check_all_were_taken()


def test_every_command_of_the_page_about_users_works(follow):
    page = "docs/operate/authentication.md"
    machine = follow(page, lines_only=True)
    machine.sh("keywayctl put /app/name keyway")
    no_terminal = {"before": "echo secret |", "more": "--interactive=false"}
    machine.run("keywayctl user add root", **no_terminal)
    machine.run("keywayctl user grant-role root")
    machine.run("keywayctl role add")
    machine.run("keywayctl role grant-permission")
    machine.run("keywayctl user add alice", **no_terminal)
    machine.run("keywayctl user grant-role alice")
    machine.run("keywayctl auth enable")
    assert machine.run("keywayctl --user alice get", "--password=secret") == "/app/name\nkeyway\n"

    # Reset the root password.
    machine.sh("keywayctl cluster init 127.0.0.1; cp -r keyway-cluster/members/127.0.0.1/tls /etc/keyway/reset")
    machine.sh("chown -R keyway /etc/keyway/reset")
    machine.write_configuration(machine.read_configuration() + read_blocks(page, "toml")[0])
    machine.sh("systemctl restart keyway")
    load_certificate = machine.page.take(". keyway-cluster")
    machine.run("keywayctl --endpoints=https", before=f"{load_certificate}; echo changed |", more="--interactive=false")
    assert machine.sh("keywayctl --user root:changed put greeting hello") == "OK\n"
    machine.page.check_all_were_taken()
