#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes FOLDER/upgrade.tar.xz: a member of an earlier release that was killed, and the destination of its backups.

make_upgrade_fixture.py KEYWAYD_OF_0_4 0.4 continuous1
make_upgrade_fixture.py KEYWAYD_OF_0_5 0.5 continuous2
"""

import pathlib
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from harness import stored_data
from harness.continuous_backup import wait_until_saved


def main() -> None:
    options = {"storage": "lmdb", "metrics": True, "backup": True, "program": sys.argv[1]}
    with stored_data.StoredCluster(1, "upgrade-fixture", "127.0.0", **options) as cluster:
        node = cluster.start().one
        wait_until_saved(node)
        node.client.put(b"key", f"saved by {sys.argv[2]}".encode())
        wait_until_saved(node)
        node.client.put(b"key", b"written just before the end")
        node.kill()
        with tarfile.open(stored_data.FIXTURES / sys.argv[3] / "upgrade.tar.xz", "x:xz") as archive:
            for path in (node.data_dir, cluster.directory / "backups"):
                archive.add(path, path.relative_to(cluster.directory))


if __name__ == "__main__":
    main()
