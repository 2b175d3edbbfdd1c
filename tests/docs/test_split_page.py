# SPDX-License-Identifier: Apache-2.0
"""Follows docs/operate/split-cluster.md, with a running Kubernetes control plane, for a tenant, and from etcd."""

import contextlib
import itertools
import json
import pathlib
import re
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from page import Page
from setups import Certificates, Host, Setup

from harness import paths, peers
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.control_plane import WAIT_S, ControlPlane, on_keyway_by_itself, send_request  # noqa: F401
from harness.launcher import Launched
from harness.manual import read_blocks, read_commands, read_steps

pytestmark = pytest.mark.slow

PAGE = "docs/operate/split-cluster.md"
PREFIX, REFUSAL = "/registry/pods/", "prefix is closed"
ON_TARGET = ". target/clients/root/env"
EACH_HOST = "for host in $TARGETS; do "
PODS, MAPS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/configmaps"
REPLICA_SETS = "/apis/apps/v1/namespaces/default/replicasets"
POD_SPEC = {"containers": [{"name": "app", "image": "app"}]}


def mask_numbers(lines: list[str]) -> list[str]:
    return [re.sub(r"\b[0-9a-f]{16}\b|\d+", "N", line) for line in lines]


class Operator:
    """Runs the page's commands for `prefix`, and plays the service manager of the target's hosts."""

    def __init__(self, source: Setup, login: str, prefix: str) -> None:
        self.source, self.admin, self.folder, self.prefix = source, source.admin, source.folder, prefix
        assert re.fullmatch(r"[\w./-]+", str(self.folder)), "the page's `find` gets this path without quotes"
        self.admin.loaded = f"{login}\n"
        self.hosts = [Host(str(n), f"127.0.0.{n}", self.admin.host(n), {}) for n in (4, 5, 6)]
        self.outputs = {
            " ".join(step.command.split()): step.output and list(step.output) for step in read_steps(PAGE)
        }
        self.page = Page()

    def begin(self, section: str) -> None:
        self.page.check_all_were_taken()
        self.page = Page(f"{PAGE}#{section}", lines_only=True)

    def follow(self, start: str, changes: dict[str, str] | None = None) -> str:
        """Runs the section's next command that begins with `start`, and compares its output with the page."""
        command = self.page.take(start)
        shown = self.outputs[command]
        for old, new in (changes or {}).items():
            assert old in command
            command = command.replace(old, new)
        output = str(self.admin.check(command.replace(PREFIX, self.prefix)))
        if shown is not None:
            lines = output.replace(self.prefix, PREFIX).splitlines()
            if shown[0] == "...":
                shown, lines = shown[1:], lines[1 - len(shown) :]
            if shown[-1] == "...":
                shown, lines = shown[:-1], lines[: len(shown) - 1]
            assert mask_numbers(lines) == mask_numbers(shown), output
        self.control_services()
        return output

    def control_services(self) -> None:
        for host in self.hosts:
            log = host.folder / "systemctl.log"
            verbs = re.findall(r"start|stop", log.read_text()) if log.exists() else []
            if verbs[-1:] == ["start"] and host.server is None:
                flags = ["--config", str(host.config)]
                host.server = Launched(host.folder / "keyway.log", flags, program=paths.KEYWAYD)
            elif verbs[-1:] == ["stop"]:
                self.source.stop(host)
                host.server = None

    def repeat(self, command: str) -> str:
        def attempt() -> list[str]:
            done = self.admin.run(command)
            if done.returncode != 0:  # The wait reports its last error.
                raise ValueError(done.stdout)
            return [done.stdout]

        return str(wait_until(command, attempt, interval=0.2)[0])

    def prepare_target(self, source: str = "keyway-cluster") -> None:
        self.begin("Prepare the target")
        backups = str(self.folder / "target-backups")
        self.follow(
            "keywayctl cluster init", {"keyway-cluster": source, "/var/backups/keyway-target": backups}
        )
        self.admin.loaded += self.admin.localize(self.page.take("TARGETS=")) + "\n"
        self.follow(EACH_HOST + "ssh")
        assert [host.server for host in self.hosts] == [None] * 3

    def save(self, file: str) -> None:
        self.follow(f"keywayctl snapshot save {file}")
        self.follow(f"{EACH_HOST}scp {file}")

    def restore(self, changes: dict[str, str] | None = None) -> str:
        output = self.follow(EACH_HOST + "ssh root@$host keywayctl snapshot restore", changes)
        cluster_ids = re.findall(r"Cluster ID: (\w+)", output)
        assert len(cluster_ids) == 3 and len(set(cluster_ids)) == 1, output
        return output

    def compare_and_start(self, restore_output: str) -> None:
        line, revision = re.findall(r"(Keys: .* at revision (\d+)\n)", restore_output)[0]
        assert self.follow("keywayctl prefix checksum", {"--rev 219": f"--rev {revision}"}) == line
        self.follow(EACH_HOST + "ssh root@$host systemctl start")
        self.follow(f"({ON_TARGET}")

    def finish(self) -> None:
        self.repeat("keywayctl snapshot verify target-backups")
        purged = self.follow(
            "keywayctl prefix purge", {"purge": "purge --yes", ":2379": f":{self.admin.client_port}"}
        )
        assert "The target has the copy" in purged and "All 3 members have applied" in purged
        self.page.check_all_were_taken()

    def list_target_urls(self) -> str:
        return ",".join(f"https://{host.address}:{self.admin.client_port}" for host in self.hosts)


