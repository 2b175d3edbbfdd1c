# SPDX-License-Identifier: Apache-2.0
"""The table of the commands that change a stopped member's files, and the rules that hold after a kill."""

import dataclasses
import os
import pathlib
import shutil
import socket
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from harness import peers
from harness.adoption import start_program
from harness.client import grpc
from harness.cluster import wait_until
from harness.ctl import ctl, run_keywayctl
from harness.encryption import SMALL_SEGMENTS, read_files
from harness.file_kills import NEVER, FileKiller, Victim
from harness.launcher import KEYWAY_ETCD
from harness.store_damage import NEEDLE, flip

SERVICE_USER = 65534
SAVED = {b"key/%d" % number: b"value" for number in range(3)}
LATEST = SAVED | {b"key/late": NEEDLE}
DAMAGED, REFUSED, BLOCKED = "a damaged store", "a refusal to start", "a wait for a lock"


@dataclasses.dataclass(frozen=True)
class Row:
    command: str
    storage: str = "lmdb"
    is_encrypted: bool = False
    has_separate_log: bool = False
    belongs_to_service: bool = False  # Root runs the command, and another user runs the member.


TABLE = {
    "restore": Row("restore"),
    "restore_encrypted_separate_log": Row("restore", is_encrypted=True, has_separate_log=True),
    "replace": Row("replace"),
    "replace_encrypted_separate_log": Row("replace", is_encrypted=True, has_separate_log=True),
    "replace_rocksdb": Row("replace", storage="rocksdb"),
    "replace_by_root": Row("replace", belongs_to_service=True),
    "import": Row("import"),
    "recover": Row("recover"),
    "recover_damaged": Row("recover_damaged"),
    "rewrite": Row("rewrite"),
    "defrag": Row("defrag"),
    "defrag_encrypted_rocksdb": Row("defrag", storage="rocksdb", is_encrypted=True),
    "adopt": Row("adopt"),
}


def put_keys(node: Any, pairs: dict[bytes, bytes]) -> None:
    for key, value in pairs.items():
        node.client.put(key, value)


def wait_for_service(node: Any, is_blocked: Callable[[], bool] = lambda: False) -> Any:
    """Returns the keys that a launched member serves, DAMAGED, REFUSED or BLOCKED."""

    def read() -> list[Any]:
        if not node.alive():
            return [REFUSED]
        if is_blocked():
            return [BLOCKED]
        socket.create_connection(("127.0.0.1", node.client_port)).close()  # This avoids gRPC's back-off.
        try:
            return [{pair.key: pair.value for pair in node.client.prefix(b"key/")}]
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.DATA_LOSS:
                raise
            return [DAMAGED]

    return wait_until("the member serves or exits", read)[0]


def kill_member(node: Any) -> None:
    node.kill()
    node.close_client()


def read_served(node: Any) -> Any:
    """Returns the keys that a launched member serves, DAMAGED or REFUSED, and kills the member."""
    try:
        return wait_for_service(node)
    finally:
        kill_member(node)


