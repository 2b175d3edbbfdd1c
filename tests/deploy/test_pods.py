# SPDX-License-Identifier: Apache-2.0
"""The image, the Helm chart and the Compose file in real containers. The tests share one Kubernetes node."""

import base64
import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
import tomllib
import urllib.request

import pytest
import yaml

from harness import kube, monitoring, paths, peers, plugin_packages, s3
from harness.kube_writer import TokenWriter, Writer
from harness.manual import read_blocks, read_commands

pytestmark = [pytest.mark.slow, pytest.mark.disk, pytest.mark.machine_network]

CHART = paths.ROOT / "packaging/helm/keyway"
IMAGE = "keyway:latest"
QUICK_VALUES = {
    "image": {"repository": "keyway", "tag": "latest", "pullPolicy": "Never"},
    "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    "probes": {"startup": {"periodSeconds": 1}, "readiness": {"periodSeconds": 1}},
    "config": {"log": {"segment_bytes": "1MiB"}},
}
ANY_USER = {"runAsUser": 4711, "runAsGroup": 4712, "readOnlyRootFilesystem": True}
# The default retention would delete a backup after 84 s, before a test restores it.
BACKUP_SCHEDULE = {"every": "3s", "keep": 1000}


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory):
    if reason := kube.find_missing_prerequisite():
        pytest.skip(reason)
    if paths.SANITIZED:
        pytest.skip("images are made of release builds")
    folder = tmp_path_factory.mktemp("kubernetes")
    shutil.copytree(paths.ROOT / "packaging/standard", folder / "standard")
    shutil.copy(paths.ROOT / "packaging/keyway.toml", folder)
    subprocess.run([paths.KEYWAYCTL, "dist", "build", "standard/image.toml"], cwd=folder, check=True)
    # The node's network namespace has no route to a registry. A test that needs a missing program skips by itself.
    for download in (peers.compose, peers.minio):
        with contextlib.suppress(peers.Unavailable):
            download()
    try:
        node = kube.Kubernetes(folder / "dist/keyway-0-image.tar", folder)
    except peers.Unavailable as reason:
        pytest.skip(f"peer not available: {reason}")
    with node:
        yield node


class Release:
    """A release of the chart in a namespace that enforces restricted Pod Security."""

    def __init__(self, kubernetes, namespace, name, **values):
        self.kubernetes, self.namespace, self.name = kubernetes, namespace, name
        self.values = QUICK_VALUES | values
        self.host = f"{name}.{namespace}.svc.cluster.local"

    def helm(self, verb, *arguments):
        return self.kubernetes.helm(
            verb, self.name, *arguments, f"--namespace={self.namespace}", "--timeout=230s"
        )

    def apply(self, *flags, **changes):
        self.values |= changes
        file = self.kubernetes.folder / f"{self.name}.yaml"
        file.write_text(yaml.safe_dump(self.values))
        self.helm("upgrade", CHART, "--install", f"--values={file}", *flags)

    def pods(self):
        pods = self.kubernetes.pods(self.namespace)
        return {name: pod for name, pod in pods.items() if re.fullmatch(rf"{self.name}-\d", name)}

    def pod_ids(self):
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def address(self, number):
        return self.pods()[f"{self.name}-{number}"]["status"]["podIP"]

    def secrets(self):
        secrets = self.kubernetes.list(f"/api/v1/namespaces/{self.namespace}/secrets")
        return {
            one["metadata"]["name"]: {
                key: base64.b64decode(data).decode() for key, data in one["data"].items()
            }
            for one in secrets
            if one["type"] != "helm.sh/release.v1"
        }

    def ctl(self, *arguments):
        return self.kubernetes.execute(self.namespace, f"{self.name}-0", "keywayctl", *arguments)

    def wait_for_voters(self, count, replaced=()):
        """Waits for `count` ready pods, none with an ID in `replaced`. Returns the members' IDs by name."""
        names = {f"{self.name}-{number}" for number in range(count)}

        def are_ready():
            pods = self.pods()
            for name, pod in pods.items():
                restarts = sum(one["restartCount"] for one in pod["status"].get("containerStatuses", []))
                assert restarts == 0, self.kubernetes.read_log(self.namespace, name)[-5000:]
            is_new = all(pod["metadata"]["uid"] not in replaced for pod in pods.values())
            return pods.keys() == names and is_new and all(map(kube.is_ready, pods.values()))

        self.kubernetes.wait(f"{count} pods are ready", are_ready)
        listing = self.kubernetes.wait("the member list", lambda: self.ctl("member", "list", "-w", "json"))
        members = json.loads(listing)["members"]
        assert sorted(member["name"] for member in members if not member.get("isLearner")) == sorted(names)
        assert len(members) == count
        return {member["name"]: member["ID"] for member in members}

    def fetch(self, number, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.address(number)}:2381{path}", timeout=10) as response:
            return response.read().decode()

    def uninstall(self):
        """Uninstalls the release, and deletes the members' volumes."""
        self.helm("uninstall")
        self.kubernetes.wait("the pods are gone", lambda: not self.pods())
        claims = (
            f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims?labelSelector=app.kubernetes.io/name"
        )
        assert self.kubernetes.request("DELETE", claims)["items"]
        self.kubernetes.wait("the claims are gone", lambda: not self.kubernetes.list(claims))