@pytest.fixture
def make_operator() -> Iterator[Callable[..., Operator]]:
    with contextlib.ExitStack() as stack:

        def make(source: Setup, login: str, prefix: str = PREFIX) -> Operator:
            operator = Operator(source, login, prefix)
            stack.callback(source.stop, *operator.hosts)
            return operator

        yield make


@pytest.fixture
def source(tmp_path: pathlib.Path) -> Iterator[Setup]:
    """Three members with TLS, authentication and a continuous backup."""
    setup = Certificates(tmp_path)
    try:
        setup.install()
        setup.start(*setup.hosts)
        setup.repeat("keywayctl put /first key")
        yield setup
    finally:
        setup.stop(*setup.hosts)


def call(plane: ControlPlane, method: str, path: str, body: Any = None) -> Any:
    status, text = send_request(plane.port, method, path, body)
    if status >= 300:
        raise ValueError(f"{method} {path}: {status} {text}")
    return json.loads(text)


def list_versions(plane: ControlPlane, path: str) -> dict[str, str]:
    items = call(plane, "GET", path)["items"]
    return {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in items}


def create_pod(plane: ControlPlane, name: str) -> Any:
    return call(plane, "POST", PODS, {"metadata": {"name": name}, "spec": POD_SPEC})["metadata"]


def create_dependent(plane: ControlPlane, name: str, pod: dict[str, str]) -> None:
    owner = {"apiVersion": "v1", "kind": "Pod", "name": pod["name"], "uid": pod["uid"]}
    call(plane, "POST", MAPS, {"metadata": {"name": name, "ownerReferences": [owner]}})


class Traffic:
    """Writes pods and ConfigMaps through one API server at a time. Only requests for pods may fail."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane, self.lock, self.stopping = plane, threading.Lock(), threading.Event()
        self.pods: dict[str, str] = {}  # The acknowledged resource versions, by name.
        self.maps: dict[str, str] = {}
        self.pool = ThreadPoolExecutor(1)
        self.writer = self.pool.submit(self.write)

    def write(self) -> None:
        for name in (f"traffic-{number}" for number in itertools.count()):
            if self.stopping.wait(0.1):
                return
            with self.lock:
                try:
                    self.pods[name] = create_pod(self.plane, name)["resourceVersion"]
                except ValueError as error:
                    assert REFUSAL in str(error)
                created = call(self.plane, "POST", MAPS, {"metadata": {"name": name}})
                assert call(self.plane, "GET", f"{MAPS}/{name}") == created
                self.maps[name] = created["metadata"]["resourceVersion"]

    def switch_to(self, plane: ControlPlane) -> None:
        """Lets the current request finish, as a load balancer does."""
        with self.lock:
            self.plane = plane

    def wait_for_more(self, acknowledged: dict[str, str]) -> None:
        count = len(acknowledged) + 3
        wait_until("more writes", lambda: self.writer.done() or len(acknowledged) >= count, WAIT_S)
        assert not self.writer.done(), self.writer.exception()

    def stop(self) -> None:
        self.stopping.set()
        self.pool.shutdown()
        self.writer.result()


@contextlib.contextmanager
def run_informer(program: pathlib.Path, plane: ControlPlane) -> Iterator[Callable[[], Any]]:
    """Yields a function that returns the informer's cache, and the deletions that it has seen."""
    command = [*DIE_WITH_PARENT, program, plane.folder / "kubeconfig"]
    with (
        (plane.folder / "informer.log").open("w") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log) as process,
    ):

        def read_state() -> Any:
            assert process.stdin is not None and process.stdout is not None
            process.stdin.write(b"\n")
            process.stdin.flush()
            return json.loads(process.stdout.readline())

        wait_until("the informer's first list", lambda: read_state()["versions"], WAIT_S)
        yield read_state


