# SPDX-License-Identifier: Apache-2.0
"""Finds the pages of one tree in a stopped member's LMDB file. plugins/storage-lmdb/file_check.h has the layout.

A search for a value's bytes is not enough to find its page: LMDB reuses page buffers, so the unused middle of any
other page may hold an old copy.
"""

import struct

RECORDS, CHECKPOINT = 1, 6  # Tables of the store.


class LmdbFile:
    """Pages are named by their byte offsets. Changes to `data` take effect with save()."""

    def __init__(self, node):
        self.path = next((node.data_dir / "storage").rglob("data.mdb"))
        self.data = bytearray(self.path.read_bytes())
        self.page_bytes = self._read("<I", 40)
        self._meta = max((0, self.page_bytes), key=lambda page: self._read("<Q", page + 144))

    def save(self):
        self.path.write_bytes(self.data)

    def count_unwritten_pages(self, count):
        """Lets the file end before its last page, as LMDB does if it frees new pages without writing them."""
        struct.pack_into("<Q", self.data, self._meta + 136, len(self.data) // self.page_bytes - 1 + count)

    def find_leaves(self, table):
        for page in self._walk(self._read("<Q", self._meta + 128)):
            for node in self._list_nodes(page):
                if self.data[node + 6 : node + 9] == b"\1\0%d" % table:
                    return self._walk(self._read("<Q", node + 9 + 40))
        raise AssertionError(f"{self.path} has no table {table}")

    def find_free_list_leaves(self):
        return self._walk(self._read("<Q", self._meta + 80))

    def find_record_page(self, needle):
        """Returns the leaf that has a record with `needle` in it."""
        for page in self.find_leaves(RECORDS):
            if needle in self.data[page + self._read("<H", page + 14) : page + self.page_bytes]:
                return page
        raise AssertionError(f"no record has {needle}")

    def zero_page(self, page):
        self.data[page : page + self.page_bytes] = bytes(self.page_bytes)

    def lose_last_record_of_a_revision(self):
        """Hides the second record of some transaction of two puts, and returns its revision."""
        for page in self.find_leaves(RECORDS):
            revision, sub = struct.unpack_from(">QI", self.data, self._list_nodes(page)[-1] + 8)
            if sub == 1:
                struct.pack_into("<H", self.data, page + 12, self._read("<H", page + 12) - 2)
                return revision
        raise AssertionError("no page ends with the second record of a transaction")

    def _read(self, layout, offset):
        return struct.unpack_from(layout, self.data, offset)[0]

    def _list_nodes(self, page):
        count = (self._read("<H", page + 12) - 16) // 2
        return [page + offset for offset in struct.unpack_from(f"<{count}H", self.data, page + 16)]

    def _walk(self, number):
        page = number * self.page_bytes
        if self._read("<H", page + 10) & 2:
            return [page]
        children = [int.from_bytes(self.data[node : node + 6], "little") for node in self._list_nodes(page)]
        return [leaf for child in children for leaf in self._walk(child)]