def replace_a_volume(release, members):
    kubernetes, prefix = release.kubernetes, f"/api/v1/namespaces/{release.namespace}"
    old_id, old_address = release.pod_ids()["keyway-1"], release.address(1)
    kubernetes.request("DELETE", f"{prefix}/persistentvolumeclaims/data-keyway-1")
    kubernetes.request("DELETE", f"{prefix}/pods/keyway-1")
    after = release.wait_for_voters(3, replaced=[old_id])
    assert release.address(1) != old_address
    assert [name for name in sorted(members) if after[name] != members[name]] == ["keyway-1"]


def scale_up_and_down(release, writer):
    first_pods = release.pod_ids()
    release.apply("--wait", replicas=5)
    release.wait_for_voters(5)
    writer.wait_for_progress()
    release.apply("--wait", replicas=3)
    release.wait_for_voters(3)
    assert release.pod_ids() == first_pods


def update_while_a_member_is_down(release, writer):
    """The StatefulSet deletes keyway-2 although keyway-0 is down. That member must serve until keyway-0 is back."""
    kubernetes, old_pods = release.kubernetes, release.pod_ids()
    with kubernetes.frozen(release.pods()["keyway-0"]):
        kubernetes.wait("keyway-0 is not ready", lambda: not kube.is_ready(release.pods()["keyway-0"]))
        release.apply(config=release.values["config"] | {"cache": {"bytes": "8MiB"}})
        kubernetes.wait(
            "keyway-2 is terminating", lambda: "deletionTimestamp" in release.pods()["keyway-2"]["metadata"]
        )
        kubernetes.wait(
            "keyway-2 delays its stop", lambda: "stop_delayed" in kubernetes.read_log("main", "keyway-2")
        )
        writer.wait_for_progress()
        assert release.pod_ids() == old_pods
    release.wait_for_voters(3, replaced=old_pods.values())


def break_pod(release, number):
    """Gives the pod an image that does not exist, so that its container stops and cannot start again."""
    kubernetes, name = release.kubernetes, f"keyway-{number}"
    kubernetes.kubectl("set", "image", f"--namespace={release.namespace}", f"pod/{name}", "keyway=missing:0")

    def has_stopped():
        return "running" not in release.pods()[name]["status"]["containerStatuses"][0]["state"]

    kubernetes.wait(f"{name} has stopped", has_stopped)


