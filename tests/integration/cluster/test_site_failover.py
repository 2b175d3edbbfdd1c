# SPDX-License-Identifier: Apache-2.0
"""The failover to a standby site, the fence, and the return of the old site: docs/operate/site-failover.md."""

import base64
import json
import re
import subprocess
import time

import pytest

from harness.auto import lose_disk
from harness.client import grpc, rpc
from harness.cluster import wait_settled, wait_until
from harness.ctl import make_ctl_command, run_ctl
from harness.doctor import wait_for_doctor
from harness.sites import TwoSites, list_voters, read_sites, wait_until_fenced, wait_until_replicated

pytestmark = pytest.mark.elections

JUMP = 10**12


def read_saved(path):
    events = [json.loads(line) for line in path.read_text().splitlines()]
    return [
        (event["type"], base64.b64decode(event["kv"]["key"]), base64.b64decode(event["kv"].get("value", "")))
        for event in events
    ]


def read_roles(node):
    return {name: (site["primary"], site["fenced"]) for name, site in read_sites(node).items()}


def assert_refuses_clients(node):
    watch = iter([rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"kept"))])
    for call in (
        lambda: node.client.put(b"late", b""),
        lambda: node.client.get(b"kept", serializable=True),
        lambda: list(node.client.Watch.Watch(watch, timeout=60)),
    ):
        with pytest.raises(grpc.RpcError) as refusal:
            call()
        assert refusal.value.code() == grpc.StatusCode.UNAVAILABLE


@pytest.mark.slow
def test_an_isolated_site_is_replaced_fenced_and_rejoined(label, tmp_path):
    with TwoSites(label) as sites:
        east, west = sites.start().east[0], sites.west[0]
        lease = east.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
        east.client.put(b"deleted", b"old")
        fork = east.client.KV.Put(rpc.PutRequest(key=b"kept", lease=lease)).header.revision
        wait_until_replicated(sites.west, fork)
        for arguments, reason in (
            (["failover", "west"], "the primary site is reachable"),
            (["failover", "east"], "is the primary site"),
            (["failover", "north"], "Its sites are: east, west"),
            (["rejoin", "east"], "nothing to rejoin"),
        ):
            assert reason in run_ctl([west], "site", *arguments, "--yes", code=1).stderr
        watch = west.client.Watch.Watch(
            iter([rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"kept"))])
        )
        assert next(watch).created

        sites.link.cut()
        east.client.put(b"lost", b"value")
        east.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"deleted"))
        assert "east1, east2, east3" in run_ctl([west], "site", "failover", "west", "--yes", code=1).stderr
        unconfirmed = run_ctl([west], "site", "failover", "west", "--force", code=1)
        assert f"Last replicated revision: {fork}\n" in unconfirmed.stdout and "--yes" in unconfirmed.stderr
        assert re.search(r"Last replicated time: +20\d\d-", unconfirmed.stdout)
        begun = time.monotonic()
        run_ctl([west], "site", "failover", "west", "--force", "--yes")

        assert list_voters(west) == {"west1", "west2", "west3"}
        assert next(watch).compact_revision == fork + JUMP
        assert west.client.put(b"new", b"").header.revision == fork + JUMP + 1
        left_s = west.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease)).TTL
        assert left_s >= 599 - (time.monotonic() - begun)
        assert "already primary" in run_ctl([west], "site", "failover", "west", "--yes").stdout
        assert "is the primary site" in run_ctl([west], "site", "rejoin", "west", "--yes", code=1).stderr

        sites.link.heal()
        wait_until_fenced(sites.east)
        east.kill()
        wait_until_fenced([east.launch()])
        for node in sites.east:
            assert_refuses_clients(node)
        assert "site rejoin east" in run_ctl([east], "site", "failover", "east", "--yes", code=1).stderr
        assert "Check the link" not in wait_for_doctor(west, "site rejoin east")
        roles = {"west": (True, False), "east": (False, True)}
        wait_until("both sites agree", lambda: read_roles(east) == read_roles(west) == roles, interval=0.2)

        # The members return one by one, and a later run must not replace the first file.
        sites.east[2].stop()
        output = tmp_path / "lost.jsonl"
        assert (
            "east3 is unreachable" in run_ctl([west], "site", "rejoin", "east", "-o", output, "--yes").stdout
        )
        wait_until_fenced([sites.east[2].launch()])
        run_ctl([west], "site", "rejoin", "-o", output, "--yes")
        assert read_saved(output) == [("PUT", b"lost", b"value"), ("DELETE", b"deleted", b"")]
        assert (tmp_path / "lost.jsonl.1").exists()
        sites.wait_for_primary("west")
        wait_settled(sites.east)
        for node in sites.east:
            keys = node.client.KV.Range(rpc.RangeRequest(key=b"\0", range_end=b"\0")).kvs
            assert [pair.key for pair in keys] == [b"deleted", b"kept", b"new"]
        run_ctl([west], "site", "switchover", "east")
        sites.hashes_agree()


