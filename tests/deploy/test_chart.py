# SPDX-License-Identifier: Apache-2.0
"""What the Helm chart renders. test_pods.py runs it."""

import base64
import json
import re
import subprocess
import tomllib

import pytest
import yaml

from harness import paths, peers
from harness.chart import read_pod_config
from harness.cluster import free_port, wait_until
from harness.manual import read_blocks

CHART = paths.ROOT / "packaging/helm/keyway"
NO_TLS = {"source": "none"}  # Generating keys takes most of Helm's time.
TEXTS = [
    'quote " and \' and """',
    "line\nbreak\r\n[cluster]\nstate = 'new'",
    "back\\slash \\u0041 \\",
    "{{ .Release.Name }} $(HOME) <no value> # %s",
    "tab\t nul\0 del\x7f next-line\x85 \x9f \u2028 \ufeff \uffff ü 🔑",
    " leading and trailing ",
    "",
]


def read_config(objects):
    return tomllib.loads(objects["ConfigMap", "keyway"]["data"]["keyway.toml"])


def pod_template(objects):
    return objects["StatefulSet", "keyway"]["spec"]["template"]


def test_the_chart_passes_lint_and_has_the_version_of_the_project(need, tmp_path):
    subprocess.run([need(peers.helm), "lint", "--strict", CHART], check=True, env={"HOME": str(tmp_path)})
    version = re.search(r"project\(keyway VERSION (\S+)", (paths.ROOT / "CMakeLists.txt").read_text())[1]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (version, version)


def test_backup_durations_have_the_grammar_of_the_server(render):
    schema = json.loads((CHART / "values.schema.json").read_text())
    pattern = schema["definitions"]["keywayDuration"]["pattern"]
    too_long = {
        "1e99s",
        "999999999999999999h",
        "9223372036854775807ms1ms",
    }  # Only the server checks the range.
    for text, value in json.loads((paths.ROOT / "sdk/cpp/quantity_vectors.json").read_text())["milliseconds"]:
        assert bool(re.search(pattern, text)) == (value is not None or text in too_long), text

    backup = {"to": "s3://b", "continuous": True, "retention": "30d", "every": "1.5H"}
    config = read_config(render(tls=NO_TLS, backup=backup, persistence={"size": "129e6"}))
    assert (config["backup"]["retention"], config["backup"]["every"]) == ("30d", "1.5H")


def test_values_reach_the_configuration_unchanged(render):
    options = {text: text for text in TEXTS} | {"list": TEXTS, "table": {"a.b": [{"c": 1}]}}
    options |= {"large": 8589934592, "zero": 0, "off": False, "fraction": 0.5, "plugin": "mine"}
    password = 'a"b\n\\$(c)'

    objects = render(
        tls=NO_TLS,
        config={"observer": [options]},
        backup={"to": "s3://b/" + TEXTS[0]},
        restore={"from": ["s3://b/" + text for text in TEXTS], "flags": TEXTS[:-1]},
        auth={"rootPassword": password},
    )

    config = read_config(objects)
    assert config["observer"] == [options]
    assert type(config["observer"][0]["large"]) is int
    assert config["backup"]["to"] == "s3://b/" + TEXTS[0]
    assert config["cluster"]["restore_from"] == ["s3://b/" + text for text in TEXTS]
    assert config["cluster"]["restore_flags"] == TEXTS[:-1]
    assert base64.b64decode(objects["Secret", "keyway-root"]["data"]["root-password"]).decode() == password


def test_continuous_backup_and_a_restore_by_time_reach_the_configuration(render):
    backup = {"to": "s3://b/folder", "continuous": True, "retention": "72h"}
    restore = {"from": ["s3://b/folder"], "time": "2026-12-30T14:05:00Z", "flags": ["--cluster-id=1f"]}

    config = read_config(render(tls=NO_TLS, backup=backup, restore=restore))
    assert backup.items() <= config["backup"].items()
    assert config["cluster"]["restore_flags"] == ["--cluster-id=1f", "--time=2026-12-30T14:05:00Z"]


def test_config_changes_the_charts_plugins_and_adds_others(render):
    second_api = {"plugin": "api-etcd", "listen": ["unix:///tmp/socket"]}
    changes = {
        "api": [{"plugin": "api-etcd", "json_gateway": False}, second_api],
        "auth": [{"plugin": "auth-oidc", "issuer": "https://login.example"}],
        "storage": {"plugin": "storage-rocksdb"},
        "check": {"level": "off"},
    }

    objects = render(tls=NO_TLS, config=changes, secretMounts=["keys"])

    config = read_config(objects)
    assert config["api"][0]["json_gateway"] is False
    assert config["api"][0]["listen"] == ["http://0.0.0.0:2379"]
    assert config["api"][1] == second_api
    assert [section["plugin"] for section in config["auth"]] == ["auth-password", "auth-oidc"]
    assert (config["storage"], config["check"]) == (changes["storage"], changes["check"])
    mounts = pod_template(objects)["spec"]["containers"][0]["volumeMounts"]
    assert "/etc/keyway/secrets/keys" in [mount["mountPath"] for mount in mounts]


