# SPDX-License-Identifier: Apache-2.0
"""The member on which an operator's tasks run, and the copies that outlive one task: a learner and a backup."""

import pathlib
import shutil
from typing import Protocol

import machine
from results import Figures
from task_meter import FREE_BYTES_MIN, TaskMeter, choose_limit_s, sum_file_bytes

from harness.client import rpc
from harness.cluster import Cluster, Node, add_member, wait_until


class Traffic(Protocol):
    def fill(self) -> None:
        """Fills the empty store."""

    def start(self) -> None:
        """Starts the traffic."""

    def make_history(self) -> int:
        """Returns a revision at which a compaction discards much of the store."""

    def settle(self) -> None:
        """Waits until earlier work no longer affects the figures."""

    def summarize(self, start: float, end: float) -> Figures:
        """Returns the figures of the writes between two values of time.monotonic()."""

    def verify(self) -> None:
        """Ends the traffic, and raises RuntimeError if its clients have lost a change."""

    def stop(self) -> None:
        """Ends the traffic. It may be called again."""


class OperatedStore:
    def __init__(self, server: str, cluster: Cluster, traffic: Traffic, megabytes: int) -> None:
        self.server = server
        self.cluster = cluster
        self.member: Node = cluster.one
        self.traffic = traffic
        self.megabytes = megabytes
        self.remaining_tasks: list[str] = []  # Those after the current one.
        self.learner: Node | None = None
        self.learners_added = 0
        # The folder is outside the cluster's, so that a kept backup does not count for other tasks.
        self.backup = cluster.directory.with_name(f"{cluster.directory.name}-backup") / "backup.db"
        self.backup_revision = 0
        self.backup_hash = 0

    @property
    def is_etcd(self) -> bool:
        return self.server == "etcd"

    @property
    def engine(self) -> str:
        return str(self.cluster.options.get("storage", "lmdb"))

    @property
    def client_flags(self) -> list[str]:
        files = self.cluster.client_files
        return [f"--endpoints={self.member.client_url}", *(files.ctl_arguments() if files else [])]

    def make_meter(self) -> TaskMeter:
        return TaskMeter(self.member, choose_limit_s(self.megabytes), settle=self.traffic.settle)

    def has_space_for_copy(self) -> bool:
        needed = 1.25 * sum_file_bytes(self.member.data_dir) + FREE_BYTES_MIN
        return shutil.disk_usage(self.cluster.directory).free > needed

    def warm_page_cache(self, folder: pathlib.Path) -> None:
        """Reads the folder's store or backup, if a store of this size and its copy fit into memory."""
        if self.megabytes * 1e6 < 0.4 * machine.read_memory_bytes():
            machine.read_into_page_cache(folder, skipped_folders=("wal", "log"))

    def add_learner(self) -> Node:
        """Returns a learner that has not started yet."""
        self.learners_added += 1
        self.learner = add_member(self.cluster, f"learner{self.learners_added}")
        self.learner.write_certificates()
        return self.learner

    def remove_learner(self) -> None:
        learner, self.learner = self.learner, None
        if learner is None:
            return
        learner.close()
        del self.cluster.nodes[learner.name]
        shutil.rmtree(learner.directory, ignore_errors=True)
        request = rpc.MemberRemoveRequest(ID=learner.member_id)
        wait_until("the learner's removal", lambda: self.member.client.Cluster.MemberRemove(request))

    def delete_backup(self) -> None:
        shutil.rmtree(self.backup.parent, ignore_errors=True)