def repair_the_first_pod(release):
    """Follows the manual. The new variable also changes the pods' key in the ConfigMap."""
    kubernetes, prefix = release.kubernetes, f"/api/v1/namespaces/{release.namespace}"
    old_pods, old_files = release.pod_ids(), kubernetes.request("GET", f"{prefix}/configmaps/keyway")["data"]
    break_pod(release, 0)
    release.apply(extraEnv=[{"name": "REPAIRED", "value": "1"}])
    notes = kubernetes.helm("get", "notes", release.name, f"--namespace={release.namespace}")
    assert f"kubectl delete pod --namespace {release.namespace} keyway-0\n" in notes
    assert kubernetes.request("GET", f"{prefix}/configmaps/keyway")["data"].keys() != old_files.keys()
    kubernetes.wait(
        "keyway-2 delays its stop",
        lambda: "stop_delayed" in kubernetes.read_log(release.namespace, "keyway-2"),
    )
    kubernetes.kubectl("delete", "pod", f"--namespace={release.namespace}", "keyway-0")
    release.wait_for_voters(3, replaced=old_pods.values())


def check_metrics(release):
    """Checks that a node serves every metric that the dashboard and the alert rules use."""
    served = set(re.findall(r"^\w+", release.fetch(0, "/metrics"), re.MULTILINE))
    queries = [*monitoring.read_dashboard_queries(), *(rule["expr"] for rule in monitoring.read_rules())]
    queries.append(json.loads(monitoring.DASHBOARD.read_text())["templating"]["list"][1]["query"])
    used = {name for query in queries for name in monitoring.find_metrics(query)}
    # Prometheus adds the first. Only the members of a site serve the second.
    assert used - served == {"up", "keyway_site_is_primary"}


def create_secret(kubernetes, name, data):
    secret = {"metadata": {"name": name}, "stringData": data}
    kubernetes.request("POST", "/api/v1/namespaces/main/secrets", secret)


def wait_for_backup(release, destination):
    """Returns the name of a scheduled backup that has all writes so far."""
    revision = json.loads(release.ctl("get", "any", "-w", "json"))["header"]["revision"]

    def find():
        backups = json.loads(release.ctl("snapshot", "list", destination, "-w", "json"))
        return next((one["name"] for one in backups if one.get("revision", 0) >= revision), None)

    return release.kubernetes.wait("a backup has all writes", find)


def restore_from_the_bucket(release, writer):
    """Replaces the release by one without volumes, whose certificates and password come from the user's Secrets."""
    kubernetes, secrets = release.kubernetes, release.secrets()
    backup = wait_for_backup(release, "s3://backups/main")
    release.uninstall()
    for role in ("server", "peer"):
        create_secret(kubernetes, role, secrets[f"keyway-{role}-tls"])
    release.apply(
        "--wait",
        tls={"source": "secrets", "secrets": {"server": "server", "peer": "peer"}},
        auth={"existingSecret": "keyway-root"},
        backup={},
        restore={"from": [f"s3://backups/main/{backup}"]},
    )
    release.wait_for_voters(3)
    for number in range(3):
        assert writer.find_missing(release.address(number), writer.acknowledged) == []
    release.uninstall()


@pytest.fixture
def object_store(kubernetes, need, tmp_path):
    with s3.ObjectStore(need(peers.minio), tmp_path, kube.NODE_ADDRESS) as store:
        yield store


def test_the_chart_loses_no_write_through_its_life_cycle(kubernetes, object_store):
    kubernetes.create_namespace("main")
    create_secret(
        kubernetes, "s3", {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}
    )
    create_secret(kubernetes, "encryption", {"keys": os.urandom(32).hex()})
    plugins = yaml.safe_load(read_blocks("docs/start/helm.md#Choose plugins and options", "yaml")[0])
    release = Release(kubernetes, "main", "keyway", networkPolicy={"enabled": True})
    release.apply(
        s3={"endpoint": object_store.endpoint, "credentialsSecret": "s3"},
        backup={"to": "s3://backups/main", **BACKUP_SCHEDULE},
        secretMounts=plugins["secretMounts"],
        config=release.values["config"] | plugins["config"],
    )
    secrets = release.secrets()
    ca, password = secrets["keyway-server-tls"]["ca.crt"], secrets["keyway-root"]["root-password"]

    with Writer(kubernetes, release.host, ca, password) as writer:
        members = release.wait_for_voters(3)
        writer.wait_for_progress()
        with pytest.raises(ValueError, match="user name is empty"):
            release.ctl("--cert=", "--key=", "get", "write/")
        replace_a_volume(release, members)
        writer.wait_for_progress()
        scale_up_and_down(release, writer)
        update_while_a_member_is_down(release, writer)
        writer.wait_for_progress()

    for number in range(3):
        assert writer.find_missing(release.address(number), writer.acknowledged) == []
    assert release.secrets() == secrets
    check_metrics(release)
    restore_from_the_bucket(release, writer)