def test_the_engine_reaches_the_configuration_and_is_recorded(render):
    def read_engine(**values):
        objects = render(tls=NO_TLS, **values)
        recorded = objects["ConfigMap", "keyway"]["metadata"]["annotations"]["keyway/storage-plugin"]
        return read_config(objects).get("storage"), recorded

    rocksdb, tuned, own = {"engine": "rocksdb"}, {"block_cache": "1GiB"}, {"plugin": "/a/mine.so", "a": [1]}
    assert read_engine() == (None, "storage-lmdb")
    assert read_engine(config={"storage": {"map_size": "1GiB"}})[1] == "storage-lmdb"
    assert read_engine(config={"storage": own}) == (own, "mine")
    assert read_engine(persistence=rocksdb, config={"storage": tuned}) == (
        tuned | {"plugin": "storage-rocksdb"},
        "storage-rocksdb",
    )
    with pytest.raises(ValueError, match="Remove one of them"):
        read_engine(persistence=rocksdb, config={"storage": own})
    with pytest.raises(ValueError, match="engine"):
        read_engine(persistence={"engine": "rocks"})


def test_a_standby_site_joins_the_other_release_and_never_bootstraps(render):
    site = {"name": "west", "standbyOf": {"name": "east", "namespace": "db", "clusterDomain": "east.example"}}
    peers_from = [{"ipBlock": {"cidr": "10.1.0.0/16"}}]
    secrets = {"source": "secrets", "secrets": {"server": "server", "peer": "peer"}}

    objects = render(site=site, tls=secrets, networkPolicy={"enabled": True, "peersFrom": peers_from})

    cluster = read_config(objects)["cluster"]
    assert (cluster["site"], cluster["join_only"], cluster["token"]) == ("west", True, "db/east")
    assert sorted(cluster["members"]) == [f"{name}-{i}" for name in ("east", "keyway") for i in range(3)]
    assert cluster["members"]["east-2"] == "https://east-2.east-headless.db.svc.east.example:2380"
    assert objects["NetworkPolicy", "keyway"]["spec"]["ingress"][0]["from"][1:] == peers_from
    for values, refusal in (
        ({"site": site | {"name": ""}, "tls": secrets}, "site.name"),
        ({"site": site | {"standbyOf": {"name": "keyway"}}, "tls": secrets}, "another release name"),
        ({"site": site, "tls": NO_TLS}, "existingTokenSecret"),
    ):
        with pytest.raises(ValueError, match=refusal):
            render(**values)


def test_only_a_changed_setting_restarts_the_members(render):
    three = pod_template(render(tls=NO_TLS))
    assert pod_template(render(tls=NO_TLS, replicas=5)) == three
    assert pod_template(render(tls=NO_TLS, config={"cache": {"bytes": "1GiB"}})) != three


def test_a_deleted_pod_returns_with_the_new_template(render):
    strategy = render(tls=NO_TLS)["StatefulSet", "keyway"]["spec"]["updateStrategy"]
    assert strategy == {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}


def test_old_pods_get_new_settings_only_if_they_have_the_same_image_mounts_and_variables(render):
    def find_key(**values):
        objects = render(tls=NO_TLS, **values)
        assert read_pod_config(objects, objects) == objects["ConfigMap", "keyway"]["data"]["keyway.toml"]
        return pod_template(objects)["spec"]["containers"][0]["args"][0]

    same = {"config": {"cache": {"bytes": "1GiB"}}, "resources": {"limits": {"memory": "2Gi"}}, "replicas": 5}
    assert find_key(**same, extraEnv=None) == find_key()
    changes = [{}, {"secretMounts": ["keys"]}, {"image": {"tag": "9"}}, {"backup": {"existingClaim": "c"}}]
    changes += [{"extraEnv": [{"name": "A", "value": "1"}]}, {"serviceAccount": {"automountToken": True}}]
    assert len({find_key(**values) for values in changes}) == len(changes)


