# SPDX-License-Identifier: Apache-2.0
"""Changes values in a stopped member's store, with or without repairing the checksums."""

import contextlib
import struct

import lmdb

from harness.cluster import wait_until

NEEDLE = b"needle-" + b"0123456789abcdef" * 20
# A member rests for 50 times the duration of its previous scrub, which includes any pause of the process.
SCRUB_WAIT_S = 240


def flip(directory, needle):
    """Changes one byte in the middle of every copy of `needle` in the files, behind the engine's back."""
    flipped = 0
    for path in directory.rglob("*"):
        if not path.is_file():
            continue
        # A running RocksDB deletes files.
        with contextlib.suppress(FileNotFoundError), open(path, "r+b") as file:
            data = file.read()
            at = data.find(needle)
            while at >= 0:
                file.seek(at + len(needle) // 2)
                file.write(bytes([data[at + len(needle) // 2] ^ 1]))
                flipped += 1
                at = data.find(needle, at + 1)
    return flipped


def start(cluster):
    """The values must lie in the files as they are. (At [check] level full the host would find first that
    the engine does not give back what was written.)"""
    for node in cluster:
        if node.storage == "rocksdb":
            node.storage_options = ['compression = "none"']
    return cluster.start()


def put_needle(cluster, keys=200):
    """Keys of which every one has the needle in its value, and history in the log beyond them."""
    client = cluster.leader().client
    for index in range(keys):
        client.put(b"hay/%05d" % index, NEEDLE + b"%05d" % index)
    revision = client.revision()
    for node in cluster:
        wait_until(f"{node.name} has it stored", lambda n=node: n.client.hash_kv(revision).hash)
    return revision


MASK = (1 << 64) - 1
TABLE = [0] * 256
for byte in range(256):
    value = byte
    for _ in range(8):
        value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    TABLE[byte] = value


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def mix(x):
    x = (x ^ x >> 33) * 0xFF51AFD7ED558CCD & MASK
    x = (x ^ x >> 33) * 0xC4CEB9FE1A85EC53 & MASK
    return x ^ x >> 33


def item_hash(table, key, value):
    """kernel/state/state_digest.h, HashOf."""
    words = struct.unpack("<2Q", key.ljust(16, b"\0"))
    state = mix((words[0] + table * 0x9E3779B97F4A7C15) & MASK)
    state = mix(state ^ words[1])
    return mix(state ^ (crc32c(value) << 8 | len(key)))


def forge(data_dir):
    """Changes one record, and the digest in the store with it, so that the store agrees with itself."""
    directory = next(data_dir.rglob("data.mdb")).parent
    with lmdb.open(str(directory), max_dbs=8, map_size=1 << 30) as environment:
        meta = environment.open_db(b"0")
        revisions = environment.open_db(b"1")
        with environment.begin(write=True) as transaction:
            key, record = next(pair for pair in transaction.cursor(db=revisions) if NEEDLE in pair[1])
            # Behind the record lie its checksum and one of all but the value: kernel/mvcc/record.h.
            record, rest = record[:-8], record[-4:]
            changed = record.replace(b"needle", b"nettle")
            transaction.put(key, changed + struct.pack("<I", crc32c(changed)) + rest, db=revisions)
            # Bytes 41 to 48 are the digest, and it ends with a checksum: kernel/state/store_format.cc.
            applied = transaction.get(b"applied", db=meta)
            digest = struct.unpack("<Q", applied[41:49])[0]
            digest += item_hash(1, key, changed) - item_hash(1, key, record)
            applied = applied[:41] + struct.pack("<Q", digest & MASK) + applied[49:-4]
            applied += struct.pack("<I", crc32c(applied))
            transaction.put(b"applied", applied, db=meta)
