# SPDX-License-Identifier: Apache-2.0
"""`keywayctl plugin test` accepts correct plugins whose design differs from the templates."""

import json
import subprocess

import pytest

from harness import paths
from harness.ctl import run_keywayctl

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("keyway_only"),
    pytest.mark.skipif(bool(paths.SANITIZED), reason="plugins of others are not built with sanitizers"),
]

# The engine adds STEP bytes to a second file in each sync, and takes any other size for damage.
PAGES = """
static int32_t use_pages(const char *directory, int grows, kw_error *error) {
  static const char zeros[STEP];
  char path[4096];
  snprintf(path, sizeof path, "%s/pages", directory);
  const int file = open(path, O_RDWR | O_CLOEXEC | (grows ? O_CREAT : 0), 0600);
  if (file < 0) return KW_OK;
  const off_t bytes = lseek(file, 0, SEEK_END);
  const int has_failed = grows && ((GROW) != 0 || fsync(file) != 0);
  close(file);
  if (has_failed) return kw_fail(error, KW_INTERNAL, "cannot add a page");
  return bytes % STEP == 0 ? KW_OK : kw_fail(error, KW_DATA_LOSS, "the file has a size that it never had");
}
"""

CHAINED = """
#include <stdlib.h>
#include <string.h>
#include "keyway/authenticator.h"
#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"
static int32_t authenticate(kw_plugin *plugin, const kw_evidence *evidence, kw_principal *out, kw_completion *done) {
  return kw_refuse(done, KW_NOT_FOUND, "no_identity: no known SPIFFE ID");
}
static int32_t tls(kw_plugin *plugin, const char *role, kw_tls **out, kw_error *error) { return *out = NULL, KW_OK; }
static const kw_authenticator TABLE = {sizeof TABLE, KW_KNOWS(KW_EVIDENCE_X509) | KW_AUTH_CHAINS, authenticate, tls};
static int32_t start(kw_plugin *plugin, kw_error *error) { return KW_OK; }
static void stop(kw_plugin *plugin) {}
static void destroy(kw_plugin *plugin) { free(plugin); }
static const void *get(kw_plugin *plugin, const char *id) { return strcmp(id, KW_AUTHENTICATOR) == 0 ? &TABLE : NULL; }
static int32_t create(const kw_host *host, const kw_config_item *items, size_t count, kw_plugin **out, kw_error *error) {
  *out = malloc(sizeof **out);
  **out = (kw_plugin){sizeof **out, 0, NULL, start, stop, destroy, get};
  return KW_OK;
}
KW_PLUGIN(mine, "mine", "0.1.0", "Apache-2.0", "alpha", (KW_AUTHENTICATOR), (KW_LOG), .create = create)
"""

SIGNAL_HELPERS = """
#include <pthread.h>
#include <signal.h>
#include <unistd.h>
static sigset_t apply(sigset_t signals) { sigset_t old; pthread_sigmask(SIG_BLOCK, &signals, &old); return old; }
static sigset_t block(int number) { sigset_t one; sigemptyset(&one); sigaddset(&one, number); return apply(one); }
static sigset_t block_all(void) { sigset_t all; sigfillset(&all); return apply(all); }
static void restore(sigset_t old) { pthread_sigmask(SIG_SETMASK, &old, NULL); }
static void *idle(void *unused) { return restore(block(SIGPIPE)), NULL; }
static void *block_and_end(void *unused) { return block_all(), NULL; }
static pthread_t spawn(void *(*run)(void *)) { pthread_t thread; pthread_create(&thread, NULL, run, NULL); return thread; }
"""


def validate(folder, source, *words, defines=()):
    """Compiles the plugin, and returns the results of the validator's tests by name."""
    (folder / "mine.c").write_text(source)
    includes = [f"-I{paths.ROOT}/sdk/include", f"-I{paths.ROOT}/sdk/cpp"]
    command = ["gcc", "-shared", "-fPIC", "-pthread", "-fvisibility=hidden", *includes, *defines]
    subprocess.run([*command, "mine.c", "-o", "mine.so"], cwd=folder, check=True)
    done = run_keywayctl("plugin", "test", folder / "mine.so", "--json", "--seed=1", *words, code=None)
    return {test["name"]: test for test in json.loads(done.stdout)["tests"]}