def test_a_release_without_tls_grows_rolls_back_grows_on_old_volumes_and_restores(kubernetes):
    kubernetes.create_namespace("plain")
    claim = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    claims = "/api/v1/namespaces/plain/persistentvolumeclaims"
    kubernetes.request("POST", claims, {"metadata": {"name": "backups"}, "spec": claim})
    backup = {"existingClaim": "backups", **BACKUP_SCHEDULE}
    release = Release(kubernetes, "plain", "keyway", replicas=1, tls={"source": "none"}, backup=backup)
    release.apply("--wait", auth={"rootPassword": 'a "b" $(c):\\'})
    release.ctl("put", "greeting", "hello")
    release.apply("--wait", replicas=3)
    release.wait_for_voters(3)

    release.helm("rollback", "1")
    release.wait_for_voters(1)
    release.apply("--wait", replicas=3)
    release.wait_for_voters(3)
    repair_the_first_pod(release)

    assert release.ctl("get", "greeting", "--print-value-only") == "hello\n"
    with pytest.raises(ValueError, match="would change it to https://"):
        release.apply(tls={"source": "generated"})
    rocksdb = {"engine": "rocksdb"}
    with pytest.raises(ValueError, match="stores of storage-lmdb, which storage-rocksdb cannot open"):
        release.apply(tls={"source": "none"}, persistence=rocksdb)
    file = wait_for_backup(release, "/var/backups/keyway")
    break_pod(release, 2)
    release.uninstall()
    restore = {"existingClaim": "backups", "from": [f"keyway/{file}"]}
    release.apply("--wait", replicas=1, tls={"source": "none"}, restore=restore, persistence=rocksdb)
    assert release.ctl("get", "greeting", "--print-value-only") == "hello\n"
    release.uninstall()


def start_pod(kubernetes, namespace, name, container, **spec):
    container = {"name": "main", "image": IMAGE, "imagePullPolicy": "Never"} | container
    spec |= {"containers": [container], "restartPolicy": "Never", "enableServiceLinks": False}
    pod = {"metadata": {"name": name, "labels": {"name": name}}, "spec": spec}
    kubernetes.request("POST", f"/api/v1/namespaces/{namespace}/pods", pod)


def delete_pods(kubernetes, namespace):
    kubernetes.request("DELETE", f"/api/v1/namespaces/{namespace}/pods")
    kubernetes.wait("the pods are gone", lambda: not kubernetes.pods(namespace))


