# SPDX-License-Identifier: Apache-2.0
"""A model of the files that a power cut leaves. tests/integration/interruptions/README.md states its rules.

harness/disk.py cuts the power of a real ext4. Its journal commits all earlier changes of names with any fsync, so it
cannot show that the sync of a directory is missing.
"""

import contextlib
import dataclasses
import enum
import os
import pathlib
import shutil
import stat
import tempfile
from collections.abc import Iterator

from harness.file_kills import FileKiller
from harness.file_observer import FileObserver


class Loss(enum.Enum):
    NAMES_AND_CONTENTS = "names and contents"  # Everything is as of its last sync.
    CONTENTS = "contents"  # All changes of names have reached the disk, even without a sync.


@dataclasses.dataclass(frozen=True)
class Entry:
    """A file, a directory or a symbolic link of an image."""

    inode: int
    mode: int
    owner: tuple[int, int]
    content: bytes  # For a symbolic link, this is the target.
    modified_ns: int = dataclasses.field(compare=False)


type Image = dict[pathlib.PurePath, Entry]  # The paths are relative. A directory precedes its entries.


@dataclasses.dataclass(eq=False)
class Inode:
    descriptor: int  # It keeps the inode's number from being reused.
    modified_ns: int
    content: bytes = b""  # As of the last sync.
    synced_entries: dict[str, Inode] = dataclasses.field(default_factory=dict)
    live_entries: dict[str, Inode] = dataclasses.field(default_factory=dict)

    @property
    def path(self) -> pathlib.Path:
        return pathlib.Path(f"/proc/self/fd/{self.descriptor}")

    def has_type(self, file_type: int) -> bool:
        return stat.S_IFMT(os.fstat(self.descriptor).st_mode) == file_type

    def sync_content(self) -> None:
        if self.has_type(stat.S_IFREG):
            self.content, self.modified_ns = self.path.read_bytes(), os.fstat(self.descriptor).st_mtime_ns


