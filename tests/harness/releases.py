# SPDX-License-Identifier: Apache-2.0
"""Builds the latest release from the git history, for tests that run it beside today's build."""

import fcntl
import os
import pathlib
import shutil
import subprocess

from harness import paths, peers

LATEST_RELEASE = "30d4ab45"  # Release 0.8. CI upgrades from it, and lints what has changed since.
LATEST_RELEASE_CLUSTER_VERSION = 8
# The server, its launcher and the plugins that a test node loads. The tests use today's keywayctl.
TARGETS = [
    "keywayd",
    "keyway-etcd",
    "api-etcd",
    "auth-password",
    "check-host",
    "flight-recorder",
    "log-segmented",
    "metrics-prometheus",
    "rate-limit",
    "storage-lmdb",
    "transport-tcp",
]


def build_latest_release() -> pathlib.Path:
    """Returns a folder with bin/ and lib/ of the latest release. The build is cached under build/releases.

    KEYWAY_RELEASE_<COMMIT> names a build that is ready, such as KEYWAY_RELEASE_30D4AB45=/opt/keyway-0.8.
    """
    if ready := os.environ.get(f"KEYWAY_RELEASE_{LATEST_RELEASE.upper()}"):
        return pathlib.Path(ready)
    source = (paths.ROOT / "build" / "releases" / LATEST_RELEASE).resolve()
    source.parent.mkdir(parents=True, exist_ok=True)
    done = source / "done"
    with source.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Tests run in parallel.
        if not done.exists() or done.read_text().split() != TARGETS:
            peers.require_unprepared_run(f"release {LATEST_RELEASE}")
            shutil.rmtree(source, ignore_errors=True)
            _extract(source)
            _compile(source)
            done.write_text(" ".join(TARGETS))
    return source / "build"


def _extract(source: pathlib.Path) -> None:
    if shutil.which("git") is None:
        raise peers.Unavailable("git is not installed")
    command = ["git", "archive", LATEST_RELEASE]
    archive = subprocess.run(command, cwd=paths.ROOT, capture_output=True, check=False)
    if archive.returncode != 0:
        raise peers.Unavailable(f"the git history lacks {LATEST_RELEASE}: {archive.stderr.decode().strip()}")
    source.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", str(source)], input=archive.stdout, check=True)


def _compile(source: pathlib.Path) -> None:
    # The build directory is inside the source folder, because only those paths stay out of ccache's keys.
    build = str(source / "build")
    configure = ["cmake", "-S", str(source), "-B", build, "-G", "Ninja", "-DKEYWAY_TESTS=OFF"]
    # A build type of its own turns off the release's optimization levels. GCC compiles fastest with -Og.
    configure += ["-DCMAKE_BUILD_TYPE=Quick"]
    configure += [f"-DCMAKE_{language}_FLAGS_QUICK=-Og -DNDEBUG" for language in ("C", "CXX")]
    jobs = str(len(os.sched_getaffinity(0)))
    # Other tests run meanwhile, and their nodes must not miss heartbeats.
    compile_targets = ["nice", "cmake", "--build", build, "-j", jobs, "--target", *TARGETS]
    for command in (configure, compile_targets):
        done = subprocess.run(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
        )
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)} failed:\n{done.stdout[-4000:]}")