def test_the_image_runs_the_commands_of_etcds_image_and_its_own(kubernetes):
    kubernetes.create_namespace("image", "privileged")
    own_config = kubernetes.folder / "own.toml"
    own_config.write_text((paths.ROOT / "packaging/keyway.toml").read_text().replace("default", "own"))
    own_config.chmod(0o644)
    volumes = [{"name": "data", "emptyDir": {}}, {"name": "config", "hostPath": {"path": str(own_config)}}]
    on_data, on_etcd = ({"name": "data", "mountPath": f"/var/lib/{name}"} for name in ("keyway", "etcd"))
    on_config = {"name": "config", "mountPath": "/etc/keyway/keyway.toml"}
    named = [{"name": "ETCD_NAME", "value": "variable"}]
    unrelated = [
        {"name": "ETCD_PORT", "value": "tcp://10.0.0.1:2379"},
        {"name": "ETCD_VERSION", "value": "3"},
    ]
    # `args` is the command of `docker run`, and `command` is --entrypoint. The last item is the member's name.
    cases = {
        "default": ({"env": unrelated}, [on_data], "default"),
        "flags": ({"args": ["--config", "/etc/keyway/keyway.toml"]}, [on_data], "default"),
        "variables": ({"env": named}, [on_etcd], "variable"),
        "own-config": ({"env": named}, [on_data, on_config], "own"),
        "etcd": ({"args": ["etcd", "--name", "a"]}, [on_data], "a"),
        "full-path": ({"command": ["/usr/local/bin/etcd", "--name=b"]}, [on_etcd], "b"),
    }
    for name, (container, mounts, _) in cases.items():
        container |= {"volumeMounts": mounts, "securityContext": ANY_USER}
        start_pod(kubernetes, "image", name, container, volumes=volumes)

    def run(pod, *command):
        return kubernetes.wait(f"{pod}: {command}", lambda: kubernetes.execute("image", pod, *command))

    for name, (_, _, member) in cases.items():
        assert f", started, {member}, " in run(name, "etcdctl", "member", "list")
    assert "ignoring ETCD_NAME" in kubernetes.read_log("image", "own-config")
    run("variables", "/usr/local/bin/etcdctl", "snapshot", "save", "/var/lib/etcd/variable.etcd/backup.db")
    run("variables", "/usr/local/bin/etcdutl", "snapshot", "status", "/var/lib/etcd/variable.etcd/backup.db")
    assert run("etcd", "etcdctl", "version").startswith("etcdctl version: 3.7")
    delete_pods(kubernetes, "image")


def follow(kubernetes, folder, *commands):
    """Runs commands of the manual in `folder`."""
    programs = f"{paths.KEYWAYCTL.parent}:{kubernetes.programs}:{kubernetes.helm_program.parent}"
    lines = [f"cd {shlex.quote(str(folder))}", f"PATH={shlex.quote(programs)}:$PATH", *commands]
    return kubernetes.run("bash", "-euc", "\n".join(lines))


def import_package(kubernetes, folder, kind, name, version):
    """Gives the node the image of a template with this version, and returns its entry for the value `plugins`."""
    library = plugin_packages.compile_template(folder / version, kind, name, **{'"0.1.0"': f'"{version}"'})
    result = plugin_packages.package(library, folder / "dist")
    kubernetes.run_ctr("images", "import", result["files"][1])
    return {"id": name, "image": f"{name}:{version}", "sha256": result["sha256"]}


def install_with_plugins(kubernetes, folder):
    """Follows the manual, and adds a storage engine and further containers. An import stands in for the registry."""
    page = plugin_packages.PAGE
    output = follow(kubernetes, folder, *read_commands(f"{page}#Package the plugin"))
    push, *commands = read_commands(f"{page}#Run it with the Helm chart")
    file, name = re.fullmatch(r"skopeo copy oci-archive:(\S+) docker://(\S+)", push).groups()
    kubernetes.run_ctr("images", "import", folder / file)
    kubernetes.run_ctr("images", "tag", "docker.io/library/my-auth:0.1.0", name)
    values = yaml.safe_load(read_blocks(f"{page}#Run it with the Helm chart", "yaml")[0])
    values["plugins"][0]["sha256"] = plugin_packages.read_hash(output)
    values["plugins"].append(import_package(kubernetes, folder, "storage", "my-store", "0.1.0"))
    values["config"] |= QUICK_VALUES["config"] | {"storage": {"plugin": "my-store"}}
    values["image"] = QUICK_VALUES["image"] | {"tag": "0"}  # This is the image's version.
    stock = {
        "image": IMAGE,
        "imagePullPolicy": "Never",
        "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
    }
    values["initContainers"] = [stock | {"name": "first", "args": ["keywayctl", "version"]}]
    values["sidecars"] = [stock | {"name": "beside", "args": ["keywayctl", "test-server", "--port=12379"]}]
    release = Release(kubernetes, "plugins", "keyway", **values)
    (folder / "values.yaml").write_text(yaml.safe_dump(release.values))
    (folder / "packaging").symlink_to(paths.ROOT / "packaging")
    in_namespace = [
        'kubectl() { command kubectl --namespace=plugins "$@"; }',
        "export HELM_NAMESPACE=plugins",
    ]
    assert ", my-auth, 0.1.0, " in follow(kubernetes, folder, *in_namespace, *commands)
    return release


