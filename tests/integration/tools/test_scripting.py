# SPDX-License-Identifier: Apache-2.0
"""What a script can rely on: docs/operate/automation.md. Every command of keywayctl needs a row in a table of this file."""

import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import re
import shlex
import socket
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import paths
from harness.background import Background, link_keywayctl
from harness.client import rpc
from harness.cluster import add_member, free_port, promote_member, wait_settled, wait_until
from harness.ctl import make_ctl_command, run_ctl, run_keywayctl
from harness.migration_pair import make_pair_fixture  # noqa: F401
from harness.sites import TwoSites, wait_until_fenced
from harness.suspension import Suspension
from harness.versions import read_versions

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

CHANGED, UNCHANGED, NOT_APPLIED = "changed", "unchanged", "not applied"
# The JSON of these commands is that of etcdctl and etcdutl.
ETCD_COMMAND = re.compile(
    r"(get|put|del|watch|txn|lease|lock|elect|endpoint|move-leader|hashkv|compaction|alarm|auth|user|role|downgrade"
    r"|member (list|add|remove|update|promote)|snapshot status)\b"
)
# Backup checks read these two fields of `snapshot list`, so they keep their names.
KEPT_NAMES = {"fromRevision", "toRevision"}
# These need a compiler or an installed SDK. test_plugin_package.py and test_dist_base.py repeat them.
REPEATED_ELSEWHERE = {"plugin package", "dist build"}


@dataclasses.dataclass
class Scene:
    """The place where rows run. `values` fill the {placeholders} of a row, and `flags` precede its words."""

    folder: pathlib.Path
    flags: list[str]
    cluster: Any = None
    values: dict[str, object] = dataclasses.field(default_factory=dict)
    cleanup: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)

    def split(self, line: str) -> list[str]:
        return [*self.flags, *(word.format(**self.values) for word in shlex.split(line))]

    def run(self, line: str, code: int | None = 0, **options: Any) -> Any:
        return run_keywayctl(*self.split(line), code=code, cwd=self.folder, **options)


@dataclasses.dataclass(frozen=True)
class Change:
    """A command line, and the results of its first run and of its repetition. `prepare` is a command line or a function."""

    line: str
    first: str = CHANGED
    repeated: str = UNCHANGED
    prepare: str | Callable[[Scene], object] | None = None


def edit_configuration(scene: Scene) -> None:
    path = scene.cluster.one.config_path
    path.write_text(path.read_text() + "\n[limits]\ntxn_ops_max = 200\n")


def connect_from_other_address(scene: Scene) -> None:
    address = ("127.0.0.1", scene.cluster.one.client_port)
    client = scene.cleanup.enter_context(socket.create_connection(address, source_address=("127.0.0.77", 0)))
    client.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
    assert client.recv(4096)


def lose_second_member(scene: Scene) -> None:
    scene.cluster.nodes["b"].kill()


def return_west(scene: Scene) -> None:
    wait_until_fenced([scene.cluster.west[0].launch()])


def lose_west(scene: Scene) -> None:
    scene.cluster.wait_for_primary("west")
    scene.cluster.west[0].kill()


