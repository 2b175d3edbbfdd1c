# SPDX-License-Identifier: Apache-2.0
"""Three members with TLS, logins, a continuous backup and short timers."""

import os
import shutil
from collections.abc import Callable
from random import Random

from harness import auth, paths, pki
from operations.deployment import Deployment, OperatedCluster
from operations.soak.churn import Churn

LOG_BYTES_MAX = 4 << 20
# Periodic work runs much more often than by default.
SECTIONS = """
[compaction]
history_kept = "30s"
[index]
checkpoint_after = 2000
[backup]
to = "{backup_directory}"
continuous = true
every = "30s"
retention = "1m"
keep = 2
"""
OPTIONS = {
    "check": "off",
    "snapshot_entries": 100,
    "auth_options": ['token_ttl = "20s"'],
    "api_options": ['doctor_interval = "5s"', 'keepalive_interval = "5s"'],
    "check_options": ['digest_interval = "5s"'],
}


class SoakDeployment(Deployment):
    """The member `steady` never restarts, and the `others` suffer the faults. `load` scales all request rates."""

    def __init__(self, seed: int, note: Callable[[str], None], storage: str, load: float) -> None:
        self.storage, self.load = storage, load
        super().__init__(seed, note)
        self.steady, *self.others = self.members
        self.model.is_only_writer = False
        self.write_interval_s = 0.3 / load
        self.churns = [
            Churn([self.steady], 0.4 / load, keeps_connection=True),
            Churn([self.steady] * 4 + self.others, 0.7 / load, keeps_connection=False),
        ]

    def _create_machines(self, seed: int) -> None:
        label = f"soak-{self.storage}-{seed}"
        options = {"storage": self.storage, "pki": pki.Pki(paths.WORK / f"{label}-pki", days=3650)}
        self.cluster = OperatedCluster(3, label, **options, **OPTIONS)
        self.spare = OperatedCluster(1, f"{label}-spare", **options).one

    def _configure(self, _choices: Random) -> None:
        self.members, self.schedule_directory = self.machines, None
        self.backup_directory = self.directory / "backups"
        self.cluster.options["limits"] = [SECTIONS.format(backup_directory=self.backup_directory)]
        for node in self.members:  # With a small limit, the caches fill during the warm-up.
            node.wrapper = ["env", "KEYWAY_MEMORY_LIMIT=128MiB"]
        self.spare.write_certificates()

    def start(self) -> None:
        super().start()
        self.wait_for_voters(self.members)
        auth.enable_auth(self.steady.client)  # The harness's certificate names the user root.
        for churn in self.churns:
            churn.start()

    def close(self) -> None:
        for churn in self.churns:
            churn.stopped.set()
        super().close()
        for churn in self.churns:
            if churn.is_alive():
                churn.join()

    def check_running(self) -> None:
        super().check_running()
        for churn in self.churns:
            if churn.failure:
                raise churn.failure

    def rotate_logs(self) -> None:
        """Keeps one earlier part of each log. The members append, so their files can be truncated in place."""
        for node in (*self.members, self.spare):
            if node.process and node.log_path.stat().st_size > LOG_BYTES_MAX:
                node.cluster.check_logs()
                shutil.copyfile(node.log_path, node.log_path.with_suffix(".1.log"))
                os.truncate(node.log_path, 0)