def validate_growth(folder, step, grow):
    source = (paths.ROOT / "sdk/templates/storage/c/@NAME@.c").read_text().replace("@NAME@", "mine")
    head, include, rest = source.partition('#include "keyway/kv_store.h"\n')
    for function, grows in (("sync_journal", 1), ("start", 0)):
        at = rest.index("\n", rest.index(f"static int32_t {function}("))
        call = f"\nif (use_pages(store_of(plugin)->directory, {grows}, error) != KW_OK) return error->code;"
        rest = rest[:at] + call + rest[at:]
    name = "KvStorePowerCut.KeepsSmallBatches"
    defines = [f"-DSTEP={step}", f"-DGROW={grow}"]
    return validate(folder, head + include + PAGES + rest, f"--only={name}", defines=defines)[name]


@pytest.mark.parametrize(
    ("step", "grow"),
    [
        (5001, "ftruncate(file, bytes + STEP)"),
        pytest.param(5001, "truncate(path, bytes + STEP)", marks=pytest.mark.release),
        pytest.param(3 * 4096, "posix_fallocate(file, bytes, STEP)", marks=pytest.mark.release),
        (4096, "pwrite(file, zeros, STEP, bytes) - STEP"),
    ],
)
def test_a_power_cut_leaves_only_sizes_that_linux_can_leave(tmp_path, step, grow):
    result = validate_growth(tmp_path, step, grow)

    assert result["verdict"] == "passed", result


@pytest.mark.parametrize("step", [5001, pytest.param(3 * 4096, marks=pytest.mark.release)])
def test_an_append_across_pages_can_still_be_torn(tmp_path, step):
    result = validate_growth(tmp_path, step, "pwrite(file, zeros, STEP, bytes) - STEP")

    assert result["verdict"] == "failed" and "a size that it never had" in result["reason"], result


def validate_blocking(folder, body):
    """Returns the failures of the chained authenticator with `body` at the beginning of its start()."""
    old = "start(kw_plugin *plugin, kw_error *error) {"
    source = SIGNAL_HELPERS + CHAINED.replace(old, old + body)
    results = validate(folder, source, "--only=Plugin.Starts*")
    assert results
    return [result["reason"] for result in results.values() if result["verdict"] != "passed"]


@pytest.mark.parametrize(
    "body",
    [
        "block(SIGSEGV);",
        "sigset_t all; sigfillset(&all); sigprocmask(SIG_BLOCK, &all, NULL);",
        "sigset_t old = block_all(); usleep(1); restore(old);",
        "pthread_join(spawn(block_and_end), NULL);",
        "sigset_t old = block_all(); pthread_t thread = spawn(block_and_end); restore(old); pthread_join(thread, NULL);",
    ],
    ids=[
        "one-signal",
        "sigprocmask",
        "during-each-call",
        "on-a-thread",
        "on-a-thread-that-inherits-the-mask",
    ],
)
def test_a_plugin_that_blocks_fatal_signals_fails(tmp_path, body):
    (reason,) = validate_blocking(tmp_path, body)

    assert "blocks SIGSEGV" in reason and "sigdelset()" in reason


@pytest.mark.parametrize(
    "body",
    [
        "sigset_t old = block(SIGPIPE); restore(old);",
        "sigset_t old = block_all(); pthread_t thread = spawn(idle); restore(old); pthread_join(thread, NULL);",
        "static int is_initialized; if (!is_initialized++) restore(block_all());",
    ],
    ids=["another-signal", "around-pthread-create", "once-for-a-thread"],
)
def test_a_harmless_signal_mask_passes(tmp_path, body):
    assert validate_blocking(tmp_path, body) == []


def test_a_chained_authenticator_of_certificates_passes(tmp_path):
    results = validate(tmp_path, CHAINED)

    assert results["Node.StartsServesAndStops"]["verdict"] == "passed", results
    assert {result["verdict"] for result in results.values()} <= {"passed", "skipped"}, results