REWRITE = "store rewrite --from-plugin storage-lmdb --from dir={data}/storage --to-plugin storage-lmdb --to dir=copy"
KEY = "--encryption-key-file {key}"
# The key names the fixture that sets the scene. The rows of a scene run in order.
CHANGES = {
    "one_member": [
        Change("settings set limits.quota_bytes 3GiB"),
        Change("settings set limits.quota_bytes 3072MiB", UNCHANGED),
        Change("settings set limits.quota_bytes 4GiB"),
        Change("settings set limits.quota_bytes lots", NOT_APPLIED, NOT_APPLIED),
        Change("settings reset limits.quota_bytes"),
        Change("settings set limits.txn_ops_max 128"),  # A setting differs from an equal default.
        Change("settings reset limits.txn_ops_max"),
        Change("reload", prepare=edit_configuration),
        Change("quota set /a/ --keys 10"),
        Change("quota set /a/ --keys 10 --report-only"),
        Change("quota remove /a/ --each-child", UNCHANGED),
        Change("quota remove /a/"),
        Change("limit set --address 10.1.2.3/8 --requests 10"),
        Change("limit set --address 10.0.0.0/8 --requests 10", UNCHANGED),
        Change("limit set --address 10.0.0.0/8 --requests 10 --expires 1h", repeated=CHANGED),
        Change("limit set --address 10.0.0.0/8 --requests 10"),
        Change("limit set --address 10.0.0.0/8 --block"),
        Change("limit remove --address 10.0.0.0/8"),
        Change("disconnect --address 127.0.0.77", prepare=connect_from_other_address),
        Change("prefix close /moved/", prepare="put /moved/key 1"),
        Change("prefix purge /moved/ --yes", NOT_APPLIED, NOT_APPLIED),
        Change("prefix purge /moved/ --no-copy --yes"),
        Change("prefix reopen /moved/ --yes"),
        Change("rewind /moved/ --revision 2 --dry-run", UNCHANGED),
        Change("rewind /moved/ --revision 2 --yes"),
        Change("plugin new auth my-auth --lang c"),
        Change("support-bundle bundle.tar", repeated=CHANGED),
        Change("support-bundle {key}", NOT_APPLIED, NOT_APPLIED),
        Change("export backup.db", repeated=CHANGED, prepare="put key 1"),
        Change("restore backup.db --dry-run", UNCHANGED, prepare="put key 2"),
        Change("restore backup.db --yes --undo-file none"),
        Change("restore --start-empty", UNCHANGED),
        Change(
            f"snapshot decrypt secret.db plain.db {KEY} --allow-clear-text",
            repeated=CHANGED,
            prepare=f"snapshot save secret.db {KEY}",
        ),
        Change("import backup.db --data-dir imported", repeated=NOT_APPLIED),
        Change("member recover --data-dir {data} --yes", NOT_APPLIED, NOT_APPLIED),
        Change(
            "export stopped.db --data-dir {data}", repeated=CHANGED, prepare=lambda s: s.cluster.one.stop()
        ),
        Change(REWRITE, repeated=NOT_APPLIED),
        Change("member recover --data-dir {data} --dry-run", UNCHANGED),
        Change("member recover --data-dir {data} --yes", repeated=CHANGED),
    ],
    "directory": [
        Change("cluster init 127.0.0.1 127.0.0.2 --client-port {port} --peer-port {peer_port}"),
        Change("cluster add-host 127.0.0.3"),
        Change("cluster add-client app"),
        Change("cluster update --leader-priority 127.0.0.1=1"),
        Change("cluster renew app", repeated=CHANGED),
        Change("cluster revoke app"),
        Change("cluster rotate-ca --step 1"),
        Change("cluster rotate-ca --step 2", NOT_APPLIED, NOT_APPLIED),
        # tests/docs/test_tls_page.py replaces a member of a running cluster twice.
        Change("cluster replace-host 127.0.0.3 127.0.0.4 --command-timeout 100ms", NOT_APPLIED, NOT_APPLIED),
    ],
    "unfinished_upgrade": [
        Change("cluster finalize"),
        Change("member demote d"),
        Change("member prune --keep a,b"),
        Change("cluster recover --lost b --yes", prepare=lose_second_member),
    ],
    "two_sites": [
        Change("site switchover west --dry-run", UNCHANGED),
        Change("site switchover west"),
        # test_site_catch_up.py fills a disk, so that the first run changes something.
        Change("site catch-up east --yes", UNCHANGED),
        Change("site failover east --yes", prepare=lose_west),
        Change("site rejoin --yes", prepare=return_west),
    ],
    "migration": [
        Change("migrate restart --config {config} --join", prepare=lambda s: s.cluster.one.stop()),
        Change("migrate restart --config {config}", repeated=CHANGED),
        Change("migrate cutover --dry-run", UNCHANGED, prepare=lambda s: s.cluster.start()),
        Change("migrate cutover --yes"),
        Change("migrate unfence"),
        Change("migrate end --yes"),
    ],
    "second_migration": [Change("migrate --finish")],
}