def test_a_pod_keeps_its_settings_when_an_update_or_a_rollback_removes_its_key(render):
    old = render(tls=NO_TLS, config={"cache": {"bytes": "1GiB"}}, restore={"from": ["s3://b/folder"]})
    new = render(tls=NO_TLS, image={"tag": "9"}, config={"cache": {"added_in_9": True}})

    for pods, config_map in ((old, new), (new, old)):
        kept, own = tomllib.loads(read_pod_config(pods, config_map)), read_config(pods)
        assert kept["cluster"]["join_only"] and "restore_from" not in kept["cluster"]
        assert (
            kept["cluster"]["members"].items()
            >= read_config(render(tls=NO_TLS, replicas=9))["cluster"]["members"].items()
        )
        assert kept | {"cluster": None} == own | {"cluster": None}


def test_a_member_restarts_from_the_fallback_configuration(render, tmp_path):
    values = {"tls": NO_TLS, "replicas": 1, "auth": {"enabled": False}, "safeStopTimeoutSeconds": 0}
    old, new = render(**values), render(**values, image={"tag": "9"})
    client, probe, *peer_ports = (free_port() for _ in range(11))
    ports = {"2379": client, "2381": probe, "2380": peer_ports[0]}
    variables = {"KEYWAY_NODE_NAME": "keyway-0", "KEYWAY_CLUSTER_TOKEN": "a secret of this test"}

    def run(config_map, *request):
        text = read_pod_config(old, config_map)
        text = re.sub(
            r"//keyway-(\d)[^:]*:2380", lambda found: f"//127.0.0.1:{peer_ports[int(found[1])]}", text
        )
        text = re.sub(r"0\.0\.0\.0:(\d+)", lambda found: f"127.0.0.1:{ports[found[1]]}", text)
        (tmp_path / "keyway.toml").write_text(text)
        command = [paths.KEYWAYD, f"--config={tmp_path}/keyway.toml", f"--data-dir={tmp_path}/data"]
        ask = [paths.KEYWAYCTL, f"--endpoints=127.0.0.1:{client}", *request]
        with subprocess.Popen(command, env=variables) as node:
            try:
                return wait_until(
                    "a response", lambda: subprocess.run(ask, stdout=subprocess.PIPE, check=False).stdout
                )
            finally:
                node.terminate()

    assert run(old, "put", "greeting", "hello") == b"OK\n"
    assert run(new, "get", "greeting") == b"greeting\nhello\n"


def test_random_secrets_cannot_be_replaced_by_the_next_rendering(render):
    secrets = {name: one for (kind, name), one in (render() | render(tls=NO_TLS)).items() if kind == "Secret"}

    assert len(secrets) == 7
    for secret in secrets.values():
        assert secret["immutable"] is True
        assert secret["metadata"]["annotations"]["argocd.argoproj.io/sync-options"] == "Prune=false"
    assert "immutable" not in render(tls=NO_TLS, auth={"rootPassword": "mine"})["Secret", "keyway-root"]


def test_a_site_uses_the_readiness_check_that_a_cut_off_standby_passes(render):
    def find_path(**values):
        return pod_template(render(tls=NO_TLS, **values))["spec"]["containers"][0]["readinessProbe"][
            "httpGet"
        ]["path"]

    assert find_path() == "/readyz"
    assert find_path(site={"name": "east"}) == "/readyz?exclude_on_standby=linearizable_read"


def test_the_prune_job_has_the_labels_and_annotations_of_the_pods_but_no_token(render):
    labels = {"sidecar.istio.io/inject": "false", "app.kubernetes.io/component": "member"}
    objects = render(
        tls=NO_TLS, podLabels=labels, podAnnotations={"a": "b"}, serviceAccount={"automountToken": True}
    )

    job = objects["Job", "keyway-prune"]["spec"]["template"]
    assert job["metadata"]["labels"].items() >= (labels | {"app.kubernetes.io/component": "prune"}).items()
    assert job["metadata"]["annotations"] == {"a": "b"}
    assert job["spec"]["automountServiceAccountToken"] is False
    assert pod_template(objects)["spec"]["automountServiceAccountToken"] is True
    assert pod_template(render(tls=NO_TLS))["spec"]["automountServiceAccountToken"] is False


def test_cert_manager_issues_every_mounted_secret_from_separate_authorities(render):
    objects = render(tls={"source": "certManager", "extraDnsNames": ["db.example.com"]})

    issued = {
        one["spec"]["secretName"]: one["spec"] for (kind, _), one in objects.items() if kind == "Certificate"
    }
    volumes = [one for one in pod_template(objects)["spec"]["volumes"] if one["name"].startswith("tls-")]
    peer, root, server = (issued[volume["secret"]["secretName"]] for volume in volumes)
    assert root["commonName"] == "root" and "db.example.com" in server["dnsNames"]
    assert root["issuerRef"] == server["issuerRef"] != peer["issuerRef"]
    assert {"server auth", "client auth"} <= set(peer["usages"])
    for certificate in issued.values():
        assert ("Issuer", certificate["issuerRef"]["name"]) in objects


