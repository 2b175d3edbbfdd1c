# SPDX-License-Identifier: Apache-2.0
"""The group `apiserver`: a real kube-apiserver whose only endpoint is a follower, as is usual under kubeadm."""

import contextlib
import http.client
import json
import ssl
import statistics
import time
import uuid

from cluster_loads import forbid_elections
from results import Figures

from harness import peers
from harness.control_plane import ControlPlane
from harness.defaults import DefaultFaultyCluster
from harness.relay import time_round_trips

ROUND_TRIPS_MS = (3, 30)
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
HEADERS = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
DATA = {"value": "v" * 1000}


def time_request(
    api: http.client.HTTPConnection, method: str, path: str, body: str | None = None
) -> tuple[float, str]:
    """Returns the milliseconds and the response's text. Raises RuntimeError if the request fails."""
    start = time.monotonic()
    api.request(method, path, body, HEADERS)
    response = api.getresponse()
    text = response.read().decode()
    elapsed_ms = 1000 * (time.monotonic() - start)
    if response.status >= 300:
        raise RuntimeError(f"{method} {path} returned status {response.status}: {text}")
    return elapsed_ms, text


def time_object(api: http.client.HTTPConnection, method: str, path: str, body: str | None = None) -> float:
    """Returns milliseconds. Raises RuntimeError unless the response is the ConfigMap."""
    elapsed_ms, text = time_request(api, method, path, body)
    if json.loads(text).get("data") != DATA:
        raise RuntimeError(f"{method} {path} did not return the ConfigMap: {text}")
    return elapsed_ms


def time_objects(api: http.client.HTTPConnection, objects: int) -> Figures:
    """A get without a resource version reads the store's revision linearizably, and then the API server's cache.

    Only ConfigMaps are written here, so their events keep the cache current. consistent_reads.py measures the wait
    beside other writes.
    """
    names = [uuid.uuid4().hex for _ in range(objects)]
    bodies = [json.dumps({"metadata": {"name": name}, "data": DATA}) for name in names]
    return {
        "create_ms": statistics.mean(time_object(api, "POST", CONFIG_MAPS, body) for body in bodies),
        "get_ms": statistics.mean(time_object(api, "GET", f"{CONFIG_MAPS}/{name}") for name in names),
    }


def connect(plane: ControlPlane) -> contextlib.closing[http.client.HTTPSConnection]:
    context = ssl.create_default_context(cafile=plane.folder / "kube-apiserver" / "apiserver.crt")
    return contextlib.closing(
        http.client.HTTPSConnection("127.0.0.1", plane.port, timeout=60, context=context)
    )


def measure_api_server(server: str, objects: int, samples: int) -> list[Figures]:
    """Returns figures named ROUND_TRIP.FIGURE."""
    programs = peers.control_plane()
    taken: list[Figures] = [{} for _ in range(samples)]
    with DefaultFaultyCluster(server, f"bench-{server}", has_links=True) as cluster:
        leader, follower, _ = cluster.start().leader_first()
        plane = ControlPlane(programs, [follower], cluster.log_directory, has_controllers=False)
        with plane, connect(plane) as api:
            cluster.move_leader(leader)  # The load of the API server's start may have caused an election.
            for round_trip_ms in ROUND_TRIPS_MS:
                cluster.set_round_trip(round_trip_ms / 1000)
                time_objects(api, objects // 2)  # This is the warm-up.
                for sample in taken:
                    with forbid_elections(cluster), time_round_trips(cluster.links.values()) as round_trips_s:
                        figures = time_objects(api, objects)
                    figures["round_trip_ms"] = 1000 * statistics.mean(round_trips_s)
                    sample.update({f"{round_trip_ms}.{name}": value for name, value in figures.items()})
    return taken