def check_plugin_versions(release, version):
    for number in range(3):
        listing = release.kubernetes.execute(
            "plugins", f"keyway-{number}", "keywayctl", "plugin", "list", "--running"
        )
        assert re.findall(r", (my-\w+), ([\d.]+),", listing) == [("my-auth", version), ("my-store", version)]


def refuse_another_build(release, plugins):
    """The values have the new image with the old hash. The first updated pod must not start, and the others stay."""
    kubernetes, old_pods, good = release.kubernetes, release.pod_ids(), release.values["plugins"]
    release.apply(plugins=[plugins[0] | {"sha256": good[0]["sha256"]}, good[1]])
    kubernetes.wait(
        "the hash is refused", lambda: "from another build" in kubernetes.read_log("plugins", "keyway-2")
    )
    assert "waiting" in release.pods()["keyway-2"]["status"]["containerStatuses"][0]["state"]
    assert [name for name, uid in release.pod_ids().items() if uid != old_pods[name]] == ["keyway-2"]


def test_the_stock_image_runs_packaged_plugins_through_an_upgrade_and_a_rollback(kubernetes, tmp_path):
    kubernetes.create_namespace("plugins")
    release = install_with_plugins(kubernetes, tmp_path)
    release.wait_for_voters(3)
    check_plugin_versions(release, "0.1.0")
    (sidecar,) = [
        one
        for one in release.pods()["keyway-0"]["status"]["initContainerStatuses"]
        if one["name"] == "beside"
    ]
    assert "running" in sidecar["state"]
    newer = [
        import_package(kubernetes, tmp_path, *one, "0.2.0")
        for one in (("auth", "my-auth"), ("storage", "my-store"))
    ]
    secrets, token = release.secrets(), (tmp_path / "tokens").read_text().split()[0]
    ca, password = secrets["keyway-server-tls"]["ca.crt"], secrets["keyway-root"]["root-password"]
    with pytest.raises(ValueError, match="invalid auth token"):
        release.ctl("--auth-jwt-token=wrong", "put", "key", "value")

    with TokenWriter(kubernetes, release.host, ca, password, token) as writer:
        for version, change in [
            ("0.2.0", lambda: release.apply(plugins=newer)),
            ("0.1.0", lambda: release.helm("rollback")),
        ]:
            writer.wait_for_progress()
            old_pods = release.pod_ids()
            change()
            release.wait_for_voters(3, replaced=old_pods.values())
            check_plugin_versions(release, version)
        release.values = yaml.safe_load((tmp_path / "values.yaml").read_text())
        refuse_another_build(release, newer)
        writer.wait_for_progress()

    print(f"{len(writer.acknowledged)} writes were acknowledged")
    assert writer.failures == []
    for number in range(2):
        assert writer.find_missing(release.address(number), writer.acknowledged) == []
    release.uninstall()


