#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""promise.py names each kind of break, and lets additions through: headers are changed after a release."""
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

import sdk_history

HERE = pathlib.Path(__file__).resolve().parent
MINOR = int(re.search(r"KW_ABI_MINOR (\d+)", (HERE.parents[2] / "sdk/include/keyway/abi.h").read_text())[1])

# (header, text, what comes in its place, what is said of it)
BREAKS = [
    ("host.h", "  uint64_t (*wall_ns)", "  uint64_t more;\n  uint64_t (*wall_ns)", "kw_clock: .*offset"),
    ("kv_store.h", "size_t op_count, kw_error", "uint32_t op_count, kw_error", "kw_kv_store: type .*write"),
    ("kv_store.h", "} kw_kv_pair;", "  uint64_t more;\n} kw_kv_pair;", "kw_kv_pair: .*begin with its size"),
    ("kernel.h", "  uintptr_t kernel[4];", "  uintptr_t kernel[5];", "kw_range_request: .*offset changed"),
    ("kernel.h", "  int64_t revision; /* for", "  uint64_t revision; /* for", "kw_reply: type .*revision"),
    ("kernel.h", "KW_WATCH_CANCELED = 4", "KW_WATCH_CANCELED = 9", "KW_WATCH_CANCELED' from value"),
    ("kernel.h", "{ KW_ALARM_GET = 0, ", "{ ", "KW_ALARM_GET: is gone"),
    ("kernel.h", "uint64_t new_member_id;", "uint64_t fresh_member_id;", "name of 'kw_reply::new_member_id'"),
    ("observer.h", "  KW_AT_END", "  KW_AT_MORE,\n  KW_AT_END", "kw_observed: type .*at_ns"),
    ("host.h", '"keyway.clock/1"', '"keyway.clock/2"', 'KW_CLOCK: was "keyway.clock/1"'),
    ("kv_store.h", "#define KW_KV_TABLE_COUNT", "#define KW_KV_TABLES", "KW_KV_TABLE_COUNT: .* is gone"),
]  # fmt: skip
ADDITIONS = [
    ("host.h", "} kw_identity;", "  uint64_t more;\n} kw_identity;", "kw_identity: 'uint64_t more'"),
    ("kernel.h", "GROUP_PROGRESS = 5", "GROUP_PROGRESS = 5, KW_WATCH_MORE = 6", "KW_WATCH_MORE"),
    ("host.h", "#define KW_CLOCK ", '#define KW_MORE "keyway.more/1"\n#define KW_CLOCK ', "KW_MORE: is new"),
    ("abi.h", "/* Result codes", "enum { KW_MORE_FIRST = 0 };\n/* Result codes", "KW_MORE_FIRST: is new"),
    ("host.h", "typedef struct kw_clock {", "typedef struct kw_more {\n  uint64_t more;\n} kw_more;\n"
     "typedef struct kw_clock {", "kw_more: is new"),
]  # fmt: skip


class Promise(unittest.TestCase):
    def setUp(self):
        """A tree of its own, whose headers are released as they are."""
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.sdk = pathlib.Path(folder.name) / "sdk"
        for part in ("include", "cpp", "rust", "templates", "examples"):
            shutil.copytree(HERE.parents[2] / "sdk" / part, self.sdk / part)
        (self.sdk.parent / "tests/abi/promise").mkdir(parents=True)
        for script in ("promise.py", "sdk_history.py"):
            shutil.copy(HERE / script, self.sdk.parent / "tests/abi/promise")
        for words in (["init", "-q"], ["add", "sdk"]):
            subprocess.run(["git", *words], cwd=self.sdk.parent, check=True)
        self.assertEqual(self.run_it("--release"), (0, ""))

    def run_history(self, *words):
        return self.run_it(*words, script="sdk_history.py")

    def run_it(self, *options, script="promise.py"):
        command = [sys.executable, self.sdk.parent / "tests/abi/promise" / script, *options]
        done = subprocess.run(command, capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr

    def change(self, header, text, other):
        path = self.sdk / "include" / "keyway" / header
        before = path.read_text()
        self.assertTrue(text in before, f"{header} has no {text}")
        path.write_text(before.replace(text, other, 1))
        self.assertEqual(self.run_history("freeze"), (0, ""))

    def test_what_breaks_plugins_is_named(self):
        original = self.sdk / "include"
        for header, text, other, said in BREAKS:
            with self.subTest(text=text, other=other):
                shutil.copytree(HERE.parents[2] / "sdk" / "include", original, dirs_exist_ok=True)
                self.change(header, text, other)
                code, output = self.run_it()
                self.assertEqual(code, 1, output)
                self.assertRegex(output, f"breaks plugins built for ABI 1.{MINOR}: .*{said}")

    def test_additions_need_a_higher_minor_version(self):
        for header, text, other, _ in ADDITIONS:
            self.change(header, text, other)
        code, output = self.run_it()
        self.assertEqual(code, 1, output)
        self.assertNotIn("breaks", output)
        for *_, said in ADDITIONS:
            self.assertRegex(output, f"is new since ABI 1.{MINOR}: .*{said}")

        self.change("abi.h", f"#define KW_ABI_MINOR {MINOR}", f"#define KW_ABI_MINOR {MINOR + 1}")
        self.assertEqual(self.run_it(), (0, f"goes on working: 1.{MINOR}\n"))

    def test_a_release_keeps_what_its_plugins_are_built_from(self):
        shutil.rmtree(self.sdk / "examples")
        self.assertEqual(self.run_history("freeze"), (0, ""))
        shutil.rmtree(self.sdk.parent / ".git")
        kept = self.sdk.parent / "kept"
        self.assertEqual(self.run_history("checkout", f"1.{MINOR}", kept), (0, ""))
        for source in ("include/keyway/abi.h", "cpp/keyway/plugin.hpp", "rust/keyway/Cargo.toml",
                       "templates/log/cpp/@NAME@.cc", "examples/storage-memory/memory.c"):  # fmt: skip
            self.assertTrue((kept / source).is_file(), source)

    def test_an_edit_cannot_change_a_release(self):
        helper = self.sdk / "cpp/keyway/plugin.hpp"
        released = helper.read_text()
        helper.write_text("edited")
        self.assertIn("sdk/cpp/keyway/plugin.hpp has changed", self.run_history("check")[1])
        self.assertEqual(self.run_history("checkout", f"1.{MINOR}", self.sdk.parent / "kept")[0], 1)

        self.assertEqual(self.run_history("freeze"), (0, ""))
        self.assertEqual(self.run_history("check"), (0, ""))
        archive = self.sdk.parent / "tests/abi/history/files.tar.xz"
        ((name, content),) = sdk_history.read_archive(archive).items()
        self.assertEqual(content.decode(), released)
        packed = archive.read_bytes()
        archive.unlink()
        self.assertEqual(self.run_history("freeze"), (0, ""))
        self.assertEqual(archive.read_bytes(), packed)
        sdk_history.write_archive({name: b"edited too"}, archive)
        self.assertIn("sdk/cpp/keyway/plugin.hpp has changed", self.run_history("check")[1])

        helper.write_text(released)
        self.assertIn("plugin.hpp is not needed", self.run_history("check")[1])

    def test_a_release_is_never_recorded_anew(self):
        self.assertEqual(self.run_it("--record"), (1, f"ABI 1.{MINOR} is released: it never changes\n"))


unittest.main()
