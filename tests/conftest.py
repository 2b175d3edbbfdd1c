# SPDX-License-Identifier: Apache-2.0
"""Fixtures of all Python suites. KEYWAY_TEST_KIND=etcd runs them against etcd instead of Keyway."""

import gc
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

import pytest

gc.set_threshold(50_000)  # The default makes each worker scan the collected tests again and again.
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))
if sys.dont_write_bytecode:  # Each parallel worker would compile all test files, so they share a cache in build/.
    sys.pycache_prefix = str(pathlib.Path(__file__).resolve().parents[1] / "build" / "pycache")
    sys.dont_write_bytecode = False
pytest.register_assert_rewrite("harness", "runner")

from harness import node_reports, paths, peers  # noqa: E402
from harness.busy_machine import LOW_PRIORITY  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.distribution import WITHOUT_COMPILING  # noqa: E402
from harness.root import Root  # noqa: E402

pytest_plugins = [
    f"runner.{name}" for name in ("tiers", "schedule", "isolation", "directories", "stopwatch", "costs")
]
paths.WORK.mkdir(parents=True, exist_ok=True)
# Nodes get the same defaults on every machine: one I/O thread, a cache of 256 MiB and a client buffer of 256 MiB.
os.environ.update(KEYWAY_CPU_LIMIT="2", KEYWAY_MEMORY_LIMIT="4GiB")
# Most tests keep their data in /dev/shm, which `doctor` would otherwise report.
os.environ["KEYWAY_TEMPORARY_DATA"] = "true"

# Whoever runs the suites in the background of a script has these ignored, and what the tests start would inherit that.
for ignored in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
    if signal.getsignal(ignored) is signal.SIG_IGN:
        signal.signal(ignored, signal.default_int_handler if ignored is signal.SIGINT else signal.SIG_DFL)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    """Adds the state and the end of the log of each node to the report of a failed test."""
    report = (yield).get_result()
    if report.failed:
        report.sections += node_reports.describe_nodes()
    if report.when == "teardown":
        node_reports.forget_closed_nodes()


@pytest.fixture(scope="session")
def kind():
    """What the suites test: keyway, or etcd to see that the suites themselves are right."""
    return os.environ.get("KEYWAY_TEST_KIND", "keyway")


@pytest.fixture(scope="session")
def keyway_only(kind):
    """Skips a test that makes no sense on etcd. Use it with `pytest.mark.usefixtures`."""
    if kind != "keyway":
        pytest.skip("about Keyway's own features")


@pytest.fixture
def label(request):
    """A name for the directories of this test."""
    name = f"{request.path.stem.removeprefix('test_')}.{request.node.name.removeprefix('test_')}"
    return re.sub(r"[^A-Za-z0-9_.-]+", "-", name)


@pytest.fixture
def make_cluster(kind, label):
    """make_cluster(size, **options) starts a cluster of the tested kind, ready to serve."""
    made = []

    def make(size, start=True, name=None, of=None, **options):
        cluster = Cluster(of or kind, size, name or label, **options)
        made.append(cluster)
        return cluster.start() if start else cluster

    yield make
    for cluster in made:
        cluster.close()


@pytest.fixture
def need():
    """need(peers.etcd): the peer, or a skip that names the reason."""

    def get(provider):
        try:
            return provider()
        except peers.Unavailable as reason:
            pytest.skip(f"peer not available: {reason}")

    return get


@pytest.fixture(scope="session")
def sdk(tmp_path_factory):
    """The SDK, moved after its installation: it may lie anywhere."""
    folder = tmp_path_factory.mktemp("sdk")
    install = ["cmake", "--install", paths.BUILD, "--component", "sdk", "--prefix", folder / "first"]
    subprocess.run(install, check=True, capture_output=True)
    (folder / "first").rename(folder / "moved")
    return folder / "moved"


@pytest.fixture(scope="session")
def packages():
    """What `make package` makes of the build that is there: name -> file."""
    for tool in ("dh", "dpkg-shlibdeps"):
        if shutil.which(tool) is None:
            pytest.skip(f"{tool} is missing: make package installs it")
    if paths.SANITIZED:
        pytest.skip("packages are made of release builds")
    environment = {**os.environ, "DEB_BUILD_OPTIONS": "noautodbgsym"}
    environment |= {"DPKG_DEB_COMPRESSOR_TYPE": "zstd", "DPKG_DEB_COMPRESSOR_LEVEL": "1"}  # xz is slow.
    subprocess.run([*LOW_PRIORITY, "make", "package", WITHOUT_COMPILING], cwd=paths.ROOT, check=True, env=environment)
    return {file.name.split("_")[0]: file for file in paths.PACKAGES.glob("*.deb")}


@pytest.fixture
def make_root(tmp_path):
    made = []

    def make(below="/", boots=False):
        folder = tmp_path / str(len(made))
        folder.mkdir()
        made.append(Root(folder, below))
        if not made[-1].is_ready:
            pytest.skip(f"no root directory of its own here: {made[-1].holder.communicate()[1]}")
        if boots and (reason := made[-1].boot()):
            pytest.skip(f"no systemd of its own here: {reason}")
        return made[-1]

    yield make
    for root in made:
        root.close()