# The commands without a result that print JSON, in the order in which they run against one member.
JSON_LINES = """
version
put key value
get key
ls
find key
history key
diff key --revision 1
txn --interactive
del missing
compaction 2
lease grant 600
lease timetolive {lease}
lease list
lease keep-alive {lease} --once
lease revoke {lease}
doctor
endpoint health
endpoint status
endpoint hashkv
events
top
usage --sample 0
cluster history
cluster version
member list
member update a --peer-urls {peer_url}
move-leader a
settings list
quota list
limit list
prefix list
prefix checksum /a/
cluster certificates
plugin list
plugin inspect {plugin}
plugin check {plugin}
plugin test {plugin}
plugin bench {plugin}
snapshot save backup.db
snapshot status backup.db
snapshot list .
snapshot list . --ranges
snapshot verify .
snapshot restore backup.db --data-dir restored
hashkv backup.db
defrag
defrag --data-dir restored
alarm list
alarm disarm
downgrade validate 3.6.0
downgrade enable 3.6.0
downgrade cancel
role add root
role add app
role grant-permission app read key
role get app
role list
role revoke-permission app key
user add root:secret
user add app:secret
user passwd app --interactive=false
user grant-role root root
user grant-role app app
user get app --detail
user list
user revoke-role app app
user delete app
role delete app
auth enable
auth status --user root:secret
auth disable --user root:secret
""".strip().splitlines()
# These run until they are stopped.
JSON_STREAMS = ["watch key --rev 2", "lock door", "elect president me"]
JSON_LINES_BY_SCENE = {
    "two_sites": [
        "site status",
        "member promote west1",
        "member remove west1",
        "member add x --learner --peer-urls unix://absent:2380",
    ],
    "second_migration": ["migrate check", "migrate status"],
}


@pytest.fixture
def one_member(make_cluster: Any, tmp_path: pathlib.Path) -> Scene:
    cluster = make_cluster(1, tls="0", storage="lmdb", encryption="0")
    node = cluster.one
    values = {"data": node.data_dir, "key": cluster.master_key_file, "peer_url": node.peer_url}
    return Scene(tmp_path, [f"--endpoints={node.endpoint}"], cluster, values)


@pytest.fixture
def directory(tmp_path: pathlib.Path) -> Scene:
    """No member runs."""
    return Scene(tmp_path, [], values={"port": free_port(), "peer_port": free_port()})


@pytest.fixture
def unfinished_upgrade(make_cluster: Any, tmp_path: pathlib.Path) -> Scene:
    """The voters a and b, and the learner d. A founder that never started has kept the cluster at an older version."""
    cluster = make_cluster(3, tls="0", start=False, cluster_options=['finalize_after = "0s"'])
    a, b, c = cluster
    wait_settled([a.launch(), b.launch()])
    add_member(cluster, "d").start()
    absent = next(member for member in read_versions(a.endpoint)["members"] if member.get("name") == c.name)
    a.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=int(absent["member_id"], 16)))
    wait_until("the upgrade waits", lambda: "cluster finalize" in run_ctl(a, "cluster", "version").stdout)
    return Scene(tmp_path, [f"--endpoints={a.endpoint}"], cluster)


@pytest.fixture
def two_sites(label: str, tmp_path: pathlib.Path) -> Iterator[Scene]:
    with TwoSites(label, east=1, west=1) as sites:
        yield Scene(tmp_path, [f"--endpoints={sites.start().east[0].endpoint}"], sites)


@pytest.fixture
def migration(make_pair: Any, tmp_path: pathlib.Path) -> Scene:
    pair = make_pair()
    with pair.trial():
        pass
    flags = [word for word in pair.make_arguments() if word != "migrate"]
    return Scene(tmp_path, flags, pair.new, {"config": pair.new.one.config_path})


@pytest.fixture
def second_migration(migration: Scene) -> Scene:
    return migration


@functools.cache
def read_help(command: str = "") -> dict[str, str]:
    """Returns the help of every command below this one that can be run."""
    text = run_keywayctl(*command.split(), "--help").stdout
    lists = re.findall(r"(?m)^(?:[\w ]+ c|C)ommands:\n((?:  .*\n)+)", text)
    names = re.findall(r"(?m)^  (\S+)", "".join(lists))
    found = {command: text} if not names or has_result(text) else {}
    for name in names:
        found |= read_help(f"{command} {name}".strip())
    return found


def has_result(help_text: str) -> bool:
    return "The result is changed, unchanged or not applied." in help_text


def name_command(line: str) -> str:
    return max((name for name in read_help() if f"{line} ".startswith(f"{name} ")), key=len)


def list_fields(value: Any) -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict):
        yield from value.items()
        value = list(value.values())
    for item in value if isinstance(value, list) else []:
        yield from list_fields(item)


