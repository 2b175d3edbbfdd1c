# SPDX-License-Identifier: Apache-2.0
"""Damages one block of a table in the LMDB file of a stopped node."""

import struct

RECORDS_TABLE = 1
INDEX_TABLE = 6
PAGE_HEADER_BYTES = 16
NODE_HEADER_BYTES = 8
LEAF_PAGE = 2
OVERFLOW_NODE = 1
NO_PAGE = 2**64 - 1


class LmdbFile:
    """The parts of LMDB's layout that lead to the leaf pages. All positions are offsets in the file."""

    def __init__(self, path):
        self.data = bytearray(path.read_bytes())
        self.page_bytes = self.read("I", 40)

    def read(self, kind, offset):
        return struct.unpack_from(f"<{kind}", self.data, offset)[0]

    def list_nodes(self, page):
        pointers = range(page + PAGE_HEADER_BYTES, page + self.read("H", page + 12), 2)
        return [page + self.read("H", pointer) for pointer in pointers]

    def find_value(self, node):
        return node + NODE_HEADER_BYTES + self.read("H", node + 6)

    def list_leaves(self, number):
        if number == NO_PAGE:
            return []
        page = number * self.page_bytes
        if self.read("H", page + 10) & LEAF_PAGE:
            return [page]
        children = [int.from_bytes(self.data[node : node + 6], "little") for node in self.list_nodes(page)]
        return [leaf for child in children for leaf in self.list_leaves(child)]

    def list_table_leaves(self, table):
        newest_meta = max((0, self.page_bytes), key=lambda meta: self.read("Q", meta + 144))
        for page in self.list_leaves(self.read("Q", newest_meta + 128)):
            for node in self.list_nodes(page):
                value = self.find_value(node)
                if self.data[node + NODE_HEADER_BYTES : value] == b"%d" % table:
                    return self.list_leaves(self.read("Q", value + 40))
        return []


def zero_page(file, page, _random):
    file.data[page : page + file.page_bytes] = bytes(file.page_bytes)


def hide_last_entry(file, page, _random):
    struct.pack_into("<H", file.data, page + 12, file.read("H", page + 12) - 2)


def flip_value_bit(file, page, random):
    node = random.choice(file.list_nodes(page))
    value = file.find_value(node)
    if file.read("H", node + 4) & OVERFLOW_NODE:
        value = file.read("Q", value) * file.page_bytes + PAGE_HEADER_BYTES
    file.data[value + random.randrange(file.read("I", node))] ^= 1 << random.randrange(8)


def damage_table(node, table, random):
    """Returns a description of the damage, or None if the table is empty."""
    damage = random.choice((zero_page, hide_last_entry, hide_last_entry, flip_value_bit))
    (path,) = (node.data_dir / "storage").rglob("data.mdb")  # An encrypted store is in a subdirectory.
    file = LmdbFile(path)
    leaves = file.list_table_leaves(table)
    if not leaves:
        return None
    index = int(random.random() * len(leaves))
    damage(file, leaves[index], random)
    path.write_bytes(file.data)
    return f"{damage.__name__} in leaf {index + 1} of {len(leaves)} on {node.name}"
