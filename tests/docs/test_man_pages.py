# SPDX-License-Identifier: Apache-2.0
"""Every command that the man pages show is run, here or with another page."""

import os
import re
import subprocess

import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT
from harness.manual import read_page
from page import NOT_RUN, Page

# Pages whose commands are run, each by a test of its own.
RUN_PAGES = ["README.md", "docs/start/install.md", "docs/start/cluster.md", "docs/start/migrate-from-etcd.md",
             "docs/start/cluster-without-tls.md", "docs/operate/standby-drill.md",
             "docs/operate/tls.md", "docs/operate/settings.md",
             *(f"docs/operate/{name}.md"
               for name in ("members", "disaster-recovery", "offline-recovery", "storage-engines", "backup",
                            "keywayctl"))]  # fmt: skip
# The others. $other is a second node; `shows TEXT COMMAND` ends a command that goes on, after that text.
SCRIPT = """
shows() {
  local text=$1 line; shift
  exec {output}< <(exec "$@"); local pid=$!
  while read -r -t 120 -u $output line; do
    if [[ $line == *"$text"* ]]; then kill $pid; return 0; fi
  done
  return 1
}
keywayctl version; keywayctl help put; keywayctl options
keywayctl completion bash; keywayctl completion zsh; keywayctl completion fish; keywayctl completion powershell

keywayctl put greeting hello
keywayctl get greeting
printf 'value("greeting") = "hello"\\n\\nput a 1\\n\\nput b 1\\n\\n' | keywayctl txn
keywayctl ls; keywayctl find greet
keywayctl diff greet --revision 1; keywayctl history greeting
shows /ui/ keywayctl console --listen=127.0.0.1:0
keywayctl del a
shows hello keywayctl watch greeting --rev=1
keywayctl compaction 2
shows a-leader keywayctl elect president a-leader
keywayctl lock door true
lease=$(keywayctl lease grant 3600 | cut -d' ' -f2)
keywayctl lease timetolive $lease
keywayctl lease list
keywayctl lease keep-alive $lease --once
keywayctl lease revoke $lease
keywayctl make-mirror $other & mirror=$!
until [ "$(keywayctl --endpoints=$other get greeting --print-value-only)" = hello ]; do sleep 0.1; done
kill $mirror
keywayctl usage --sample=100ms
keywayctl top; keywayctl events; keywayctl disconnect --address 10.0.0.7
keywayctl quota set /tenant/ --keys 10; keywayctl quota list; keywayctl quota remove /tenant/
keywayctl limit set --prefix /tenant/ --requests 10; keywayctl limit list; keywayctl limit remove --prefix /tenant/
keywayctl prefix close /tenant/; keywayctl prefix list; keywayctl prefix checksum /tenant/
keywayctl prefix purge /tenant/ --no-copy --yes; keywayctl prefix reopen /tenant/ --yes
keywayctl rewind greeting --revision 2 --yes
keywayctl support-bundle cluster.tar
keywayctl check datascale

keywayctl endpoint health; keywayctl endpoint hashkv
keywayctl alarm list; keywayctl alarm disarm
keywayctl defrag
keywayctl cluster version; keywayctl cluster finalize; keywayctl cluster history
keywayctl member list
spare=$(keywayctl member add spare --learner --peer-urls=http://127.0.0.1:1 | awk '{ print $2; exit }')
keywayctl member remove $spare
keywayctl member prune --keep=a
keywayctl move-leader $(keywayctl member list | cut -d, -f1)
keywayctl downgrade validate 3.6.0; keywayctl downgrade enable 3.6.0; keywayctl downgrade cancel
keywayctl plugin list
keywayctl plugin inspect $plugins/storage-lmdb.so; keywayctl plugin inspect --running api-etcd
keywayctl plugin check $plugins/storage-lmdb.so

keywayctl snapshot save full.db
keywayctl snapshot status full.db
keywayctl snapshot list .
keywayctl snapshot verify .
openssl rand -base64 32 > master.key
keywayctl snapshot save encrypted.db --encryption-key-file master.key
keywayctl snapshot decrypt encrypted.db plain.db --encryption-key-file master.key --allow-clear-text
keywayctl snapshot restore full.db --data-dir restored
keywayctl export for-etcd.db
keywayctl import for-etcd.db --data-dir imported

keywayctl role add readers
keywayctl role grant-permission readers read greeting
keywayctl role get readers; keywayctl role list
keywayctl role revoke-permission readers greeting
keywayctl user add root:secret
keywayctl user grant-role root root
keywayctl user add alice:secret
echo changed | keywayctl user passwd alice --interactive=false
keywayctl user grant-role alice readers
keywayctl user get alice; keywayctl user list
keywayctl auth enable
keywayctl auth status --user root:secret
keywayctl auth disable --user root:secret
keywayctl user revoke-role alice readers
keywayctl user delete alice
keywayctl role delete readers
"""
PERF = "keywayctl check perf"


def commands_of_keywayctl():
    """Returns the commands that are not groups. test_interface.py checks the generated page against `--help`."""
    headings = re.findall(r"(?m)^#+ (keywayctl .*)$", read_page("docs/reference/commands.md"))
    return [one for one in headings if not any(other.startswith(f"{one} ") for other in headings)]


def test_every_command_of_the_man_pages_is_run_or_listed():
    """It was enough that a test had the words, be it in a comment that said that they are left out."""
    run = [*Page(*RUN_PAGES, lines_only=True).left, *re.findall(r"(?=(keywayctl [^;|)\n]*))", SCRIPT), PERF]
    commands = commands_of_keywayctl()
    assert len(commands) > 60
    # Of keywayd(8) and keyway.toml(5).
    commands += Page("packaging/man.py", "docs/reference/configuration.md").left
    unknown = [
        command for command in commands
        if command not in NOT_RUN and not any(f"{one} ".startswith(f"{command} ") for one in run)
    ]  # fmt: skip
    assert not unknown, f"neither run by a test nor listed in tests/docs/page.py: {unknown}"


def test_what_is_listed_as_not_run_is_in_a_page():
    pages = [*RUN_PAGES, "docs/start/docker.md", "docs/reference/benchmarks.md", "packaging/man.py"]
    shown = Page.shown_in(*pages) + commands_of_keywayctl()
    assert not [command for command in NOT_RUN if command not in shown]


def test_every_command_of_keywayctl_works(kind, make_cluster, label, tmp_path):
    """`check perf` takes a minute, in which the others are run."""
    if kind == "etcd" or not paths.KEYWAYCTL.exists():
        pytest.skip("about keywayctl")
    node, other = make_cluster(1).one, make_cluster(1, name=f"{label}-other").one
    environment = {
        **os.environ,
        "PATH": f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}",
        "ETCDCTL_ENDPOINTS": node.endpoint,
        "other": other.endpoint,
        "plugins": str(paths.BUILD / "lib/keyway/plugins"),
    }
    perf = subprocess.Popen(
        [*DIE_WITH_PARENT, *PERF.split()], stdout=subprocess.PIPE, text=True,
        env={**environment, "ETCDCTL_ENDPOINTS": other.endpoint},
    )  # fmt: skip

    done = subprocess.run(
        ["bash", "-euxc", "-o", "pipefail", SCRIPT], cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=600 * paths.SLOWNESS,
    )  # fmt: skip

    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    told = perf.communicate(timeout=600 * paths.SLOWNESS)[0]
    # Whether that is fast enough is about this machine.
    assert re.search(r"Throughput (is|too low: )", told) and told.endswith(("PASS\n", "FAIL\n")), told
    assert not re.search("error", told, re.IGNORECASE), told