def make_source_flags(source: Setup, hosts: list[Host]) -> dict[str, str]:
    files = source.folder / "keyway-cluster/clients/kubernetes"
    flags = {f"--etcd-{kind}file": f"{files}/{kind}.pem" for kind in ("ca", "cert", "key")}
    return flags | {"--etcd-servers": ",".join(map(source.get_client_url, hosts))}


def make_moved_flags(source: Setup) -> dict[str, str]:
    text = source.localize(read_blocks(PAGE, "text")[0])
    return make_source_flags(source, source.hosts) | dict(line.split("=", 1) for line in text.split())


def find_follower(source: Setup) -> Host:
    for member in json.loads(source.run("keywayctl endpoint status -w json")):
        if member["Status"]["leader"] != member["Status"]["header"]["member_id"]:
            return next(host for host in source.hosts if source.get_client_url(host) == member["Endpoint"])
    raise AssertionError("every member is the leader")


def close_beside_lagging_member(operator: Operator, traffic: Traffic, lagging: Host) -> None:
    """The member misses the full backup, some pods and the rule, and catches up after the first attempt."""
    assert lagging.server is not None
    lagging.server.process.send_signal(signal.SIGSTOP)
    operator.save("full.db")
    traffic.wait_for_more(traffic.pods)
    first = operator.admin.run(f"keywayctl prefix close {PREFIX}")
    assert first.returncode == 1 and re.search(rf"{lagging.address} .* does not respond", first.stdout), first
    traffic.wait_for_more(traffic.maps)
    lagging.server.process.send_signal(signal.SIGCONT)
    operator.outputs[f"keywayctl prefix close {PREFIX}"][-1] = (
        "Result: unchanged"  # The rule is in force already.
    )
    operator.follow("keywayctl prefix close", {"close": "close --command-timeout=60s"})


def check_forgotten_server(operator: Operator, forgotten: ControlPlane, moved: ControlPlane) -> None:
    """The controllers use the forgotten API server, which cannot know the owner of a new ConfigMap."""
    owner = create_pod(moved, "new")
    create_dependent(moved, "of-new-pod", owner)
    log = forgotten.folder / "kube-controller-manager.log"

    def has_collector_failed() -> bool:
        assert "of-new-pod" in list_versions(moved, MAPS), "a live object was collected"
        return re.search(f"{owner['uid']}.*{REFUSAL}", log.read_text()) is not None

    wait_until("the garbage collector fails to read the owner", has_collector_failed, WAIT_S, 0.2)
    for method, path, body in (
        ("POST", PODS, {"metadata": {"name": "forgotten"}, "spec": POD_SPEC}),
        ("PATCH", f"{PODS}/old", {"metadata": {"labels": {"forgotten": "yes"}}}),
        ("DELETE", f"{PODS}/old", None),
        ("GET", f"{PODS}/old", None),
        ("GET", f"{PODS}/old?resourceVersion=0", None),
        ("GET", PODS, None),
        ("GET", f"{PODS}?resourceVersion=0", None),
        ("GET", f"{PODS}?resourceVersion=0&watch=true&timeoutSeconds=1", None),
    ):
        status, text = send_request(forgotten.port, method, path, body)
        assert status in (429, 500), f"{method} {path}: {status} {text}"
    for path in ("/readyz", "/livez"):
        wait_until(path, lambda path=path: send_request(forgotten.port, "GET", path)[0] == 200)
    operator.begin("Finish the move")
    assert "kubernetes at 127.0.0." in operator.follow("keywayctl prefix list")
    assert "closed_prefix_in_use" in operator.admin.run("keywayctl doctor -w json").stdout