@pytest.mark.slow
def test_only_an_administrator_fails_over_and_the_most_advanced_member_leads(label, tmp_path):
    root = "--user=root:secret"
    with TwoSites(label, east=1) as sites:
        east, (behind, ahead, absent) = sites.start().east[0], sites.west
        for name in ("root", "alice"):
            east.client.Auth.UserAdd(rpc.AuthUserAddRequest(name=name, password="secret"))
        east.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        east.client.Auth.AuthEnable(rpc.AuthEnableRequest())
        for node in sites.west:
            run_ctl([node], "get", "kept", root)
        behind.stop()
        absent.stop()
        run_ctl([east], "put", "kept", "1", root)
        run_ctl([ahead], "get", "kept", root)
        ahead.stop()
        run_ctl([east], "put", "lost", "2", root)
        east.kill()

        def wait_for_refusal(node, reason, *arguments):
            command = ("site", "failover", "west", *arguments)
            wait_until(reason, lambda: reason in run_ctl([node], *command, code=None).stderr, 60)

        wait_for_refusal(behind.launch(), "needs a majority", root, "--yes")
        wait_for_refusal(ahead.launch(), "add --yes", root)
        wait_for_refusal(behind, "user name is empty", "--yes")
        wait_for_refusal(behind, "permission denied", "--user=alice:secret", "--yes")
        wait_for_refusal(behind, "authentication failed", "--user=root:wrong", "--yes")
        result = run_ctl([behind], "site", "failover", "west", root, "--yes", "-w", "json")
        assert json.loads(result.stdout)["leader"] == ahead.name and "west3 does not answer" in result.stderr
        assert run_ctl([behind], "get", "kept", root).stdout == "kept\n1\n"

        absent.launch()
        wait_until(
            "west3 follows",
            lambda: run_ctl([absent], "get", "kept", root, code=None).stdout == "kept\n1\n",
            60,
        )
        wait_until_fenced([east.launch()])
        output = tmp_path / "lost.jsonl"
        assert "permission denied" in run_ctl([east], "site", "rejoin", "--user=alice:secret", code=1).stderr
        run_ctl([east], "site", "rejoin", "east", root, "-o", output, "--yes")
        assert read_saved(output) == [("PUT", b"lost", b"2")]
        wait_until(
            "east has the data", lambda: run_ctl([east], "get", "kept", root, code=None).returncode == 0
        )

        for node in sites.west:
            node.kill()
        run_ctl([east], "site", "failover", "east", root, "--yes")
        put = json.loads(run_ctl([east], "put", "last", "3", root, "-w", "json").stdout)
        assert put["header"]["revision"] > 2 * JUMP


