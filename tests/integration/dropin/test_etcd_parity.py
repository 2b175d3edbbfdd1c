# SPDX-License-Identifier: Apache-2.0
"""Details of etcd's server that clients and scripts rely on."""

import json
import re
import urllib.request

from harness.client import rpc
from harness.cluster import wait_until


def test_headers_name_the_leader(make_cluster):
    cluster = make_cluster(2, tls="0", election_ms=4000)  # Two voters keep their roles during a pause.
    leader = cluster.member_id(cluster.leader())
    node = cluster.followers()[0]
    client = node.client
    lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=60))
    responses = [lease, client.KV.Put(rpc.PutRequest(key=b"k")), client.KV.Range(rpc.RangeRequest(key=b"k"))]
    responses.append(next(client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=lease.ID)]))))
    create = rpc.WatchCreateRequest(key=b"k", start_revision=1)
    watch = client.Watch.Watch(iter([rpc.WatchRequest(create_request=create)]))
    responses += [next(watch), next(watch), client.status()]
    watch.cancel()
    assert [response.header.leader_id for response in responses] == [leader] * len(responses)
    with urllib.request.urlopen(f"{node.client_url}/v3/kv/range", b'{"key":"aw=="}') as reply:
        assert json.load(reply)["header"]["leader_id"] == str(leader)


def test_metric_labels_are_sorted(make_cluster):
    node = make_cluster(1, tls="0").one
    node.client.put(b"k", b"v")

    def read_put_count():
        with urllib.request.urlopen(f"{node.client_url}/metrics") as reply:
            return re.search(r'^grpc_server_handled_total{(?=.*"OK").*"Put".*}', reply.read().decode(), re.M)

    labels = 'grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
    assert wait_until("the put is counted", read_put_count)[0] == f"grpc_server_handled_total{{{labels}}}"


def test_a_removed_member_exits_although_the_others_stop_at_once(make_cluster):
    cluster = make_cluster(3)
    leader = cluster.leader()
    removed, other = cluster.followers()
    request = rpc.MemberRemoveRequest(ID=cluster.member_id(removed))
    wait_until("the member is removed", lambda: leader.client.Cluster.MemberRemove(request))
    leader.kill()
    other.kill()
    assert removed.wait_exit() == 5
