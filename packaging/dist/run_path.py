# SPDX-License-Identifier: Apache-2.0
"""Gives a linked library the run path $ORIGIN, so that it finds the libraries in its own directory.

The string table and the dynamic section cannot grow in place. As patchelf does, this module appends a loadable segment:

    | program headers, with one for this segment | dynamic section, with DT_RPATH | strings, with "$ORIGIN" |

Unlike DT_RUNPATH, DT_RPATH also applies to the libraries' own dependencies, and precedes the program's run path.
The file must be 64-bit little-endian ELF. Strip it first, because strip may damage the result.

Source: System V ABI, chapters "Program Header" and "Dynamic Section".
"""

import struct
from pathlib import Path
from typing import NamedTuple

SEGMENT = struct.Struct("<IIQQQQQQ")
ENTRY = struct.Struct("<qQ")
PT_LOAD, PT_DYNAMIC, PT_PHDR = 1, 2, 6
DT_NULL, DT_STRTAB, DT_STRSZ, DT_RPATH, DT_RUNPATH = 0, 5, 10, 15, 29
SHT_STRTAB, SHT_DYNAMIC = 3, 6
READ_AND_WRITE = 6
PAGE_BYTES_MAX = 1 << 16


class Segment(NamedTuple):
    kind: int
    flags: int
    offset: int
    address: int
    physical_address: int
    file_bytes: int
    memory_bytes: int
    alignment: int


def round_up_to_page(number: int) -> int:
    return -(-number // PAGE_BYTES_MAX) * PAGE_BYTES_MAX


def move_section(data: bytearray, kind: int, old_address: int, new: Segment) -> None:
    """Updates a section header. The dynamic linker ignores it, but readelf and debuggers use it."""
    (table,), (header_bytes, count) = struct.unpack_from("<Q", data, 40), struct.unpack_from("<HH", data, 58)
    for header in (table + header_bytes * index for index in range(count)):
        if struct.unpack_from("<4xI8xQ", data, header) == (kind, old_address):
            struct.pack_into("<QQQ", data, header + 16, new.address, new.offset, new.file_bytes)


def set_to_origin(file: Path) -> None:
    data = bytearray(file.read_bytes())
    (table,), (count,) = struct.unpack_from("<Q", data, 32), struct.unpack_from("<H", data, 56)
    segments = [Segment(*SEGMENT.unpack_from(data, table + SEGMENT.size * index)) for index in range(count)]
    loads = [one for one in segments if one.kind == PT_LOAD]
    dynamic = next(one for one in segments if one.kind == PT_DYNAMIC)
    entries = list(ENTRY.iter_unpack(data[dynamic.offset : dynamic.offset + dynamic.file_bytes]))
    entries = entries[: [tag for tag, _ in entries].index(DT_NULL)]
    old_address, old_bytes = dict(entries)[DT_STRTAB], dict(entries)[DT_STRSZ]
    home = next(one for one in loads if 0 <= old_address - one.address < one.file_bytes)
    strings = data[home.offset + old_address - home.address :][:old_bytes] + b"$ORIGIN\0"
    entries = [entry for entry in entries if entry[0] not in (DT_RPATH, DT_RUNPATH)]
    entries += [(DT_RPATH, old_bytes), (DT_NULL, 0)]

    offset = round_up_to_page(len(data))
    address = round_up_to_page(max(one.address + one.memory_bytes for one in loads))

    def place(kind: int, start: int, size: int, alignment: int = 8) -> Segment:
        at = address + start
        return Segment(kind, READ_AND_WRITE, offset + start, at, at, size, size, alignment)

    headers = place(PT_PHDR, 0, SEGMENT.size * (count + 1))
    new_dynamic = place(PT_DYNAMIC, headers.file_bytes, ENTRY.size * len(entries))
    new_strings = place(0, headers.file_bytes + new_dynamic.file_bytes, len(strings))
    whole = place(PT_LOAD, 0, new_strings.offset + len(strings) - offset, loads[-1].alignment)
    segments = [{PT_PHDR: headers, PT_DYNAMIC: new_dynamic}.get(one.kind, one) for one in segments]
    segments.insert(segments.index(loads[-1]) + 1, whole)
    values = {DT_STRTAB: new_strings.address, DT_STRSZ: len(strings)}

    move_section(data, SHT_DYNAMIC, dynamic.address, new_dynamic)
    move_section(data, SHT_STRTAB, old_address, new_strings)
    struct.pack_into("<Q", data, 32, offset)
    struct.pack_into("<H", data, 56, count + 1)
    data = data.ljust(offset, b"\0") + b"".join(SEGMENT.pack(*one) for one in segments)
    data += b"".join(ENTRY.pack(tag, values.get(tag, value)) for tag, value in entries)
    file.write_bytes(data + strings)
