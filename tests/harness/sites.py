# SPDX-License-Identifier: Apache-2.0
"""A cluster with the primary site `east` and the standby site `west`, and a link between them that can be slow or cut.

    with TwoSites(label, round_trip_s=0.08) as sites:
        sites.start()
        sites.link.cut()
        run_ctl(sites.west, "site", "status")

Every member has one peer URL, so a TCP proxy could not tell the sites apart. The peer URLs are therefore relative paths
of Unix sockets. In each member's working directory, a symbolic link leads either to the peer or to the relay.
"""

import json
import pathlib
import shutil
import tempfile
from typing import Any

from harness.client import rpc
from harness.cluster import Cluster, KeywayNode, wait_until
from harness.ctl import run_ctl
from harness.relay import Relay


class SiteNode(KeywayNode):
    cluster: TwoSites
    site = ""
    lists_standbys = True  # False gives the file that release 0.7 wrote.

    @property
    def peer_url(self) -> str:
        return f"unix://{self.name}:2380" if self.cluster.has_link else super().peer_url

    def config(self) -> str:
        text: str = super().config()
        standbys = [other.peer_url for other in self.cluster if other.name not in self.members_at_start()]
        if standbys and self.lists_standbys and self.state == "auto" and self.program is None:
            text = text.replace("[cluster]\n", f"[cluster]\nstandby_peer_urls = {json.dumps(standbys)}\n")
        if not self.cluster.has_link:
            return text
        for other in self.cluster:
            link = self.directory / f"{other.name}:2380"
            link.unlink(missing_ok=True)
            link.symlink_to(
                self.cluster.sockets / (other.name + ("" if other.site == self.site else ".relay"))
            )
        listener = f"unix://{self.name}:{self.peer_listen_port}"
        return text.replace(
            f'listen_urls = ["{listener}"]', f'listen_urls = ["unix://{self.cluster.sockets}/{self.name}"]'
        )


class TwoSites(Cluster):
    """The members are named east1, west1 and so on, and use state = "auto". With tls="1" they use TCP and have no link."""

    KINDS = {"keyway": SiteNode}

    def __init__(
        self, label: str, east: int = 3, west: int = 3, round_trip_s: float = 0, **options: Any
    ) -> None:
        super().__init__("keyway", 0, label, **{"tls": "0", "transport": "tcp", **options})
        self.has_link = self.pki is None
        self.sockets = pathlib.Path(
            tempfile.mkdtemp(prefix="keyway-sites-")
        )  # A socket's path must be short.
        self.link = Relay(round_trip_s)
        self.east = [self.add_node(f"east{number + 1}", "east") for number in range(east)]
        self.west = [self.add_node(f"west{number + 1}", "west") for number in range(west)]
        for node in self.east:
            node.initial_members = {member.name: member for member in self.east}
        for node in self.west:
            node.cluster_options.append("join_only = true")

    def add_node(self, name: str, site: str) -> Any:
        node = self.new_node(name)
        node.site, node.state = site, "auto"
        node.cluster_options.append(f'site = "{site}"')
        self.link.add_route(self.sockets / f"{name}.relay", self.sockets / name)
        return node

    def start(self) -> TwoSites:
        super().start()
        self.wait_for_primary("east")
        return self

    def wait_for_primary(self, site: str) -> None:
        """Waits until each running member knows exactly that site's members as the voters, and all others as standbys."""
        expected = {(node.name, node.site, node.site != site) for node in self}

        def read_roles(node: Any) -> set[tuple[str, str, bool]]:
            result = run_ctl([node], "site", "status", "-w", "json", code=None)
            sites = json.loads(result.stdout)["sites"]
            return {
                (one["name"], each["name"], one["role"] == "standby")
                for each in sites
                for one in each["members"]
            }

        for node in self:
            if node.alive():
                wait_until(
                    f"{node.name} has the primary site {site}",
                    lambda n=node: read_roles(n) == expected,
                    60,
                    0.1,
                )

    def close(self) -> None:
        try:
            super().close()
        finally:
            self.link.close()
            shutil.rmtree(self.sockets)


def read_sites(node: Any) -> dict[str, Any]:
    """Returns the output of `site status` by site name."""
    result = run_ctl([node], "site", "status", "-w", "json", code=None)
    if result.returncode != 0:  # The member may still be starting. wait_until() retries on this error.
        raise ValueError(f"site status on {node.name} exited with {result.returncode}: {result.stderr}")
    return {site["name"]: site for site in json.loads(result.stdout)["sites"]}


def list_voters(node: Any) -> set[str]:
    members = node.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members
    return {member.name for member in members if not member.isLearner}


def wait_until_replicated(nodes: Any, revision: int) -> None:
    for node in nodes:
        wait_until(
            f"{node.name} has {revision}", lambda n=node: n.client.status().header.revision >= revision
        )


def wait_until_fenced(nodes: Any) -> None:
    for node in nodes:
        wait_until(f"{node.name} is fenced", lambda n=node: n.metric("keyway_site_fenced") == 1, 60)
