# SPDX-License-Identifier: Apache-2.0
"""Builds earlier releases from the git history, for tests that run them beside today's."""

import fcntl
import os
import pathlib
import shlex
import shutil
import subprocess

from harness import paths, peers

RELEASE_0_1 = "9c961b27"
RELEASE_0_2 = "eeb56e48"
RELEASE_BEFORE_SETTINGS = "e07b48b4"  # The last commit with cluster version 3.
RELEASE_BEFORE_SITES = "197847b6"  # The last commit with cluster version 4.
RELEASE_0_4 = "9f5abc10"
RELEASE_0_5 = "28071d33"
RELEASE_0_6 = "59b1e70e"
RELEASE_0_7 = "bc06a486"
UPGRADED_IN_CI = RELEASE_0_7
LATEST_RELEASE = RELEASE_0_7  # CI lints what has changed since.
CLUSTER_VERSIONS = {
    RELEASE_0_1: 1,
    RELEASE_0_2: 2,
    RELEASE_BEFORE_SETTINGS: 3,
    RELEASE_BEFORE_SITES: 4,
    RELEASE_0_4: 5,
    RELEASE_0_5: 6,
    RELEASE_0_6: 7,
    RELEASE_0_7: 7,
}
TARGETS = ["node", "auth-password", "auth-mtls", "keyway-etcd"]
# CI builds only the server and the plugins that a test node loads. The tests use today's keywayctl.
SERVER_TARGETS = [
    "keywayd",
    "api-etcd",
    "auth-password",
    "check-host",
    "log-segmented",
    "metrics-prometheus",
    "rate-limit",
    "storage-lmdb",
    "transport-tcp",
]


def list_tested_releases() -> list[str]:
    """Returns the releases that upgrade tests start from.

    Each one takes minutes to build. So two of them count only if KEYWAY_RELEASE_<COMMIT> names a build, or if
    KEYWAY_ALL_RELEASES=1 asks for them.
    """
    optional = [
        release
        for release in (RELEASE_0_2, RELEASE_BEFORE_SITES)
        if os.environ.get(f"KEYWAY_RELEASE_{release.upper()}") or os.environ.get("KEYWAY_ALL_RELEASES")
    ]
    return [
        RELEASE_0_7,
        RELEASE_0_6,
        RELEASE_0_5,
        RELEASE_0_4,
        RELEASE_0_1,
        RELEASE_BEFORE_SETTINGS,
        *optional,
    ]


def build_release(commit: str = RELEASE_0_1, *more_targets: str) -> pathlib.Path:
    """Returns a folder with bin/ and lib/ of that commit. The build is cached under build/releases.

    KEYWAY_RELEASE_<COMMIT> names a build that is ready, such as KEYWAY_RELEASE_9C961B27=/opt/keyway-0.1.
    """
    if ready := os.environ.get(f"KEYWAY_RELEASE_{commit.upper()}"):
        return pathlib.Path(ready)
    folder = paths.ROOT / "build" / "releases" / commit
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Tests run in parallel.
        if not (folder / "done").exists():
            peers.require_unprepared_run(f"release {commit}")
            shutil.rmtree(folder, ignore_errors=True)
            _extract(commit, folder / "source")
            # From release 0.5 on, only paths inside the source folder stay out of ccache's keys.
            (folder / "build").symlink_to("source/build")
            _compile(folder / "source", (folder / "build").resolve(), _list_targets(commit))
            (folder / "done").touch()
        if more_targets:
            _compile(folder / "source", (folder / "build").resolve(), list(more_targets))
    return folder / "build"


def _list_targets(commit: str) -> list[str]:
    if CLUSTER_VERSIONS[commit] < CLUSTER_VERSIONS[RELEASE_0_4]:
        return TARGETS
    return SERVER_TARGETS if commit == RELEASE_0_4 else [*SERVER_TARGETS, "flight-recorder"]


def _extract(commit: str, source: pathlib.Path) -> None:
    if shutil.which("git") is None:
        raise peers.Unavailable("git is not installed")
    archive = subprocess.run(["git", "archive", commit], cwd=paths.ROOT, capture_output=True, check=False)
    if archive.returncode != 0:
        raise peers.Unavailable(f"the git history lacks {commit}: {archive.stderr.decode().strip()}")
    source.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", str(source)], input=archive.stdout, check=True)


def _compile(source: pathlib.Path, build: pathlib.Path, targets: list[str]) -> None:
    configure = ["cmake", "-S", str(source), "-B", str(build), "-G", "Ninja"]
    configure += ["-DKEYWAY_TESTS=OFF", "-DKEYWAY_WERROR=OFF", "-DCMAKE_BUILD_TYPE=Quick"]
    # These commits were released with Debian's compiler, so the tests run them as their users do.
    if pathlib.Path("/usr/bin/g++").exists():
        configure += ["-DCMAKE_C_COMPILER=/usr/bin/gcc", "-DCMAKE_CXX_COMPILER=/usr/bin/g++"]
    # The path stays out of the objects and of ccache's keys, so that all clones on a machine share one cache.
    flags = f"-Og -DNDEBUG {shlex.quote(f'-fmacro-prefix-map={source}/=')}"
    environment = {**os.environ, "CCACHE_BASEDIR": str(source.parent), "CCACHE_NOHASHDIR": "1"}
    configure += [f"-DCMAKE_{language}_FLAGS_QUICK={flags}" for language in ("C", "CXX")]
    jobs = str(len(os.sched_getaffinity(0)))
    # Other tests run meanwhile, and their nodes must not miss heartbeats.
    compile_targets = ["nice", "cmake", "--build", str(build), "-j", jobs, "--target", *targets]
    for command in (configure, compile_targets):
        done = subprocess.run(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, env=environment
        )
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)} failed:\n{done.stdout[-4000:]}")