def test_existing_secrets_make_the_output_repeatable(render):
    values = {
        "tls": {"source": "secrets", "secrets": {"server": "123", "peer": "true"}},
        "auth": {"existingSecret": "mine"},
    }
    objects = render(**values)

    assert objects == render(**values)
    assert "Secret" not in {kind for kind, _ in objects}
    volumes = pod_template(objects)["spec"]["volumes"]
    assert {one["secret"]["secretName"] for one in volumes if "secret" in one} == {"123", "true", "mine"}


def test_long_release_names_give_valid_and_distinct_names(render):
    names = [{name for _, name in render("r." + "x" * 50 + end, tls=NO_TLS)} for end in "ab"]
    assert not names[0] & names[1]
    assert all(re.fullmatch("[a-z][-a-z0-9]{,62}", name) for name in names[0])


def test_names_that_yaml_or_kubernetes_would_misread_are_valid(render):
    assert ("Service", "keyway-1db") in render("1db", tls=NO_TLS)
    pod = render(tls=NO_TLS, fullnameOverride="on")["StatefulSet", "on"]["spec"]["template"]["spec"]
    assert (
        pod["serviceAccountName"] == pod["volumes"][0]["projected"]["sources"][1]["configMap"]["name"] == "on"
    )


def test_a_map_or_list_without_entries_is_empty(render):
    """YAML reads a key whose entries are all commented out as null."""
    tls, monitor = {"source": "certManager"}, {"enabled": True}
    common = {"auth": {"existingSecret": "mine"}}

    assert render(**common, tls=tls, monitoring={"podMonitor": monitor}) == render(
        **common,
        tls=tls | {"extraDnsNames": None, "extraIpAddresses": None},
        monitoring={"podMonitor": monitor | {"labels": None}},
        podLabels=None,
        podAnnotations=None,
    )


def test_the_recovery_pod_of_the_manual_opens_the_data_of_the_first_member(render):
    block = read_blocks("docs/operate/offline-recovery.md#Recover a member of a Helm release", "yaml")[0]
    recovery, objects = yaml.safe_load(block)["spec"], render(tls=NO_TLS)
    member = pod_template(objects)["spec"]

    assert f"--data-dir={read_config(objects)['node']['data_dir']}" in recovery["containers"][0]["command"]
    assert recovery["containers"][0]["image"] == member["containers"][0]["image"]
    assert recovery["containers"][0]["volumeMounts"][0] in member["containers"][0]["volumeMounts"]
    assert recovery["securityContext"].items() <= member["securityContext"].items()


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"replicas": 2}, "replicas"),
        ({"replicas": 0}, "replicas"),
        ({"replicaCount": 5}, "replicaCount"),
        ({"tls": {"source": "secrets"}}, "tls.secrets.server must name a Secret"),
        ({"tls": NO_TLS | {"clientCertificate": "required"}}, "tls.source is none"),
        ({"auth": {"enabled": False, "rootPassword": "x"}}, "auth.enabled is false"),
        ({"auth": {"existingSecret": "a", "rootPassword": "x"}}, "Choose one"),
        ({"backup": {"to": "/tmp"}}, "backup/to"),
        ({"backup": {"to": "s3://b", "existingClaim": "c"}}, "Choose one destination"),
        ({"restore": {"from": ["full.db"]}}, "restore.existingClaim must name"),
        ({"restore": {"existingClaim": "c"}}, "restore.from is empty"),
        ({"restore": {"time": "10m"}}, "restore.from is empty"),
        ({"backup": {"continuous": True}}, "there is no destination"),
        ({"backup": {"to": "s3://b", "retention": "1h"}}, "needs backup.continuous"),
        ({"config": {"cluster": {"state": "new"}}}, "config.cluster.state is set by the chart"),
        ({"config": {"cluster": {"force_new_cluster": True}}}, "would split the cluster"),
        ({"auth": {"enabled": None}}, "missing property 'enabled'"),
        ({"safeStopTimeoutSeconds": None}, "missing property 'safeStopTimeoutSeconds'"),
        ({"config": {"auth": {"plugin": "auth-oidc"}}}, "config.auth must be a list"),
    ],
)
def test_wrong_values_are_refused(render, values, reason):
    with pytest.raises(ValueError, match=reason):
        render(**{"tls": NO_TLS} | values)
