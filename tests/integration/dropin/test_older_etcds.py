# SPDX-License-Identifier: Apache-2.0
"""The files of older etcds become members: etcd_files has them. Those of 3.7 are in test_backup.py."""

import base64
import json
import lzma

import pytest

from harness import paths
from harness.backups import everything, restore
from harness.client import kv, rpc

FILES = paths.ROOT / "tests/integration/etcd_files"


@pytest.mark.parametrize("version", ["3.4", "3.5", "3.6"])
def test_the_database_of_an_older_etcd_is_imported(kind, make_cluster, tmp_path, version):
    if kind == "etcd":
        pytest.skip("about keywayctl")
    told = json.loads((FILES / f"{version}.json").read_text())
    (tmp_path / "db").write_bytes(lzma.decompress((FILES / f"{version}.db.xz").read_bytes()))
    node = make_cluster(1, start=False, tls="0").one

    restore(node, tmp_path / "db", command=("import",))

    client = node.start().client
    pairs = [kv.KeyValue.FromString(base64.b64decode(pair)) for pair in told["pairs"]]
    assert everything(client) == (told["revision"], pairs)
    assert client.hash_kv(told["revision"]).hash == told["hash"]
    lease = client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=0x7000000000000001, keys=True))
    assert (lease.grantedTTL, list(lease.keys)) == (3600, [b"leased"])
    assert list(client.Auth.UserGet(rpc.AuthUserGetRequest(name="alice")).roles) == ["ops"]
