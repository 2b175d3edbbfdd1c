# SPDX-License-Identifier: Apache-2.0
"""Configures continuous backups, waits for their uploads, and has an object store that a test can take away."""

import datetime
import subprocess
import sys
import traceback
from typing import Any

from harness import paths
from harness.cluster import wait_until
from harness.s3 import ACCESS_KEY, BUCKET, SECRET_KEY, WrongStore


class IntermittentStore(WrongStore):
    """A correct object store in this process. While `is_down` is set, every request fails."""

    url = f"s3://{BUCKET}/continuous"
    is_down = False

    def __init__(self) -> None:
        super().__init__()
        self.server.handle_error = self._report_error

    @staticmethod
    def _report_error(*_: object) -> None:
        if not isinstance(sys.exception(), ConnectionError):  # Killed nodes reset their connections.
            traceback.print_exc()

    def listing(self, prefix: str = "", **_: str) -> bytes:
        return b"" if self.is_down else bytes(super().listing(prefix))

    def handle(self, request: Any, name: str, body: bytes) -> None:
        if self.is_down:
            request.answer(503, b"<Error><Code>ServiceUnavailable</Code></Error>")
            return
        try:
            super().handle(request, name, body)
        except KeyError:
            request.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")

    def make_backup_section(self) -> list[str]:
        return [
            "[backup]",
            f'to = "{self.url}"',
            f's3_endpoint = "{self.endpoint}"',
            f's3_access_key = "{ACCESS_KEY}"',
            f's3_secret_key = "{SECRET_KEY}"',
            "continuous = true",
            'upload_every = "100ms"',
        ]


def make_section(to: object, *lines: str, upload_every: str = "100ms") -> list[str]:
    return ["[backup]", f'to = "{to}"', "continuous = true", f'upload_every = "{upload_every}"', *lines]


def set_clock_after(node: Any, base_name: str) -> None:
    """Starts the node's wall clock ten minutes after a stored full backup, so that the next one is not due."""
    time_s = int(datetime.datetime.fromisoformat(base_name.split("-")[3]).timestamp()) + 600
    wrapper = ["env", paths.format_preload("shifted_clock"), "ASAN_OPTIONS=verify_asan_link_order=0"]
    real_s = int(subprocess.check_output([*wrapper, "KEYWAY_CLOCK_AHEAD_S=0", "date", "+%s"]))
    node.wrapper = [*wrapper, f"KEYWAY_CLOCK_AHEAD_S={time_s - real_s}"]


def wait_until_saved(uploader: Any) -> int:
    """Waits until every earlier change is in the destination, and returns the revision that marks this point."""
    # A full backup counts as saved before its chain has a segment. A later marker is in the last file that is written.
    wait_until("a full backup", lambda: uploader.metric("keyway_backup_saved_revision"), interval=0.05)
    revision: int = uploader.client.put(b"saved", b"").header.revision
    wait_until(
        f"revision {revision} is in the backup",
        lambda: uploader.metric("keyway_backup_saved_revision") >= revision,
        timeout=60,
        interval=0.05,
    )
    return revision