def confirm_after(action, node, *arguments):
    """Runs keywayctl, calls `action` while its question is open, and confirms. Returns the exit status and the output."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(make_ctl_command([node], *arguments), text=True, **pipes) as running:
        output = ""
        while not output.endswith("Type yes"):
            character = running.stdout.read(1)
            assert character, output
            output += character
        action()
        running.stdin.write("yes\n")
        running.stdin.flush()
        output += running.stdout.read()
    return running.returncode, output


@pytest.mark.slow
def test_a_failover_loses_no_more_than_the_operator_has_confirmed(label):
    with TwoSites(label, east=1) as sites:
        east, (ahead, *behind) = sites.start().east[0], sites.west
        for node in behind:
            node.stop()
        revision = east.client.put(b"kept", b"").header.revision
        wait_until_replicated([ahead], revision)
        east.kill()
        for node in behind:
            node.launch()
            wait_until(f"{node.name} answers", lambda n=node: n.client.status().header.revision < revision)
        code, output = confirm_after(ahead.kill, behind[0], "site", "failover", "west", "--force")
        assert f"Last replicated revision: {revision}\n" in output
        assert code == 1 and "more writes would be lost" in output, output


@pytest.mark.slow
def test_a_standby_that_restarts_without_the_primary_site_can_fail_over(label):
    with TwoSites(label, east=1, west=1) as sites:
        east, west = sites.start().east[0], sites.west[0]
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            run_ctl([east], *command.split())
        run_ctl([east], "--user=root:secret", "put", "kept", "value")
        read = ("--user=root:secret", "get", "kept", "--serializable")
        wait_until("the standby has the key", lambda: "value" in run_ctl([west], *read).stdout)
        east.kill()
        west.stop()
        west.launch()
        wait_until("the standby answers", lambda: west.metric("etcd_server_has_leader") == 0)

        run_ctl([west], "--user=root:secret", "site", "failover", "west", "--yes")

        assert "value" in run_ctl([west], *read).stdout


@pytest.mark.slow
def test_a_rejoin_is_refused_if_either_site_stops_before_the_confirmation(label, tmp_path):
    with TwoSites(label, east=1, west=1) as sites:
        east, west = sites.start().east[0], sites.west[0]
        east.kill()
        run_ctl([west], "site", "failover", "west", "--yes")
        for victim, reason in ((east, "east1 no longer answers"), (west, "no reachable leader")):
            wait_until_fenced([east.launch()])
            code, output = confirm_after(victim.kill, west, "site", "rejoin", "-o", tmp_path / "lost.jsonl")
            assert code == 1 and reason in output, output
        assert east.metric("keyway_site_fenced") == 1


@pytest.mark.slow
def test_the_loser_of_two_failovers_saves_the_earlier_writes_that_the_winner_lacks(label, tmp_path):
    with TwoSites(label, east=1, west=1) as sites:
        north = sites.add_node("north1", "north")
        north.cluster_options.append("join_only = true")
        east = sites.start().east[0]
        winner, loser = sites.west[0], north  # The hashes of the site names decide.
        winner.stop()
        wait_until_replicated([loser], east.client.put(b"early", b"1").header.revision)
        east.kill()
        sites.link.cut()
        winner.launch()
        wait_until("the winner answers", lambda: winner.client.status().header.revision > 0)
        for node in (loser, winner):
            run_ctl([node], "site", "failover", node.site, "--force", "--yes")
        sites.link.heal()
        wait_until_fenced([loser])
        output = tmp_path / "lost.jsonl"
        run_ctl([winner], "site", "rejoin", loser.site, "-o", output, "--yes")
        assert read_saved(output) == [("PUT", b"early", b"1")]


@pytest.mark.slow
def test_a_removed_member_with_an_old_password_is_saved_and_joins_again(label, tmp_path):
    old, new = "--user=root:old", "--user=root:new"
    with TwoSites(label, east=1, west=1) as sites:
        east, west = sites.start().east[0], sites.west[0]
        east_id = f"{sites.member_id(east):x}"
        east.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="old"))
        east.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        east.client.Auth.AuthEnable(rpc.AuthEnableRequest())
        run_ctl([west], "get", "key", old)
        sites.link.cut()
        run_ctl([east], "put", "lost", "1", old)
        run_ctl([west], "site", "failover", "west", old, "--force", "--yes")
        login = west.client.Auth.Authenticate(rpc.AuthenticateRequest(name="root", password="old"))
        change = rpc.AuthUserChangePasswordRequest(name="root", password="new")
        west.client.Auth.UserChangePassword(change, metadata=[("token", login.token)])
        run_ctl([west], "member", "remove", east_id, new)
        sites.link.heal()
        wait_until_fenced([east])

        output = tmp_path / "lost.jsonl"
        rejoin = ("site", "rejoin", "east", "-o", output, "--yes")
        for user in (old, new):
            assert "--fenced-user" in run_ctl([east, west], *rejoin, user, code=1).stderr
        run_ctl([east, west], *rejoin, new, "--fenced-user=root:old")
        assert read_saved(output) == [("PUT", b"lost", b"1")]
        wait_until(
            "east serves again", lambda: run_ctl([east], "get", "key", new, code=None).returncode == 0, 60
        )


@pytest.mark.slow
def test_members_that_only_the_old_site_knows_rejoin(label, tmp_path):
    with TwoSites(label, west=1) as sites:
        replaced, west = sites.start().east[2], sites.west[0]
        added = sites.add_node("east4", "east")
        for node in sites:
            node.directory.mkdir(exist_ok=True)
            node.config()  # This links the sockets of the new member.
        sites.link.cut()
        lose_disk(replaced)
        for node in (replaced, added):
            node.launch()
            wait_until(f"{node.name} votes", lambda n=node: n.name in list_voters(n), interval=0.2)
        wait_settled(sites.east)
        replaced.client.put(b"lost", b"1")
        run_ctl([west], "site", "failover", "west", "--force", "--yes")
        west.client.put(b"new", b"1")
        sites.link.heal()
        wait_until_fenced([*sites.east, added])

        output = tmp_path / "lost.jsonl"
        assert "unreachable" not in run_ctl([west], "site", "rejoin", "east", "-o", output, "--yes").stdout

        assert read_saved(output) == [("PUT", b"lost", b"1")]
        for node in (replaced, added):
            wait_until(f"{node.name} follows", lambda n=node: n.client.get(b"new").kvs, interval=0.2)
        sites.wait_for_primary("west")


@pytest.mark.slow
def test_no_revision_of_keys_or_users_is_used_by_both_sites(label):
    root = "--user=root:secret"

    def wait_until_serving(node):
        wait_until(
            f"{node.name} serves", lambda: run_ctl([node], "get", "key", root, code=None).returncode == 0, 60
        )

    with TwoSites(label, east=1, west=1) as sites:
        east, west = sites.start().east[0], sites.west[0]
        for name in ("root", "alice"):
            east.client.Auth.UserAdd(rpc.AuthUserAddRequest(name=name, password="secret"))
            east.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user=name, role="root"))
        east.client.Auth.AuthEnable(rpc.AuthEnableRequest())
        run_ctl([west], "get", "key", root)
        sites.link.cut()
        run_ctl([east], "role", "add", "lost", root)
        login = east.client.Auth.Authenticate(rpc.AuthenticateRequest(name="alice", password="secret"))
        token = [("token", login.token)]
        run_ctl([west], "site", "failover", "west", root, "--force", "--yes")
        west.kill()
        wait_until_serving(west.launch())

        # A new password must also end the tokens that the old site issued after the link had failed.
        promoted_revision = west.client.KV.Put(rpc.PutRequest(key=b"key"), metadata=token).header.revision
        change = rpc.AuthUserChangePasswordRequest(name="alice", password="new")
        west.client.Auth.UserChangePassword(change, metadata=token)
        with pytest.raises(grpc.RpcError) as refusal:
            west.client.KV.Put(rpc.PutRequest(key=b"key"), metadata=token)
        assert refusal.value.code() == grpc.StatusCode.UNAUTHENTICATED

        sites.link.heal()
        wait_until_fenced([east])
        west.kill()
        east.stop()
        run_ctl([east], "member", "recover", "--data-dir", east.data_dir, "--force", "--yes")
        wait_until_serving(east.launch())
        put = json.loads(run_ctl([east], "put", "key", "1", root, "-w", "json").stdout)
        assert put["header"]["revision"] > promoted_revision + JUMP