class Scene:
    """One row's member. All its files are below `root`, which reset() returns to the state before the command."""

    def __init__(self, row: Row, make_cluster: Callable[..., Any], label: str) -> None:
        # Unlike tmp_path, a cluster's directory is open to the service's user.
        folder: pathlib.Path = make_cluster(1, start=False, name=f"{label}-files", tls="0").directory
        self.row, self.folder, self.root = row, folder, folder / "root"
        self._make_cluster, self._label = make_cluster, label
        self.root.mkdir()
        self.killer = FileKiller(self.root, folder / "operations")
        self.node: Any = None
        self.words: list[object] = []
        self.operations: list[str] = []  # Those that the interrupted command has reached.
        self.output = ""  # The command's error output.
        self.old: Any = LATEST
        self.new: Any = LATEST
        self.prepare()
        subprocess.run(["cp", "-a", self.root, folder / "original"], check=True)

    def reset(self) -> None:
        shutil.rmtree(self.root)
        subprocess.run(["cp", "-a", self.folder / "original", self.root], check=True)

    def make_stopped_etcd(self, data_dir: pathlib.Path) -> Any:
        flags = ["--heartbeat-interval=10", "--election-timeout=100"]
        name = f"{self._label}-etcd"
        node = self._make_cluster(1, of="etcd", start=False, name=name, tls="0", etcd_flags=flags).one
        node.data_dir = data_dir
        put_keys(node.start(), LATEST)
        node.stop()
        node.close_client()
        for file in (data_dir / "member/wal").iterdir():
            os.truncate(file, 16 << 10)  # The rest is preallocated space.
        return node

    def prepare(self) -> None:
        row, data, backup = self.row, self.root / "data", self.folder / "backup.db"
        log_options = [*SMALL_SEGMENTS, *([f'dir = "{self.root}/wal"'] if row.has_separate_log else [])]
        options = {
            "storage": row.storage,
            "encryption": str(int(row.is_encrypted)),
            "log_options": log_options,
        }
        node = self.node = self._make_cluster(1, start=False, tls="0", check="cheap", **options).one
        node.data_dir = data
        put_keys(node.start(), SAVED)
        ctl("snapshot", "save", backup, "--allow-clear-text", node=node)
        put_keys(node, {b"key/late": NEEDLE})
        if row.command != "recover":  # There the last write may stay in the log alone.
            node.client.hash_kv()
        node.kill() if row.command == "recover" else node.stop()
        node.close_client()

        config = ["--config", node.config_path]
        key = [f"--encryption-key-file={node.cluster.master_key_file}"] if row.is_encrypted else []
        engines = ["--from-plugin=storage-lmdb", "--to-plugin=storage-rocksdb"]
        commands: dict[str, list[object]] = {
            "restore": ["snapshot", "restore", backup, *config],
            "replace": ["snapshot", "restore", backup, *config, "--replace"],
            "import": ["import", self.folder / "etcd", *config],
            "recover": ["member", "recover", "--data-dir", data, "--yes"],
            "recover_damaged": ["member", "recover", "--data-dir", data, "--yes"],
            "rewrite": ["store", "rewrite", *engines, f"--from=dir={data}/storage", f"--to=dir={data}/copy"],
            "defrag": ["defrag", "--data-dir", data, *key],
        }
        self.words = commands[row.command]
        if row.command in ("restore", "import"):
            shutil.rmtree(self.root)
            self.root.mkdir()
            self.old = None
        if row.command in ("restore", "replace", "recover_damaged"):
            self.new = SAVED
        if row.command == "import":
            self.make_stopped_etcd(self.folder / "etcd")
        if row.command == "recover_damaged":
            assert flip(data / "storage", NEEDLE) > 0
            self.old = DAMAGED
        if row.belongs_to_service:
            if os.geteuid() != 0:
                pytest.skip("only root can give files away")
            subprocess.run(["chown", "-R", f"{SERVICE_USER}:{SERVICE_USER}", self.root], check=True)
            user = [f"--reuid={SERVICE_USER}", f"--regid={SERVICE_USER}", "--clear-groups"]
            node.wrapper = ["setpriv", *user, "--pdeathsig=KILL"]

    def run(self, number: int = NEVER, victim: Victim = Victim.ALL) -> list[str]:
        """Runs the command on the original files, kills it at that operation, and returns its operations."""
        self.reset()
        has_succeeded = self.run_command(self.killer.make_wrapper(number, victim))
        self.killer.wait_for_helpers()
        self.operations = self.killer.list_operations()
        assert has_succeeded or number <= len(self.operations), self.output
        return self.operations

    def run_command(self, wrapper: Sequence[str]) -> bool:
        """Returns whether the command has reported success."""
        done = run_keywayctl(*self.words, wrapper=wrapper, code=None)
        self.output = done.stderr
        return done.returncode == 0

    def launch_on_new_data(self, wrapper: Sequence[str] = ()) -> Any:
        """Launches the member with the configuration that follows a successful command."""
        node, usual_wrapper = self.node, self.node.wrapper
        if self.row.command == "rewrite":
            node.storage, node.storage_options = "rocksdb", [f'dir = "{self.root}/data/copy"']
            assert (self.root / "data/copy/db/CURRENT").exists()
        node.wrapper = [*wrapper, *usual_wrapper]
        node.launch()
        node.storage, node.storage_options, node.wrapper = self.row.storage, [], usual_wrapper
        return node

    def check_success(self, written: dict[bytes, bytes]) -> None:
        """After a reported success, the member serves the new data and the keys that were written since."""
        if self.row.command == "replace":
            self.check_old_files_are_kept(self.output)
        assert read_served(self.launch_on_new_data()) == self.new | written

    def check_start(self) -> None:
        """The member serves the old or the new data, or refuses and names the command."""
        served = read_served(self.node.launch())
        if served == REFUSED:
            assert self.old is None, f"the member had data, but does not start: {self.node.log()[-1000:]}"
            assert (
                f"`keywayctl {'import' if self.row.command == 'import' else 'snapshot restore'}`"
                in (self.node.log().rpartition("\n--- ")[2])
            )
            self.check_repeat()
        elif self.old is None and served == {}:
            touched = [line for line in self.operations if "storage" in line]
            assert not touched, "the member is empty although the restore had begun"
        else:
            assert served in (self.old, self.new)

    def check_repeat(self) -> None:
        """The repeated command gives the new data, and keeps what it promises to keep."""
        is_unfinished = any(path.name in ("restoring", "committed") for path in self.root.rglob("*"))
        done = run_keywayctl(*self.words, code=None)
        # A command that was killed after its last change is complete. If it needs an empty directory, it then refuses.
        assert done.returncode == 0 or (not is_unfinished and "not empty" in done.stderr), done.stderr
        assert done.returncode != 0 or not list(self.root.rglob("removed-00"))
        if self.row.command == "replace":
            self.check_old_files_are_kept(done.stderr)
        assert read_served(self.launch_on_new_data()) == self.new

    def check_old_files_are_kept(self, output: str) -> None:
        def read(directory: pathlib.Path) -> dict[str, bytes]:
            files = read_files(directory).items()
            return {
                os.path.relpath(path, directory): data for path, data in files if not path.endswith("/LOCK")
            }

        for name in ("data/storage", "wal" if self.row.has_separate_log else "data/log"):
            kept = self.root / name / "removed-1"
            assert read(kept) == read(self.folder / "original" / name) and str(kept) in output


