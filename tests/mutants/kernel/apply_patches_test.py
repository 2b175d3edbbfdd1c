# SPDX-License-Identifier: Apache-2.0
"""Checks that a hunk is applied at its only match, or not at all."""

import unittest

from apply_patches import PatchError, apply_hunks, parse_patch


def apply(hunks: str, text: str, file: str = "a.cc") -> str:
    return apply_hunks(parse_patch("x.patch", f"A comment.\n--- a/{file}\n+++ b/{file}\n{hunks}"), text)


class Hunks(unittest.TestCase):
    def test_line_numbers_are_ignored(self) -> None:
        self.assertEqual(apply("@@ -90,1 +90,1 @@\n a\n\n-b\n+B\n", "b\na\n\nb\nc\n"), "b\na\n\nB\nc\n")

    def test_hunks_may_share_context(self) -> None:
        self.assertEqual(apply("@@\n a\n-b\n+B\n@@\n-a\n+A\n b\n+c\n", "a\nb\n"), "A\nB\nc\n")

    def test_an_ambiguous_hunk_is_refused(self) -> None:
        with self.assertRaisesRegex(PatchError, "x.patch:4: .* 2 places"):
            apply("@@ -1,1 +1,2 @@\n a\n+b\n", "a\na\n")

    def test_changed_context_is_refused(self) -> None:
        with self.assertRaisesRegex(PatchError, "no such line: a"):
            apply("@@\n a\n-b\n+B\n", "aa\nb\n")

    def test_two_changes_of_one_line_are_refused(self) -> None:
        with self.assertRaisesRegex(PatchError, "same line"):
            apply("@@\n-a\n+b\n@@\n-a\n+c\n", "a\n")

    def test_a_line_without_a_prefix_is_refused(self) -> None:
        with self.assertRaisesRegex(PatchError, "x.patch:5"):
            apply("@@\na\n+b\n", "a\n")

    def test_a_header_cannot_be_patched(self) -> None:
        with self.assertRaisesRegex(PatchError, r"\.cc file"):
            apply("@@\n-a\n+b\n", "a\n", "a.h")


if __name__ == "__main__":
    unittest.main()