def parse_output(line: str, output: str) -> list[Any]:
    """Returns the documents of a command's standard output, which must have nothing else."""
    texts = [output] if line.startswith(("plugin test", "plugin bench")) else output.splitlines()
    documents = [json.loads(text) for text in texts]
    assert documents, line
    for name, value in [] if ETCD_COMMAND.match(line) else list_fields(documents):
        assert re.fullmatch("[a-z][a-z0-9_]*", name) or name in KEPT_NAMES, (line, name)
        if name.endswith(("cluster_id", "member_id", "lease_id", "history_id")):
            assert isinstance(value, str) and re.fullmatch("[0-9a-f]+", value), (line, name, value)
    return documents


def check_json_result(scene: Scene, line: str, expected: str) -> None:
    done = scene.run(f"{line} -w json", code=None)
    (result,) = parse_output(line, done.stdout)
    assert result["result"] == expected.replace(" ", "_"), (line, done.stdout, done.stderr)
    assert (done.returncode != 0) == ("error" in result) == (expected == NOT_APPLIED), (line, done.stdout)


def test_every_command_has_a_row_or_refuses_json() -> None:
    changes = {name_command(row.line) for rows in CHANGES.values() for row in rows}
    lines = [*JSON_LINES, *JSON_STREAMS, *(line for more in JSON_LINES_BY_SCENE.values() for line in more)]
    printers = {name_command(line) for line in lines}
    assert len(read_help()) > 100
    for command, text in read_help().items():
        if command in REPEATED_ELSEWHERE:
            continue
        if "The command has no JSON output." in text:
            done = run_keywayctl(*command.split(), "-w", "json", code=4)
            assert (done.stdout, "has no JSON output" in done.stderr) == ("", True), command
        else:
            assert command in (changes if has_result(text) else printers), f"add a row for `{command}`"


@pytest.mark.elections
@pytest.mark.parametrize("name", CHANGES)
def test_each_changing_command_can_be_repeated(name: str, request: pytest.FixtureRequest) -> None:
    scene = request.getfixturevalue(name)
    with scene.cleanup:
        for row in CHANGES[name]:
            if row.prepare is not None:
                scene.run(row.prepare) if isinstance(row.prepare, str) else row.prepare(scene)
            check_json_result(scene, row.line, row.first)
            done = scene.run(row.line, code=None)
            assert done.stdout.splitlines()[-1] == f"Result: {row.repeated}", (
                row.line,
                done.stdout,
                done.stderr,
            )
            assert (done.returncode != 0) == (row.repeated == NOT_APPLIED), row.line
            if row.repeated == UNCHANGED:
                check_json_result(scene, row.line, UNCHANGED)


def test_the_other_commands_print_only_json(one_member: Scene) -> None:
    scene = one_member
    scene.values["lease"] = (
        f"{scene.cluster.one.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID:x}"
    )
    scene.run("quota set /a/ --keys 1")
    scene.values["plugin"] = paths.BUILD / "lib/keyway/plugins/metrics-prometheus.so"
    scene.run("cluster init a")
    scene.run("limit set --prefix /a/ --requests 1")
    for line in JSON_LINES:
        answer = "\n\n\n" if line.startswith("txn") else "password\n"
        done = scene.run(f"{line} -w json", code=None if line == "doctor" else 0, input=answer)
        parse_output(line, done.stdout)
    for line in JSON_STREAMS:
        with Background(
            scene.folder / "stream", [paths.KEYWAYCTL, *scene.split(f"{line} -w json")]
        ) as stream:
            wait_until("a line", lambda running=stream: running.out.read_text().endswith("\n"))
            parse_output(line, stream.out.read_text())


@pytest.mark.parametrize("name", JSON_LINES_BY_SCENE)
def test_the_commands_for_several_members_print_only_json(name: str, request: pytest.FixtureRequest) -> None:
    scene = request.getfixturevalue(name)
    for line in JSON_LINES_BY_SCENE[name]:
        # A membership change may have to wait for the previous one, and `migrate status` misses the trial.
        output = wait_until(
            line, lambda one=line: scene.run(f"{one} -w json", code=None).stdout, interval=0.2
        )
        parse_output(line, output)


