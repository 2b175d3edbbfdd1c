# SPDX-License-Identifier: Apache-2.0
"""The diagnostic commands work with closed prefixes, attribute each kind of refusal, and give names only to root."""

import contextlib
import json
import pathlib
import tarfile
from typing import Any

import pytest

from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.console_api import add_reader, b64, require_login, send
from harness.doctor import diagnose
from harness.fault_matrix import Scene
from harness.leaks import FAULTY_ADDRESS, FaultyClient

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]


def test_the_diagnostic_commands_work_while_every_key_is_closed(label: str, tmp_path: pathlib.Path) -> None:
    with Scene(label) as scene:
        node = scene.start(3).one
        for key in (b"/tenant/confidential", b"/unrelated"):
            node.client.put(key, b"v")
        scene.run_ctl("prefix", "close", "/")
        assert "/tenant/" in scene.run_ctl("usage", "--by-prefix", "--depth=1", "--sample=100ms")
        rows = json.loads(scene.run_ctl("usage", "--prefix=/tenant/", "-w", "json"))
        assert [row["keys"] for row in rows] == [1]
        scene.run_ctl("top")
        scene.run_ctl("support-bundle", tmp_path / "bundle.tar")
        with tarfile.open(tmp_path / "bundle.tar") as bundle:
            assert any(name.endswith("doctor.json") for name in bundle.getnames())
        assert b"confidential" not in (tmp_path / "bundle.tar").read_bytes()

        note = "cluster closed the prefix / at revision 3, and keeps its 2 keys"
        diagnosis = scene.wait_for_diagnosis("doctor notes the prefix", lambda found: note in found.notes)
        assert ("closed_prefix_in_use", "cluster") not in diagnosis.list_causes()
        assert not any("differ" in each and "closed" in each for each in diagnosis.notes)


def test_a_member_that_was_cut_off_before_the_closing_is_named(label: str) -> None:
    with Scene(label) as scene:
        cluster = scene.make_linked_cluster()
        victim = scene.start().followers()[0]
        scene.begin(cluster.cut(victim, cluster))
        other = next(node for node in cluster if node is not victim)
        wait_until(
            "the others have the rule",
            lambda: send(other.endpoint, "/v3/keyway/prefixes/close", {"prefix": b64(b"/a/")}).status == 200,
        )
        text = f"number of closed prefixes (0: {victim.name}; 1: "
        scene.wait_for_diagnosis("doctor names the member", lambda found: text in str(found.notes))


def test_each_refusal_counts_for_its_prefix_and_only_root_sees_the_names(label: str) -> None:
    with Scene(label) as scene:
        node = scene.start(1).one
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=3600))
        for key in (b"/alive", b"/lease/a"):
            node.client.KV.Put(rpc.PutRequest(key=key, lease=7))
        used = ["/delete/", "/lease/", "/put/", "/range/", "/watch/"]
        scene.run_ctl("prefix", "close", "/a/", "/unused/", *used)

        with pytest.raises(grpc.RpcError):
            node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=7))
        client = scene.enter_context(contextlib.closing(FaultyClient(node)))
        requests: list[tuple[bytes, Any]] = [
            (b"KV/DeleteRange", rpc.DeleteRangeRequest(key=b"/d", range_end=b"/e")),
            (b"KV/Put", rpc.PutRequest(key=b"/put/a")),
            (b"KV/Range", rpc.RangeRequest(key=b"/range/", range_end=b"/range0")),
            (b"KV/Range", rpc.RangeRequest(key=b"/unused/", range_end=b"\0")),
            (b"Watch/Watch", rpc.WatchRequest(create_request={"key": b"/unused/", "range_end": b"/v"})),
            (b"Watch/Watch", rpc.WatchRequest(create_request={"key": b"/watch/a"})),
        ]
        for method, request in requests:
            client.call(method, [request.SerializeToString()], stays_open=method == b"Watch/Watch")
        prefixes = send(node.endpoint, "/v3/keyway/cluster/inspect", {}).json["closed_prefixes"]
        counts = [[one["requests"] for one in each.get("clients", [])] for each in prefixes]
        assert counts == [[], ["1"], ["1"], ["1"], ["1"], ["2"], ["1"]], prefixes

        add_reader(node.client, "reader", b"/put/")
        require_login(node.client)
        for user in ("root", "reader"):

            def read_diagnosis(user: str = user) -> Any:
                scene.login = [f"--user={user}:{user}"]
                diagnosis = diagnose(*scene.flags)
                return ("closed_prefix_in_use", "cluster") in diagnosis.list_causes() and diagnosis

            text = str(wait_until(f"doctor warns {user}", read_diagnosis))
            assert (FAULTY_ADDRESS in text) == ("/delete/" in text) == (user == "root"), text