class DiskModel:
    """Tracks what is durable below `root`. All that exists at its creation counts as durable."""

    def __init__(self, root: pathlib.Path) -> None:
        self._path = root
        # Keyway's markers record inode numbers, so an image reuses the real files. A link in this directory keeps each one.
        self._pool = pathlib.Path(tempfile.mkdtemp(dir=root.parent))
        self._inodes: dict[int, Inode] = {}
        self._live_names: dict[Inode, tuple[Inode, str]] = {}
        self._root = self._find_inode(root, os.O_DIRECTORY)
        self._scan_tree()
        for inode in self._inodes.values():
            inode.synced_entries = dict(inode.live_entries)
            inode.sync_content()

    def close(self) -> None:
        for inode in self._inodes.values():
            os.close(inode.descriptor)
        shutil.rmtree(self._pool)

    def apply_sync(self, descriptor: int | None) -> None:
        """Without a descriptor, the contents of all files become durable."""
        self._scan_tree()
        if descriptor is None:
            for inode in self._inodes.values():
                inode.sync_content()
            return
        inode = self._find_inode(pathlib.Path(f"/proc/self/fd/{descriptor}"), 0)
        inode.sync_content()
        for name in sorted(inode.synced_entries | inode.live_entries):
            self._sync_name(inode, name)

    def make_image(self, loss: Loss = Loss.NAMES_AND_CONTENTS) -> Image:
        def walk(directory: Inode, path: pathlib.PurePath) -> Iterator[tuple[pathlib.PurePath, Entry]]:
            entries = directory.live_entries if loss is Loss.CONTENTS else directory.synced_entries
            for name, inode in entries.items():
                status = os.fstat(inode.descriptor)
                owner = status.st_uid, status.st_gid
                yield (
                    path / name,
                    Entry(status.st_ino, status.st_mode, owner, inode.content, inode.modified_ns),
                )
                yield from walk(inode, path / name)

        if loss is Loss.CONTENTS:
            self._scan_tree()
        return dict(walk(self._root, pathlib.PurePath()))

    def write_image(self, image: Image) -> None:
        """Replaces all files below the root. The model can then only write other images."""
        for path in self._path.iterdir():
            shutil.rmtree(path) if path.is_dir(follow_symlinks=False) else path.unlink()
        for name, entry in image.items():
            path = self._path / name
            if stat.S_ISLNK(entry.mode):
                path.symlink_to(os.fsdecode(entry.content))
            elif stat.S_ISDIR(entry.mode):
                path.mkdir()
            else:
                path.hardlink_to(self._pool / str(entry.inode))
                path.chmod(0o600)
                path.write_bytes(entry.content)
                os.utime(path, ns=(entry.modified_ns, entry.modified_ns))
            os.lchown(path, *entry.owner)
            if not stat.S_ISLNK(entry.mode):
                path.chmod(stat.S_IMODE(entry.mode))

    def _find_inode(self, path: pathlib.Path, flags: int) -> Inode:
        descriptor = os.open(path, os.O_PATH | flags)
        status = os.fstat(descriptor)
        if status.st_ino in self._inodes:
            os.close(descriptor)
        else:
            target = os.readlink(b"", dir_fd=descriptor) if stat.S_ISLNK(status.st_mode) else b""
            self._inodes[status.st_ino] = Inode(descriptor, status.st_mtime_ns, target)
        return self._inodes[status.st_ino]

    def _scan_tree(self) -> None:
        """Another thread of the command can still be doing its operation, so this repeats until nothing has moved."""

        def scan(directory: Inode, names: dict[Inode, tuple[Inode, str]]) -> dict[Inode, tuple[Inode, str]]:
            directory.live_entries = {}
            for path in sorted(directory.path.iterdir()):
                with contextlib.suppress(FileNotFoundError):
                    inode = self._find_inode(path, os.O_NOFOLLOW)
                    if inode.has_type(stat.S_IFDIR):
                        scan(inode, names)
                    elif inode.has_type(stat.S_IFREG) and inode not in self._live_names:
                        with contextlib.suppress(FileExistsError):
                            os.link(
                                inode.path, self._pool / str(inode.path.stat().st_ino), follow_symlinks=True
                            )
                    directory.live_entries[path.name] = inode
                    names[inode] = directory, path.name
            return names

        while (names := scan(self._root, {})) != self._live_names:
            self._live_names = names

    def _sync_name(self, directory: Inode, name: str) -> None:
        """A rename is atomic: it never leaves a file without a name, or a directory with two."""
        inode, displaced = directory.live_entries.get(name), directory.synced_entries.pop(name, None)
        if inode is not None:
            directory.synced_entries[name] = inode
        if inode is displaced:
            return
        if inode is not None and inode.has_type(stat.S_IFDIR):
            for other in self._inodes.values():
                for old_name, old in list(other.synced_entries.items()):
                    if old is inode and (other, old_name) != (directory, name):
                        del other.synced_entries[old_name]
                        self._sync_live_path(inode)
        if displaced is not None:
            self._sync_live_path(displaced)

    def _sync_live_path(self, inode: Inode) -> None:
        while inode in self._live_names:
            inode, name = self._live_names[inode]
            self._sync_name(inode, name)


@dataclasses.dataclass(frozen=True)
class PowerCut:
    operations: list[str]  # The power fails just before the last one.
    loss: Loss
    image: Image

    def __str__(self) -> str:
        return f"a loss of {self.loss.value} at {len(self.operations)}: {self.operations[-1:]}"


class PowerCutRecorder(FileObserver):
    """Collects the results of a power cut at each operation, from a single run of the command."""

    def __init__(self, killer: FileKiller, disk: DiskModel) -> None:
        super().__init__(killer)
        self._disk = disk
        self.cuts: list[PowerCut] = []

    def handle_operation(self) -> None:
        """Of several cuts with the same image, only the last is kept. The rules demand the most of that one."""
        for loss in reversed(Loss):
            image = self._disk.make_image(loss)
            self.cuts = [cut for cut in self.cuts if cut.image != image]
            self.cuts.append(PowerCut(list(self.operations), loss, image))

    def handle_sync(self, descriptor: int | None) -> None:
        self._disk.apply_sync(descriptor)