class AdoptionScene(Scene):
    """The command is the member's first start on Keyway. etcd serves the old data."""

    def prepare(self) -> None:
        self.node = self.make_stopped_etcd(self.root / "data")
        (self.folder / "base.toml").write_text("\n".join(["[log]", *SMALL_SEGMENTS]))

    def launch_keyway(self, node: Any, wrapper: Sequence[str] = ()) -> Any:
        node.program = lambda: KEYWAY_ETCD
        variables = ["ETCD_ADOPT_ETCD_DATA=true", f"ETCD_BASE_CONFIG={self.folder}/base.toml"]
        node.wrapper = [*(wrapper or ["env"]), *variables]
        return node.launch()

    def launch_on_new_data(self, wrapper: Sequence[str] = ()) -> Any:
        return self.launch_keyway(self.node, wrapper)

    def run_command(self, wrapper: Sequence[str]) -> bool:
        served = read_served(self.launch_keyway(self.node, wrapper))
        self.output = self.node.log()[-1000:]
        assert served in (self.new, REFUSED)
        return bool(served == self.new)

    def check_success(self, written: dict[bytes, bytes]) -> None:
        assert read_served(start_program(self.node, peers.etcd())) == REFUSED, "etcd serves outdated data"
        super().check_success(written)

    def check_start(self) -> None:
        served = read_served(start_program(self.node, peers.etcd()))
        assert served == self.old or (served == REFUSED and (self.root / "data/proxy").exists())

    def check_repeat(self) -> None:
        assert read_served(self.launch_on_new_data()) == self.new


def make_scene(row: Row, make_cluster: Callable[..., Any], label: str) -> Scene:
    return (AdoptionScene if row.command == "adopt" else Scene)(row, make_cluster, label)