def wait_for_replicas(plane: ControlPlane, count: int) -> dict[str, str]:
    def list_replicas() -> dict[str, str]:
        replicas = list_versions(plane, f"{PODS}?labelSelector=app")
        return replicas if len(replicas) == count else {}

    return dict(wait_until(f"{count} replicas", list_replicas, WAIT_S, 0.2))


def create_workload(plane: ControlPlane) -> dict[str, str]:
    """Returns the pods of a ReplicaSet."""
    create_dependent(plane, "of-old-pod", wait_until("a pod", lambda: create_pod(plane, "old"), WAIT_S, 0.2))
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": POD_SPEC}
    spec = {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}
    call(plane, "POST", REPLICA_SETS, {"metadata": {"name": "web"}, "spec": spec})
    return wait_for_replicas(plane, 3)


def test_the_pods_of_a_running_control_plane_move(source: Setup, make_operator: Any, need: Any) -> None:
    programs, informer = need(peers.control_plane), need(peers.informer)
    source.run(
        "keywayctl user add kubernetes --no-password; keywayctl user grant-role kubernetes root\n"
        "keywayctl cluster add-client kubernetes"
    )
    operator = make_operator(source, source.login)
    operator.prepare_target()
    lagging = find_follower(source)
    with contextlib.ExitStack() as stack:

        def start_api_server(name: str, hosts: list[Host]) -> ControlPlane:
            (source.folder / name).mkdir()
            flags = make_source_flags(source, hosts)
            return stack.enter_context(ControlPlane(programs, flags, source.folder / name, False))

        # The second API server is forgotten for a while. Its cache depends on the member that lags.
        first = start_api_server("first", [host for host in source.hosts if host is not lagging])
        second = start_api_server("second", [lagging])
        second.start_controllers(
            "--leader-elect=false", "--controllers=garbagecollector,replicaset,serviceaccount"
        )
        replicas = create_workload(first)
        informers = [stack.enter_context(run_informer(informer, plane)) for plane in (first, second)]
        traffic = Traffic(first)
        stack.callback(traffic.stop)
        traffic.wait_for_more(traffic.pods)

        operator.begin("Move a resource type")
        close_beside_lagging_member(operator, traffic, lagging)
        operator.save("last.inc")
        operator.compare_and_start(operator.restore())
        traffic.switch_to(second)
        traffic.wait_for_more(traffic.maps)
        first.restart_api_server(make_moved_flags(source))
        traffic.switch_to(first)
        traffic.wait_for_more(traffic.pods)
        check_forgotten_server(operator, second, first)
        second.restart_api_server(make_moved_flags(source))
        operator.finish()
        traffic.switch_to(second)
        traffic.wait_for_more(traffic.pods)
        traffic.stop()

        # The controllers were never restarted. They still collect real garbage, and know their pods.
        create_dependent(first, "garbage", {"name": "absent", "uid": "absent"})
        call(first, "PATCH", f"{REPLICA_SETS}/web", {"spec": {"replicas": 4}})
        wait_until("the collection", lambda: "garbage" not in list_versions(first, MAPS), WAIT_S, 0.2)
        replicas_after = wait_for_replicas(first, 4)
        pods, maps = list_versions(first, PODS), list_versions(first, MAPS)
        assert replicas.items() <= replicas_after.items()
        assert traffic.pods.items() <= pods.items() and traffic.maps.items() <= maps.items()
        assert set(pods) == {*traffic.pods, *replicas_after, "old", "new"}
        assert set(maps) == {*traffic.maps, "of-old-pod", "of-new-pod"}
        stored = json.loads(operator.admin.check(f"({ON_TARGET}; keywayctl get / --prefix -w json)"))["kvs"]
        assert sorted(str(pair["mod_revision"]) for pair in stored) == sorted(pods.values())
        for read_state in informers:
            wait_until("the informer", lambda read=read_state: read()["versions"] == pods, WAIT_S, 0.2)
            assert read_state()["deleted"] == []


