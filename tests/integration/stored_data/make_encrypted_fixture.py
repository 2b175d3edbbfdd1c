#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes encryptionFORMAT/ with the current build: a killed member, its backups and their throwaway master key.

make_encrypted_fixture.py FORMAT
"""

import json
import pathlib
import subprocess
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from harness import paths, stored_data
from harness.client import rpc
from harness.cluster import Cluster


def main() -> None:
    folder = stored_data.FIXTURES / f"encryption{int(sys.argv[1])}"
    folder.mkdir()  # The files of an existing format must never be regenerated.
    options = {"encryption": "1", "storage": "lmdb", "tls": "0", "log_options": ['segment_bytes = "64KiB"']}
    with Cluster("keyway", 1, "encrypted-fixture", **options).start() as cluster:
        node, directory = cluster.one, cluster.directory
        save = [str(paths.KEYWAYCTL), f"--endpoints={node.endpoint}", "snapshot", "save"]
        save += [f"--encryption-key-file={cluster.master_key_file}"]
        lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
        for number in range(30):
            node.client.KV.Put(
                rpc.PutRequest(key=b"secret-key/%d" % (number % 12), value=b"secret-value", lease=lease)
            )
        compact_revision = node.client.revision() - 10
        node.client.KV.Compact(rpc.CompactionRequest(revision=compact_revision, physical=True))
        subprocess.run([*save, str(directory / "full.db")], check=True)
        node.stop()
        node.start()  # The records of a second start have another salt.
        revision = node.client.put(b"secret-key/last", b"").header.revision
        subprocess.run([*save, str(directory / "next.inc"), f"--base={directory}/full.db"], check=True)
        record = {"revision": revision, "compact_revision": compact_revision}
        record["hash"] = stored_data.hash_contents(node.client, revision, compact_revision)
        node.kill()
        with tarfile.open(folder / "killed.tar.xz", "w:xz") as archive:
            for name in ("a/data", "master.key", "full.db", "next.inc"):
                archive.add(directory / name, name)
    (folder / "recorded.json").write_text(json.dumps({"killed": record}, indent=2) + "\n")


if __name__ == "__main__":
    main()
