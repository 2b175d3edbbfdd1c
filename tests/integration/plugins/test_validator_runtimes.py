# SPDX-License-Identifier: Apache-2.0
"""`plugin test` and `dist build` on plugins that act like a Go library: they have a thread, or bypass the C library."""

import json
import pathlib
import subprocess
import tomllib
from xml.etree import ElementTree

import pytest

from harness import paths
from harness.ctl import run_keywayctl
from harness.distribution import run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("keyway_only"),
    pytest.mark.skipif(bool(paths.SANITIZED), reason="plugins of others are not built with sanitizers"),
]

# Each start locks a directory, and here needs a thread for that which only the loading process has.
RUNTIME_THREAD = """
#include <pthread.h>
#include <semaphore.h>
static sem_t asked, answered;
static void *run(void *unused) {
  for (;;) if (sem_wait(&asked) == 0) sem_post(&answered);
}
__attribute__((constructor)) static void begin(void) {
  pthread_t thread;
  sem_init(&asked, 0, 0), sem_init(&answered, 0, 0);
  pthread_create(&thread, NULL, run, NULL);
}
int __real_flock(int file, int how);
int __wrap_flock(int file, int how) {
  sem_post(&asked);
  while (sem_wait(&answered) != 0) continue;
  return __real_flock(file, how);
}
"""
RAW_SYNCS = """
#include <sys/syscall.h>
long syscall(long number, ...);
int __wrap_fsync(int file) { return (int)syscall(SYS_fsync, file); }
int __wrap_fdatasync(int file) { return (int)syscall(SYS_fdatasync, file); }
"""
DAMAGE_TEST = "KvStoreDamage.ReportsUnreadableBlocks"
SYNC_TESTS = {
    "storage": ["KvStorePowerCut.KeepsSmallBatches", "KvStoreDamage.ReportsAFailedSync"],
    "log": ["LogStoreCrash.KeepsWhatItCompletedOverAPowerCut"],
}


def compile_template(folder: pathlib.Path, template: str, more: str = "", *wrapped: str) -> pathlib.Path:
    run_keywayctl("plugin", "new", template, "mine", "--lang=c", cwd=folder)
    source, library = folder / "mine/mine.c", folder / "mine.so"
    source.write_text(source.read_text() + more)
    flags = [f"-I{paths.BUILD}/include", f"-Wl,--version-script={paths.ROOT}/cmake/plugin.version"]
    flags += ["-shared", "-fPIC", "-pthread", *(f"-Wl,--wrap={function}" for function in wrapped)]
    subprocess.run(["gcc", *flags, str(source), "-o", str(library)], check=True)
    return library


@pytest.mark.parametrize(
    ("template", "tests"),
    [
        ("storage", ["KvStore.Leaves*", "KvStoreCrash.*", "*.ReportsAFailedSync", "Cluster.Restores*"]),
        ("log", ["LogStoreCrash.*", "LogStore.AnswersAsTheShippedLog"]),
    ],
)
def test_a_library_with_a_thread_of_its_own_passes(
    tmp_path: pathlib.Path, template: str, tests: list[str]
) -> None:
    library = compile_template(tmp_path, template, RUNTIME_THREAD, "flock")
    words = ["--cluster", "--json", "--seed=1", *(f"--only={test}" for test in tests)]

    results = json.loads(run_keywayctl("plugin", "test", library, *words, code=None).stdout)["tests"]

    assert len(results) >= len(tests) and {test["verdict"] for test in results} == {"passed"}, results


@pytest.mark.parametrize("template", SYNC_TESTS)
def test_a_plugin_whose_syncs_are_invisible_does_not_pass(tmp_path: pathlib.Path, template: str) -> None:
    library = compile_template(tmp_path, template, RAW_SYNCS, "fsync", "fdatasync")
    tests = SYNC_TESTS[template]
    words = [f"--junit={tmp_path}/junit.xml", *(f"--only={test}" for test in tests)]

    report = run_keywayctl("plugin", "test", library, *words, code=1).stdout

    assert all(f"not checked {test} " in report for test in tests), report
    assert f"0 passed, 0 failed, 0 skipped, {len(tests)} not checked" in report
    assert "error: durability was not checked" in report
    assert ElementTree.parse(tmp_path / "junit.xml").getroot().get("failures") == str(len(tests))


def test_an_engine_that_reads_through_stdio_is_accepted_without_that_check(tmp_path: pathlib.Path) -> None:
    library = compile_template(tmp_path, "storage")
    words = [f"--junit={tmp_path}/junit.xml", f"--only={DAMAGE_TEST}"]

    report = run_keywayctl("plugin", "test", library, *words).stdout

    assert (
        f"not checked {DAMAGE_TEST} " in report and "0 passed, 0 failed, 0 skipped, 1 not checked" in report
    )
    assert ElementTree.parse(tmp_path / "junit.xml").getroot().get("skipped") == "1"


@pytest.mark.parametrize(
    ("default", "of_mine", "of_log"),
    [("quick", 'conformance = "off"', ""), ("off", "", 'conformance = "quick"')],
)
def test_a_distribution_takes_the_conformance_of_each_plugin(
    tmp_path: pathlib.Path, default: str, of_mine: str, of_log: str
) -> None:
    # The validator refuses a plugin that changes the umask.
    more = "#include <sys/stat.h>\n__attribute__((constructor)) static void begin(void) { umask(0); }"
    library = compile_template(tmp_path, "storage", more)
    (tmp_path / "keyway.toml").write_text(
        'node.name = "a"\ncluster.members.a = "http://127.0.0.1:2380"\nstorage.plugin = "mine"\ncheck.level = "off"\n'
    )
    (tmp_path / "dist.toml").write_text(
        f'[dist]\nname = "mine"\nversion = "1"\nprograms = ["keywayd"]\n'
        f'[checks]\nconformance = "{default}"\nsmoke = false\n'
        f'[[plugin]]\nid = "mine"\nfile = "{library.name}"\n{of_mine}\n[[plugin]]\nid = "log-segmented"\n{of_log}\n'
    )

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    assert code == 0, text
    assert 'the conformance of mine, because conformance is "off"' in text.partition("Not verified:")[2]
    verdicts = [plugin["verdict"] for plugin in tomllib.loads((tmp_path / "dist.lock").read_text())["plugin"]]
    assert verdicts[0] == "checked" and verdicts[1].startswith("quick: ")