def test_the_image_runs_a_mounted_package(kubernetes, tmp_path):
    """The volumes of the manual's `docker run` become those of a pod."""
    page = plugin_packages.PAGE
    follow(kubernetes, tmp_path, *read_commands(f"{page}#Package the plugin"))
    follow(kubernetes, tmp_path, "mkdir opt config", "tar xzf dist/*.tar.gz -C opt", "cp tokens config")
    sections = read_blocks(f"{page}#Install it beside the packages or an archive", "toml")[0]
    (tmp_path / "config/keyway.toml").write_text(
        (paths.ROOT / "packaging/keyway.toml").read_text() + sections
    )
    places = {"/opt/keyway": "opt", "$PWD/config": "config"}
    (command,) = read_commands(f"{page}#Run it in the image")
    mounts, volumes = [], []
    for source, target in re.findall(r'-v "?(\S+):(\S+):ro', command):
        mounts.append({"name": places[source], "mountPath": target, "readOnly": True})
        volumes.append({"name": places[source], "hostPath": {"path": str(tmp_path / places[source])}})
    kubernetes.create_namespace("mounted", "privileged")

    start_pod(kubernetes, "mounted", "keyway", {"volumeMounts": mounts}, volumes=volumes)

    listing = ["keywayctl", "plugin", "list", "--running"]
    assert "my-auth" in kubernetes.wait(
        "the node serves", lambda: kubernetes.execute("mounted", "keyway", *listing)
    )
    delete_pods(kubernetes, "mounted")


def test_the_services_of_the_compose_file_form_a_cluster(kubernetes, need):
    """Compose resolves the file. Each service then runs as a pod with its command, user, files and health check."""
    command = [
        need(peers.compose),
        "--file",
        paths.ROOT / "packaging/compose/compose.yaml",
        "config",
        "--format=json",
    ]
    variables = {"KEYWAY_ROOT_PASSWORD": "root's secret", "KEYWAY_CLUSTER_TOKEN": "a token"}
    for missing in variables:
        others = [f"{name}={value}" for name, value in variables.items() if name != missing]
        with pytest.raises(ValueError, match=missing):
            kubernetes.run("env", *others, *command)
    project = json.loads(
        kubernetes.run("env", *(f"{name}={value}" for name, value in variables.items()), *command)
    )
    config = project["configs"]["keyway"]["content"]
    assert tomllib.loads(config)["cluster"]["members"].keys() == project["services"].keys()
    files = {"keyway": config, "root-password": variables[project["secrets"]["root-password"]["environment"]]}
    kubernetes.create_namespace("compose", "baseline")
    kubernetes.request(
        "POST", "/api/v1/namespaces/compose/configmaps", {"metadata": {"name": "files"}, "data": files}
    )

    for name, service in project["services"].items():
        assert service["image"] == IMAGE and service["ports"][0]["host_ip"] == "127.0.0.1"
        user, group = map(int, service["user"].split(":"))
        mounts = [{"name": "data", "mountPath": service["volumes"][0]["target"]}]
        for file in service["configs"] + service["secrets"]:
            mounts.append({"name": "files", "subPath": file["source"], "mountPath": file["target"]})
        container = {
            "args": service["command"],
            "env": [{"name": key, "value": value} for key, value in service["environment"].items()],
            "volumeMounts": mounts,
            "securityContext": {
                "runAsUser": user,
                "runAsGroup": group,
                "capabilities": {"drop": service["cap_drop"]},
            },
            "readinessProbe": {
                "exec": {"command": service["healthcheck"]["test"][1:]},
                "periodSeconds": 2,
                "timeoutSeconds": 10,
            },
        }
        volumes = [{"name": "data", "emptyDir": {}}, {"name": "files", "configMap": {"name": "files"}}]
        start_pod(kubernetes, "compose", name, container, volumes=volumes, terminationGracePeriodSeconds=1000)
        dns = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": {"name": name}}
        kubernetes.request(
            "POST", "/api/v1/namespaces/compose/services", {"metadata": {"name": name}, "spec": dns}
        )

    kubernetes.wait(
        "the members are healthy", lambda: all(map(kube.is_ready, kubernetes.pods("compose").values()))
    )
    root = ["keywayctl", "--user=root", f"--password={variables['KEYWAY_ROOT_PASSWORD']}"]
    kubernetes.execute("compose", "keyway-1", *root, "put", "greeting", "hello")
    assert kubernetes.execute("compose", "keyway-3", *root, "get", "greeting") == "greeting\nhello\n"
    with pytest.raises(ValueError, match="user name is empty"):
        kubernetes.execute("compose", "keyway-2", "keywayctl", "get", "greeting")
    delete_pods(kubernetes, "compose")
