#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes branchFORMAT/ with the current build: the destination of a member that was rolled back.

make_branch_fixture.py FORMAT
"""

import pathlib
import shutil
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from harness import stored_data
from harness.cluster import Cluster
from harness.continuous_backup import make_section, wait_until_saved


def main() -> None:
    folder = stored_data.FIXTURES / f"branch{int(sys.argv[1])}"
    folder.mkdir()  # The files of an existing format must never be regenerated.
    with Cluster("keyway", 1, "branch-fixture", encryption="0", tls="0") as cluster:
        destination = cluster.directory / "backups"
        cluster.options["observers"] = make_section(destination)
        node = cluster.start().one
        wait_until_saved(node)
        node.stop()
        image = shutil.copytree(node.data_dir, cluster.directory / "image")
        for value, count in ((b"abandoned", 3), (b"production", 1)):
            shutil.rmtree(node.data_dir)
            shutil.copytree(image, node.data_dir)
            node.start()
            for _ in range(count):
                node.client.put(b"key", value)
            wait_until_saved(node)
            node.stop()
        assert list(destination.glob("*.branch"))
        with tarfile.open(folder / "rollback.tar.xz", "w:xz") as archive:
            archive.add(destination, "backups")


if __name__ == "__main__":
    main()
