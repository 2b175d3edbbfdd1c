#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes continuousFORMAT/ with the current build: a chain in clear text, an encrypted one and its throwaway key.

make_continuous_fixture.py FORMAT
"""

import json
import pathlib
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from harness import stored_data
from harness.client import rpc
from harness.cluster import Cluster
from harness.continuous_backup import make_section, wait_until_saved
from harness.encryption import write_secrets


def main() -> None:
    folder = stored_data.FIXTURES / f"continuous{int(sys.argv[1])}"
    folder.mkdir()  # The files of an existing format must never be regenerated.
    records = {}
    with tarfile.open(folder / "chains.tar.xz", "w:xz") as archive:
        for form, encryption in (("clear", "0"), ("encrypted", "1")):
            with Cluster("keyway", 1, f"{form}-chain-fixture", encryption=encryption, tls="0") as cluster:
                cluster.options["observers"] = make_section(cluster.directory / form)
                node = cluster.start().one
                wait_until_saved(node)
                if form == "clear":
                    write_secrets(node.client)  # These would not compress once they are encrypted.
                lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
                node.client.KV.Put(rpc.PutRequest(key=b"leased", value=b"value", lease=lease))
                compact_revision = wait_until_saved(node)
                node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
                node.client.KV.Compact(rpc.CompactionRequest(revision=compact_revision, physical=True))
                revision = wait_until_saved(node)
                records[form] = {"revision": revision, "compact_revision": compact_revision}
                records[form]["hash"] = stored_data.hash_contents(node.client, revision, compact_revision)
                node.stop()
                archive.add(cluster.directory / form, form)
                archive.add(cluster.master_key_file, f"{form}.key")
    (folder / "recorded.json").write_text(json.dumps(records, indent=2) + "\n")


if __name__ == "__main__":
    main()