def test_a_tenant_moves_after_a_compaction_and_a_way_back(source: Setup, make_operator: Any) -> None:
    for tenant in ("blue", "green"):
        for command in read_commands("docs/operate/shared-kubernetes.md"):
            source.run(command.replace("blue", tenant))
        source.run(f"keywayctl cluster add-client {tenant}; keywayctl put /{tenant}/pods/a 1")
    operator = make_operator(source, source.login, "/blue/")
    operator.prepare_target()

    def run_as(tenant: str, command: str) -> str:
        return str(operator.admin.run(f"(. keyway-cluster/clients/{tenant}/env; keywayctl {command})").stdout)

    # A compaction defeats the incremental backup, so the first attempt restores a second full backup.
    operator.begin("Move a resource type")
    operator.save("full.db")
    source.run("keywayctl put /blue/pods/b 2")
    operator.follow("keywayctl prefix close")
    revision = json.loads(source.run("keywayctl put /green/pods/b 2 -w json"))["header"]["revision"]
    source.run(f"keywayctl compaction {revision}")
    failed = operator.admin.run(operator.page.take("keywayctl snapshot save last.inc"))
    assert failed.returncode != 0 and "full backup" in failed.stdout, failed.stdout
    operator.page.take(EACH_HOST + "scp last.inc")
    for command in read_commands(f"{PAGE}#Move a resource type")[:2]:
        operator.admin.check(command)
    operator.compare_and_start(operator.restore({" last.inc": ""}))
    assert REFUSAL in run_as("blue", "put /blue/pods/c 3")

    operator.begin("Go back")
    operator.follow(EACH_HOST)
    operator.follow("keywayctl prefix reopen", {"reopen": "reopen --yes"})
    assert run_as("blue", "put /blue/pods/c 3") == "OK\n"
    operator.follow(EACH_HOST + "ssh root@$host 'find")
    shutil.rmtree(source.folder / "target-backups", ignore_errors=True)

    operator.begin("Move a resource type")
    operator.save("full.db")
    operator.follow("keywayctl prefix close")
    operator.save("last.inc")
    operator.compare_and_start(operator.restore())
    operator.begin("Move a tenant")
    operator.follow(f"({ON_TARGET}")
    operator.begin("Finish the move")
    operator.follow("keywayctl prefix list")
    operator.finish()

    on_target = f"--endpoints {operator.list_target_urls()}"
    assert run_as("blue", f"get /blue/ --prefix --print-value-only {on_target}").split() == ["1", "2", "3"]
    assert run_as("blue", f"put /blue/pods/d 4 {on_target}") == "OK\n"
    assert "permission denied" in run_as("green", f"put /green/pods/c 3 {on_target}")
    assert REFUSAL in run_as("blue", "get /blue/pods/a")
    assert run_as("green", "get /green/ --prefix --print-value-only").split() == ["1", "2"]
    quotas, limits = (
        operator.admin.check(f"({ON_TARGET}; keywayctl {kind} list)") for kind in ("quota", "limit")
    )
    assert "/blue/" in quotas and "/green/" not in quotas and "/blue/leases/" in limits


def test_the_pods_move_from_etcd(
    make_cluster: Any, make_operator: Any, need: Any, tmp_path: pathlib.Path
) -> None:
    need(peers.etcd)
    cluster = make_cluster(1, of="etcd", tls="1")
    etcd, files = cluster.one, cluster.client_files
    for key in (b"/registry/pods/default/a", b"/registry/pods/zone/z", b"/registry/podtemplates/default/a"):
        etcd.client.put(key, b"object")
    pods = list(etcd.client.prefix(PREFIX.encode()))
    variables = {
        "ENDPOINTS": etcd.client_url,
        "CACERT": files.ca,
        "CERT": files.own.cert,
        "KEY": files.own.key,
    }
    login = "export " + " ".join(f"KEYWAYCTL_{name}={value}" for name, value in variables.items())
    operator = make_operator(Setup(tmp_path), login)
    operator.prepare_target(str(files.ca))

    operator.begin("Move from etcd")
    operator.save("etcd.db")
    output = operator.restore()
    operator.page.left += Page.shown_in(f"{PAGE}#Move a resource type", lines_only=True)[-3:]
    operator.compare_and_start(output)
    operator.follow("keywayctl put")
    operator.repeat("keywayctl snapshot verify target-backups")
    operator.follow("keywayctl del")
    operator.page.check_all_were_taken()

    left = [pair.key for pair in etcd.client.prefix(b"/")]
    assert left == [b"/registry/pods/~moved", b"/registry/podtemplates/default/a"]
    read = f"keywayctl get / --prefix -w json --endpoints {operator.list_target_urls()}"
    read += " --cacert target/clients/root/ca.pem"
    moved = json.loads(operator.admin.check(read))["kvs"]
    assert [pair["mod_revision"] for pair in moved] == [pod.mod_revision for pod in pods]
