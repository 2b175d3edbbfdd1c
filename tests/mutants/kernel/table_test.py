# SPDX-License-Identifier: Apache-2.0
"""Checks that mutant.h, the patches, the product and mutants.md agree, without building anything."""

import re
import unittest
from collections.abc import Iterable
from pathlib import Path

import apply_patches

FOLDER = Path(__file__).resolve().parent
ROOT = FOLDER.parents[2]
ADVICE = "run `make mutants` and commit mutants.md"
GUIDE = "See tests/mutants/kernel/README.md."


def read_code(paths: Iterable[Path]) -> str:
    """Returns the files' text without comment lines and line continuations."""
    return re.sub(r"^ *//.*|\\\n", "", "\n".join(path.read_text() for path in paths), flags=re.M)


HEADER = read_code([FOLDER / "mutant.h"])
DECLARED = re.findall(r'X\((k\w+),\s*"([\w-]+)",((?:\s*"[^"]*")+)\)', HEADER)
NAMES = {constant: name for constant, name, _ in DECLARED}
ROWS = re.findall(r"^\| `([\w-]+)` \| (.*?) \| (.*?) \| (\S+) \|", (FOLDER / "mutants.md").read_text(), re.M)
DEFECTS = re.findall(r'\{mutant::(k\w+),\s*"([\w.]+)"\}', read_code([FOLDER / "defects.cc"]))


class Table(unittest.TestCase):
    def test_each_mutant_has_a_row_with_its_description(self) -> None:
        declared = [(name, "".join(re.findall(r'"([^"]*)"', text))) for _, name, text in DECLARED]
        self.assertGreater(len(declared), 100)
        self.assertCountEqual([row[:2] for row in ROWS], declared, ADVICE)

    def test_the_patches_apply_and_have_a_switch_for_each_mutant(self) -> None:
        code = re.sub(r"//.*", "", "".join(apply_patches.patch_product().values()))
        switches = set(re.findall(r"mutant::(k\w+)", code))
        self.assertEqual(switches, set(NAMES), f"mutant.h and patches/ must name the same mutants. {GUIDE}")

    def test_a_hunk_keeps_the_names_and_numbers_of_the_lines_that_it_replaces(self) -> None:
        """This finds most hunks whose `-` lines were refreshed without their `+` lines."""
        for patch in (FOLDER / "patches").glob("*.patch"):
            for hunk in apply_patches.parse_patch(patch.name, patch.read_text()):
                old, new = (
                    {
                        word
                        for line in hunk.lines
                        if line[0] == sign
                        for word in re.findall(r"\w+|[<>=!]=", line)
                    }
                    for sign in "-+"
                )
                # A switch may replace `false`, or change a local constant.
                self.assertEqual(old - new - {"const", "false"}, set(), f"{hunk.origin}. {GUIDE}")

    def test_the_product_has_no_switch(self) -> None:
        with_switch = [
            str(path.relative_to(ROOT))
            for folder in ("kernel", "host", "lib", "plugins", "tools")
            for path in (ROOT / folder).rglob("*")
            if path.suffix in (".cc", ".h", ".hpp")
            and re.search(r"mutant::|mutant\.h|KEYWAY_MUTANTS", path.read_text())
        ]
        self.assertEqual(with_switch, [], f"move these files' switches into a patch. {GUIDE}")

    def test_each_mutant_was_caught_by_a_seed_or_by_its_test(self) -> None:
        without_seed = [(name, finder) for name, _, finder, seed in ROWS if not seed.isdigit()]
        with_test = [(NAMES[constant], f"the test {test}") for constant, test in DEFECTS]
        self.assertCountEqual(without_seed, with_test, ADVICE)

    def test_the_named_tests_are_compiled_with_the_mutants(self) -> None:
        folders = {"world": ROOT / "tests/sim/world", "CMAKE_SOURCE_DIR": ROOT}
        sources = re.findall(r"\$\{(\w+)\}/(\S+\.cc)", (FOLDER / "CMakeLists.txt").read_text())
        code = read_code(folders[variable] / name for variable, name in sources)
        compiled = {".".join(test) for test in re.findall(r"TEST(?:_F)?\((\w+),\s*(\w+)\)", code)}
        self.assertEqual({test for _, test in DEFECTS} - compiled, set())


if __name__ == "__main__":
    unittest.main()
