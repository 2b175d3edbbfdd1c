# SPDX-License-Identifier: Apache-2.0
"""Clusters whose members run with their default settings, for the benchmark.

The other clusters of the harness check their plugins, use small log segments and quiet logs, and set a quota. These
set only addresses, directories and certificates, and the options `storage`, `quota_bytes` and `sections`.
"""

import json

from harness.cluster import Cluster, EtcdNode, KeywayNode
from harness.faults import FaultyCluster, LinkedEtcdNode, LinkedKeywayNode


class DefaultKeywayNode(KeywayNode):
    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.sections: dict[str, dict[str, object]] = {}  # They replace the cluster's for this member.

    def config(self) -> str:
        sections = {
            "[node]": {"name": self.name, "data_dir": str(self.data_dir)},
            "[cluster]": {"token": self.cluster.token},
            "[cluster.members]": {name: [node.peer_url] for name, node in self.members_at_start().items()},
            "[[api]]": {"plugin": "api-etcd", "listen": [self.client_url]},
            "[[metrics]]": {"plugin": "metrics-prometheus"},
        }
        if self.state != "new":
            sections["[cluster]"]["state"] = self.state
        options = self.cluster.options
        if "storage" in options:
            sections["[storage]"] = {"plugin": f"storage-{options['storage']}"}
        if "quota_bytes" in options:
            sections["[limits]"] = {"quota_bytes": options["quota_bytes"]}
        if self.cluster.pki:
            sections["[auth]"] = {"plugin": "auth-mtls"}
            for prefix, stem, ca in (("", "server", "ca"), ("peer_", "peer", "peer-ca")):
                for option, name in (("cert", stem), ("key", f"{stem}-key"), ("ca", ca)):
                    sections["[auth]"][f"{prefix}{option}_file"] = f"{self.tls_dir / name}.pem"
        lines = []
        for header, values in (sections | options.get("sections", {}) | self.sections).items():
            lines += [header, *(f"{name} = {json.dumps(value)}" for name, value in values.items()), ""]
        return "\n".join(lines)


class DefaultEtcdNode(EtcdNode):
    def command(self) -> list[str]:
        dropped = ("--log-level=", "--bcrypt-cost=")
        if "quota_bytes" not in self.cluster.options:
            dropped += ("--quota-backend-bytes=",)
        return [word for word in super().command() if not word.startswith(dropped)]


class DefaultCluster(Cluster):
    KINDS = {"keyway": DefaultKeywayNode, "etcd": DefaultEtcdNode}


class DefaultLinkedKeywayNode(DefaultKeywayNode, LinkedKeywayNode):
    pass


class DefaultLinkedEtcdNode(DefaultEtcdNode, LinkedEtcdNode):
    pass


class DefaultFaultyCluster(FaultyCluster):
    KINDS = {"keyway": DefaultLinkedKeywayNode, "etcd": DefaultLinkedEtcdNode}
