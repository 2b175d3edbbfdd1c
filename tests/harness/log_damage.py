# SPDX-License-Identifier: Apache-2.0
"""Finds and damages records in the segments of a stopped member's log."""

import os
import shutil
import struct

HEADER_BYTES, RECORD_BYTES = 4096, 64
ENTRY, LAST = 1, 6


def records(path):
    """(offset, type, sequence of its flush, data bytes) of a log-segmented segment, up to its end."""
    bytes_ = path.read_bytes()
    offset = HEADER_BYTES
    while offset + RECORD_BYTES <= len(bytes_):
        kind, _, sequence = struct.unpack_from("<IIQ", bytes_, offset + 8)
        if not ENTRY <= kind <= LAST:
            return
        data_bytes = struct.unpack_from("<I", bytes_, offset + 48)[0] if kind == ENTRY else 0
        yield offset, kind, sequence, data_bytes
        offset += RECORD_BYTES + (data_bytes + 7) // 8 * 8


def flip(path, offset):
    with open(path, "r+b") as segment:
        segment.seek(offset)
        byte = segment.read(1)[0]
        segment.seek(offset)
        segment.write(bytes([byte ^ 0x10]))


def save_store(node):
    """Copies the store of an idle member. Returns a function that puts the copy back after a kill.

    Only the log then has the later writes, however often the store was flushed meanwhile.
    """
    store, copy = node.data_dir / "storage", node.directory / "saved-storage"
    node.client.hash_kv()  # This waits for the store.
    node.pause()
    os.waitid(os.P_PID, node.pid, os.WSTOPPED)
    shutil.copytree(store, copy)
    node.resume()

    def restore():
        shutil.rmtree(store)
        copy.rename(store)

    return restore


def damage_entry(node, recent):
    """Flips a bit in an entry's data: of the third newest flush with entries, or of one long before."""
    path = sorted((node.data_dir / "log").glob("log-*.seg"))
    found = [(segment, *each) for segment in path for each in records(segment)]
    entries = [each for each in found if each[2] == ENTRY and each[4] > 8]
    flushes = sorted({each[3] for each in entries})
    damaged = flushes[-3] if recent else flushes[20]
    segment, offset, *_ = next(each for each in entries if each[3] == damaged)
    flip(segment, offset + RECORD_BYTES + 4)
    return segment.name, offset
