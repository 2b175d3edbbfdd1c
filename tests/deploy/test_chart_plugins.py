# SPDX-License-Identifier: Apache-2.0
"""How the Helm chart renders packaged plugins, their order and further containers. test_pods.py runs them."""

import importlib
import tomllib
from collections.abc import Callable
from typing import Any

import pytest

from harness import paths
from harness.chart import Objects, read_pod_config

Render = Callable[..., Objects]

NO_TLS = {"source": "none"}
OWN_TLS = {"source": "secrets", "secrets": {"server": "server", "peer": "peer"}}  # Helm generates no keys.
HASH = "0123456789abcdef" * 4
SIDECAR = {"name": "ldap", "image": "ldap:1", "args": ["{{ .Release.Name }}", "a: b"]}


def describe_package(name: str, **changes: Any) -> dict[str, Any]:
    return {"id": name, "image": f"registry.example.com/{name}:1", "sha256": HASH} | changes


def read_config(objects: Objects) -> dict[str, Any]:
    return tomllib.loads(read_pod_config(objects, objects))


def read_pod(objects: Objects) -> Any:
    return objects["StatefulSet", "keyway"]["spec"]["template"]["spec"]


@pytest.mark.parametrize(
    ("listed", "expected"),
    [
        ("", "auth-password auth-mtls"),
        ("auth-oidc", "auth-password auth-mtls auth-oidc"),
        ("mapper auth-mtls", "auth-password mapper auth-mtls"),
        ("auth-password auth-oidc", "auth-password auth-mtls auth-oidc"),
        ("webhook auth-password", "webhook auth-password auth-mtls"),
        ("auth-mtls webhook auth-password webhook", "auth-mtls webhook auth-password webhook"),
    ],
)
def test_authenticators_keep_the_users_order(render: Render, listed: str, expected: str) -> None:
    sections = [{"plugin": name, "position": index} for index, name in enumerate(listed.split())]

    merged = read_config(render(tls=OWN_TLS, config={"auth": sections}))["auth"]

    assert [section["plugin"] for section in merged] == expected.split()
    assert [section["position"] for section in merged if "position" in section] == [*range(len(sections))]
    assert "ca_file" in next(section for section in merged if section["plugin"] == "auth-mtls")


def test_each_package_is_copied_verified_and_mounted_where_the_configuration_names_it(render: Render) -> None:
    names = ["my-store", "my.wrapper", "a" * 64]
    storage = {"plugin": names[0], "wrapper": {"plugin": names[1]}}
    config = {"storage": storage, "admission": [{"plugin": names[2], "note": names[0]}]}

    objects = render(tls=NO_TLS, plugins=[describe_package(name) for name in names], config=config)

    rendered, pod = read_config(objects), read_pod(objects)
    sections = [rendered["storage"], rendered["storage"]["wrapper"], rendered["admission"][0]]
    member, containers = pod["containers"][0], pod["initContainers"]
    for name, section, install, verify in zip(
        names, sections, containers[::2], containers[1::2], strict=True
    ):
        (mount,) = verify["volumeMounts"]
        assert section["plugin"] == f"{mount['mountPath']}/lib/{name}.so"
        assert mount["readOnly"] and mount in member["volumeMounts"]
        assert install["volumeMounts"] == [{"name": mount["name"], "mountPath": "/target"}]
        assert (install["image"], verify["image"]) == (describe_package(name)["image"], member["image"])
        assert verify["args"] == ["dist", "verify", mount["mountPath"], f"--sha256={HASH}"]
    assert sections[2]["note"] == names[0]
    assert all(len(one["name"]) <= 63 and "." not in one["name"] for one in containers)
    assert all(one["securityContext"] == member["securityContext"] for one in containers)
    assert objects["ConfigMap", "keyway"]["metadata"]["annotations"]["keyway/storage-plugin"] == names[0]


def test_an_old_pod_keeps_the_options_of_its_own_version_of_a_plugin(render: Render) -> None:
    def render_version(image: str, **options: int) -> Objects:
        config = {"http": [{"plugin": "mine", **options}]}
        return render(tls=NO_TLS, plugins=[describe_package("mine", image=image)], config=config)

    old, new = render_version("mine:1"), render_version("mine:2", added=1)

    assert tomllib.loads(read_pod_config(old, new))["http"] == [{"plugin": "/opt/keyway/mine/lib/mine.so"}]


def test_a_sidecar_outlives_the_member_where_kubernetes_supports_that(render: Render) -> None:
    first = {"name": "first", "image": "first:1", "securityContext": {"runAsUser": 1}}

    new = read_pod(render(tls=NO_TLS, sidecars=[SIDECAR], initContainers=[first], kubernetes="1.29.0-gke.1"))
    old = read_pod(render(tls=NO_TLS, sidecars=[SIDECAR], initContainers=[first], kubernetes="1.28.9"))

    sidecar = SIDECAR | {"securityContext": new["containers"][0]["securityContext"]}
    assert (new["initContainers"], new["containers"][1:]) == (
        [first, sidecar | {"restartPolicy": "Always"}],
        [],
    )
    assert (old["initContainers"], old["containers"][1:]) == ([first], [sidecar])
    assert "initContainers" not in read_pod(
        render(tls=NO_TLS, plugins=None, sidecars=None, initContainers=None)
    )


@pytest.mark.parametrize(
    ("plugins", "reason"),
    [
        ([{"id": "mine", "image": "mine:1"}], "missing property 'sha256'"),
        ([describe_package("mine", sha256="")], "plugins/0/sha256"),
        ([describe_package("../mine")], "plugins/0/id"),
        ([describe_package("mine")] * 2, "lists mine twice"),
        (
            [describe_package("mine"), describe_package("other")],
            "lists other, but the members would not load it",
        ),
    ],
)
def test_wrong_plugins_are_refused(render: Render, plugins: list[Any], reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        render(tls=NO_TLS, plugins=plugins, config={"http": [{"plugin": "mine"}]})


def test_dist_build_knows_what_the_chart_needs(render: Render, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    needs, configuration, bases = map(importlib.import_module, ("chart_needs", "configuration", "bases"))

    def list_plugins(objects: Objects) -> set[str]:
        config = {"storage": {}, "log": {}} | read_config(objects)  # A node always has these two.
        checkers = {"check-host"} if config["check"]["level"] != "off" else set()
        return {section.plugin for section in configuration.list_sections(config)} | checkers

    default = render(tls=OWN_TLS)
    optional = render(tls=OWN_TLS, backup={"to": "s3://b"}, persistence={"engine": "rocksdb"})

    assert list_plugins(default) == set(needs.PLUGINS)
    assert list_plugins(optional) - list_plugins(default) == set(needs.OPTIONAL_PLUGINS)
    pods = [
        one["spec"]["template"]["spec"]
        for (kind, _), one in default.items()
        if kind in ("Job", "StatefulSet")
    ]
    assert {pod["containers"][0]["command"][0] for pod in pods} == set(needs.PROGRAMS)
    assert {*needs.PLUGINS, *needs.OPTIONAL_PLUGINS} <= set(bases.read_all()["image"].plugins)
