# SPDX-License-Identifier: Apache-2.0
"""The rules for a power cut during an offline command, and for a start of the member during one."""

import concurrent.futures
import contextlib
import copy
import os
import pathlib
import threading
from typing import Any

from harness import peers
from harness.adoption import start_program
from harness.cluster import EtcdNode
from harness.file_kills import FileKiller
from harness.file_observer import FileObserver
from harness.network import free_port
from harness.offline_commands import (
    BLOCKED,
    REFUSED,
    AdoptionScene,
    Scene,
    kill_member,
    put_keys,
    read_served,
    wait_for_service,
)
from harness.power_cuts import DiskModel, Image, Loss, PowerCut, PowerCutRecorder

WRITTEN = {b"key/written": b"acknowledged"}


class PowerCuts:
    """Runs the command once, and then lets the member write a key. Each check uses the files of one moment of that run."""

    def __init__(self, scene: Scene, disk: DiskModel) -> None:
        self._scene, self._disk = scene, disk
        with PowerCutRecorder(scene.killer, disk) as recorder:
            assert scene.run_command(recorder.wrapper), scene.output
        scene.killer.wait_for_helpers()
        self.during_command = recorder.cuts
        self._after_success = self._make_images()
        with PowerCutRecorder(scene.killer, disk) as recorder:
            try:
                assert wait_for_service(scene.launch_on_new_data(recorder.wrapper)) == scene.new
                put_keys(scene.node, WRITTEN)
            finally:
                kill_member(scene.node)
        self._after_write = self._make_images()

    def _make_images(self) -> dict[Loss, Image]:
        return {loss: self._disk.make_image(loss) for loss in Loss}

    def check_during_command(self, cut: PowerCut) -> None:
        """The rules are those of a kill."""
        self._scene.operations = cut.operations
        for check in (self._scene.check_start, self._scene.check_repeat):
            print(f"{check.__name__} after {cut}")
            self._disk.write_image(cut.image)
            check()

    def check_after_success(self, loss: Loss) -> None:
        for images, written in ((self._after_success, {}), (self._after_write, WRITTEN)):
            print(f"check_success after a loss of {loss.value}, with the writes {written}")
            self._disk.write_image(images[loss])
            self._scene.check_success(written)


class Pause(FileObserver):
    def __init__(self, killer: FileKiller, number: int) -> None:
        super().__init__(killer)
        self._number = number
        self.reached, self.released = threading.Event(), threading.Event()

    def handle_operation(self) -> None:
        if len(self.operations) == self._number:
            self.reached.set()
            self.released.wait()


def is_waiting_for_database(etcd: Any) -> bool:
    """etcd waits without a limit while another process holds the lock of its database."""
    for link in pathlib.Path(f"/proc/{etcd.pid}/fd").iterdir():
        if link.readlink().name == "db":
            status = link.stat()
            file = f" {os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}:{status.st_ino} "
            locks = [line for line in pathlib.Path("/proc/locks").read_text().splitlines() if file in line]
            return any("FLOCK" in line and f" {etcd.pid}{file}" not in line for line in locks)
    return False


class Rival:
    """The member that starts while the command is paused. It writes a key as soon as it serves."""

    def __init__(self, scene: Scene, is_etcd: bool) -> None:
        self._scene, self._is_etcd = scene, is_etcd
        self._node = self._copy_node(scene.node) if isinstance(scene, AdoptionScene) else scene.node
        self.served: Any = REFUSED

    @staticmethod
    def _copy_node(original: Any) -> Any:
        """The copy listens at other ports, as in a second container. A busy port would hide a missing lock."""
        node = copy.copy(original)
        node.client_port, node.log_path = free_port(), original.log_path.with_stem("rival")
        listen_flag = f"--listen-peer-urls=http://127.0.0.1:{free_port()}"
        node.command = lambda: [*EtcdNode.command(node), listen_flag]
        return node

    @property
    def has_written(self) -> bool:
        return isinstance(self.served, dict)

    def launch(self) -> None:
        if self._is_etcd:
            start_program(self._node, peers.etcd())
        elif isinstance(self._scene, AdoptionScene):
            self._scene.launch_keyway(self._node)
        else:
            self._node.launch()

    def write_if_serving(self) -> None:
        self.served = wait_for_service(
            self._node, lambda: self._is_etcd and is_waiting_for_database(self._node)
        )
        if self.has_written:
            put_keys(self._node, WRITTEN)

    def close(self) -> None:
        self._node.close()


def has_begun(operations: list[str]) -> bool:
    """A command cannot keep the member out before its directory exists, so only operations inside it count."""
    return any(operation.count("/") > 1 for operation in operations)


def run_with_rival(scene: Scene, number: int, rival: Rival) -> bool:
    """Starts the rival at that operation, and keeps it running to the command's end. Returns the command's success."""
    with (
        contextlib.closing(rival),
        Pause(scene.killer, number) as pause,
        concurrent.futures.ThreadPoolExecutor(1) as thread,
    ):
        command = thread.submit(scene.run_command, pause.wrapper)
        command.add_done_callback(lambda _: pause.reached.set())  # The number of operations can vary.
        try:
            pause.reached.wait()
            scene.operations = list(pause.operations)
            rival.launch()
            rival.write_if_serving()
        finally:
            pause.released.set()
        has_succeeded = command.result()
        if rival.served == BLOCKED:
            rival.write_if_serving()
    scene.killer.wait_for_helpers()
    return has_succeeded


def check_start_during_command(scene: Scene, number: int, is_etcd: bool = False) -> None:
    scene.reset()
    rival = Rival(scene, is_etcd)
    has_succeeded = run_with_rival(scene, number, rival)
    print(
        f"a start at {number}: {scene.operations[-1:]} gave {rival.served}. The command's success: {has_succeeded}"
    )
    if rival.served == {}:
        assert scene.old is None and not has_begun(scene.operations), "the member served an empty store"
    else:
        assert rival.served in (REFUSED, scene.old, scene.new)

    if has_succeeded:
        scene.check_success(WRITTEN if rival.has_written else {})
    elif rival.has_written:
        check_write_survives(scene, rival.served | WRITTEN)
    else:
        with contextlib.closing(DiskModel(scene.root)) as disk:
            image = disk.make_image()
            scene.check_start()
            disk.write_image(image)
            scene.check_repeat()


def check_write_survives(scene: Scene, acknowledged: dict[bytes, bytes]) -> None:
    """The command has failed. The write survives a restart, and also a repeated command that is not meant to discard it."""
    if isinstance(scene, AdoptionScene):
        assert read_served(scene.launch_on_new_data()) == acknowledged
        return
    assert read_served(scene.node.launch()) == acknowledged
    if not scene.run_command([]):
        assert "not empty" in scene.output, scene.output
        assert read_served(scene.node.launch()) == acknowledged
    else:
        expected = scene.new if scene.row.command == "replace" else scene.new | WRITTEN
        assert read_served(scene.launch_on_new_data()) == expected