def test_no_source_file_names_a_field_in_camel_case() -> None:
    """This also finds the fields that only rare states have."""
    of_etcd = {"totalKey", "totalSize", "hashRevision", "compactRevision", "peerURLs"}
    field = re.compile(r'\{"([a-z]+[A-Z]\w*)",|\["([a-z]+[A-Z]\w*)"\] =')
    files = (paths.ROOT / "tools/ctl").rglob("*.cc")
    names = {"".join(match) for file in files for match in field.findall(file.read_text())}
    assert names - of_etcd == KEPT_NAMES


def test_an_inherited_format_and_the_names_of_etcd_refuse_nothing(one_member: Scene) -> None:
    scene, etcdctl = one_member, link_keywayctl(one_member.folder, "etcdctl")
    for variable in ("KEYWAYCTL_WRITE_OUT", "ETCDCTL_WRITE_OUT"):
        environment = {**os.environ, variable: "json"}
        assert scene.run("completion bash", env=environment).stdout.startswith("# bash")
        assert json.loads(scene.run("quota remove /a/", env=environment).stdout)["result"] == UNCHANGED
    assert scene.run("completion bash -w json", program=etcdctl).stdout.startswith("# bash")
    assert scene.run("version -w json", program=etcdctl).stdout.startswith("etcdctl version: 3")
    assert scene.run("snapshot save a.db -w json", program=etcdctl).stdout.startswith("Snapshot saved at")
    assert scene.run("compaction 1 -w json", program=etcdctl).stdout == "compacted revision 1\n"
    assert scene.run("role add app").stdout == "Role app created\n"
    assert scene.run("role add app", code=1).stdout == ""


def test_binary_output_has_no_result_line(one_member: Scene) -> None:
    scene = one_member
    for environment in (os.environ, {**os.environ, "ETCDCTL_WRITE_OUT": "json"}):
        done = scene.run("export -", text=False, env=environment)
        assert done.stderr.endswith(b"Result: changed\n")
        (scene.folder / "piped.db").write_bytes(done.stdout)
        scene.run("snapshot verify piped.db")
    assert scene.run("snapshot save - -w json", code=4).stdout == ""
    assert b"Result" not in scene.run("quota set /a/ --keys 1 -w protobuf", text=False).stdout


def test_a_change_without_a_response_has_an_unknown_outcome(one_member: Scene) -> None:
    with Suspension(lambda _node, method, _request: method, "SetQuota", keeps_request=True) as suspension:
        words = [
            f"--endpoints={suspension.add_proxy(one_member.cluster.one)}",
            "--command-timeout=2s",
            "-w",
            "json",
        ]
        with Background(
            one_member.folder / "set", [paths.KEYWAYCTL, *words, "quota", "set", "/a/", "--keys=1"]
        ) as command:
            suspension.wait_until_suspended(command)
            assert suspension.resume() != 0
    result = json.loads(command.out.read_text())
    assert result["result"] == "not_applied" and "The outcome is unknown" in result["error"]
    one_member.cluster.one.stop()
    assert "unknown" not in one_member.run("quota set /a/ --keys 1", code=2).stderr


def test_the_wait_for_health_ends_only_when_a_restarted_voter_has_caught_up(
    label: str, tmp_path: pathlib.Path
) -> None:
    with TwoSites(label, east=2, west=1) as sites:
        east, west = sites.start().east[0], sites.west[0]
        promote_member(west, east)
        assert west.stop() == 0
        west.close_client()
        for number in range(10):
            revision = east.client.put(b"large%d" % number, os.urandom(100_000)).header.revision
        sites.link.cut()
        with Background(
            tmp_path / "wait", make_ctl_command(sites, "endpoint", "health", "--wait=10m")
        ) as waiting:
            west.launch()
            wait_until("west responds", lambda: west.client.status().header.revision)
            assert "is unhealthy" in run_ctl([west], "endpoint", "health", "--wait=300ms", code=1).stderr
            sites.link.bytes_per_s = 500_000
            sites.link.heal()
            assert waiting.process.wait(120 * paths.SLOWNESS) == 0
            assert west.client.status().header.revision == revision
            assert len(waiting.read_lines()) == 3 and waiting.err.read_text() == ""

        sites.link.bytes_per_s = 0
        run_ctl([east], "endpoint", "health", "--cluster", "--wait=2m")
        add_member(sites, "late")
        assert (
            "has not started"
            in run_ctl([east], "endpoint", "health", "--cluster", "--wait=1ms", code=1).stderr
        )
