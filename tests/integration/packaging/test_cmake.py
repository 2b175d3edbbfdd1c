# SPDX-License-Identifier: Apache-2.0
"""The build as CMake users meet it: installation, FetchContent, and missing libraries."""

import os
import shutil
import subprocess

import pytest

from harness import monitoring, paths
from harness.busy_machine import LOW_PRIORITY

# These hide every package that the server needs from CMake.
NO_PACKAGES = [f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in ("absl", "OpenSSL", "Protobuf", "GTest")]


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, **options)


def configure(source, build, *options):
    return run(*LOW_PRIORITY, "cmake", "-S", source, "-B", build, "-G", "Ninja", *options)


def test_an_installed_tree_runs_after_a_move(make_cluster, tmp_path):
    subprocess.run(["cmake", "--install", paths.BUILD, "--prefix", tmp_path / "first"], check=True)
    prefix = (tmp_path / "first").rename(tmp_path / "moved")

    node = make_cluster(1, of="keyway", program=prefix / "bin/keywayd").one
    put = run(prefix / "bin/keywayctl", "--endpoints", node.client_url, "put", "key", "value")

    assert put.stdout == "OK\n", put.stderr
    plugins = "lib/keyway/plugins"
    assert sorted(os.listdir(prefix / plugins)) == sorted(os.listdir(paths.BUILD / plugins))
    assert run(prefix / "bin/keyway-etcd", "--version").returncode == 0
    assert (prefix / "include/keyway/abi.h").exists()
    assert (prefix / "share/doc/keyway-dev/examples/webhook-ldap/main.go").exists()
    monitoring.check_installed_files(prefix)


def test_an_installation_replaces_files_without_overwriting_them(tmp_path):
    plugin = tmp_path / "lib/keyway/plugins/api-etcd.so"
    plugin.parent.mkdir(parents=True)
    plugin.write_text("the running version")
    os.utime(plugin, (0, 0))

    with plugin.open() as running:
        run(
            "cmake", "--install", paths.BUILD, "--component", "server", "--prefix", tmp_path
        ).check_returncode()
        assert running.read() == "the running version"
    assert plugin.read_bytes().startswith(b"\x7fELF")


def test_fetchcontent_builds_a_plugin_without_the_libraries_of_the_server(tmp_path):
    origin, project = tmp_path / "origin", tmp_path / "project"
    for folder in ("cmake", "sdk/cmake", "sdk/include", "sdk/cpp"):
        shutil.copytree(paths.ROOT / folder, origin / folder)
    shutil.copy(paths.ROOT / "CMakeLists.txt", origin)
    for words in ("init --initial-branch=main", "add .", "-c user.name=a -c user.email=a@a commit -m a"):
        subprocess.run(["git", *words.split()], cwd=origin, check=True, capture_output=True)
    page = (paths.ROOT / "docs/start/install.md").read_text()
    example = page.split("```cmake\n")[1].split("```")[0]
    project.mkdir()
    (project / "CMakeLists.txt").write_text(example.replace("/path/to/keyway", str(origin)))
    (project / "plugin.cc").write_text("#include <keyway/abi.h>\n#include <keyway/slice.hpp>\n")

    configured = configure(project, project / "build", *NO_PACKAGES)
    built = run(*LOW_PRIORITY, "cmake", "--build", project / "build")

    assert configured.returncode == 0, configured.stderr
    assert built.returncode == 0, built.stdout
    assert (project / "build/my-plugin.so").exists()


@pytest.fixture
def configure_without(tmp_path):
    def configure_tree(packages, *options):
        hidden = [f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in packages]
        done = configure(paths.ROOT, tmp_path, *hidden, *options)
        return done.returncode, " ".join(done.stderr.split())

    return configure_tree


def test_a_component_without_its_library_is_left_out(configure_without):
    status, output = configure_without(["CURL"], "-DKEYWAY_EVENT_LIBRARY=OFF")
    assert status == 0, output
    assert "libevent (Debian: libevent-dev)" in output.split("keywayctl is left out.")[1]
    assert "traces-otlp is left out. It needs libcurl (Debian: libcurl4-openssl-dev)." in output

    status, output = configure_without(["CURL"], "-DKEYWAY_REQUIRE_ALL=ON")
    assert status != 0
    assert "requires every component" in output


def test_a_component_without_its_c_library_is_left_out(configure_without):
    status, output = configure_without([], "-DKEYWAY_ROCKSDB_INCLUDE_DIR=OFF")
    assert status == 0, output
    assert "storage-rocksdb is left out. It needs RocksDB (Debian: librocksdb-dev)." in output


def test_lmdb_1_is_left_out_with_advice(configure_without, tmp_path):
    headers = tmp_path / "lmdb-1.0"
    headers.mkdir()
    (headers / "lmdb.h").write_text(
        "#define MDB_VERSION_MAJOR\t1\n#define MDB_VERSION_MINOR\t0\n#define MDB_VERSION_PATCH\t2\n"
    )

    status, output = configure_without([], f"-DKEYWAY_LMDB_INCLUDE_DIR={headers}")

    assert status == 0, output
    assert "storage-lmdb is left out. It needs LMDB 0.9, because the LMDB 1.0.2" in output


def test_googlemock_and_pkg_config_are_optional(configure_without, tmp_path):
    package = tmp_path / "googletest-without-googlemock"
    package.mkdir()
    (package / "GTestConfig.cmake").write_text(
        "if(NOT TARGET GTest::gtest)\n"
        "  add_library(GTest::gtest INTERFACE IMPORTED)\n"
        "  add_library(GTest::gtest_main INTERFACE IMPORTED)\n"
        "endif()\n"
    )

    # CMake's modules for the other three packages fail if PkgConfig is disabled rather than missing.
    status, output = configure_without(["PkgConfig", "OpenSSL", "EXPAT", "CURL"], f"-DGTest_DIR={package}")

    assert status == 0, output
    assert "The test suite is left out. It needs GoogleMock (Debian: libgmock-dev)." in output
    assert "keyway-etcd is left out. It needs OpenSSL (Debian: libssl-dev), pkg-config" in output


def test_every_missing_library_is_named_at_once(configure_without):
    status, output = configure_without(["absl", "ZLIB", "OpenSSL"])

    assert status != 0
    for package in ("libabsl-dev", "zlib1g-dev", "libssl-dev"):
        assert package in output


def test_the_makefile_does_not_need_apt(tmp_path):
    (tmp_path / "bash").symlink_to(shutil.which("bash"))

    done = run(paths.ROOT / "cmake/install-packages.sh", "no-such-package", env={"PATH": str(tmp_path)})

    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


FAKE_APT = """#!/bin/sh
echo "$2" >>calls
[ "$2" != "$BROKEN" ] || { echo "E: Unable to fetch some archives" >&2; exit 100; }
[ "$(grep -c "$2" calls)" -gt 1 ] || { echo "E: Could not get lock /lock. It is held by process 7" >&2; exit 100; }
"""


@pytest.mark.parametrize("broken", ["", "install"])
def test_the_makefile_waits_only_for_the_locks_of_apt(tmp_path, broken):
    programs = {"apt-get": FAKE_APT, "id": "#!/bin/sh\necho 0\n"}
    for name in ("apt-get", "id", "apt-cache", "dpkg-query", "sleep"):
        (tmp_path / name).write_text(programs.get(name, "#!/bin/sh\n"))
        (tmp_path / name).chmod(0o755)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "BROKEN": broken}

    done = run(paths.ROOT / "cmake/install-packages.sh", "a-package", env=environment, cwd=tmp_path)

    assert "Waiting" in done.stdout and "held by process 7" in done.stdout
    calls = (tmp_path / "calls").read_text().split()
    if broken:
        assert (done.returncode, calls) == (
            1,
            ["update", "update", "install"],
        ) and "Unable to fetch" in done.stderr
    else:
        assert (done.returncode, calls) == (0, ["update", "update", "install", "install"])


def test_a_new_plugin_builds_with_the_installed_sdk(sdk, tmp_path):
    created = run(paths.KEYWAYCTL, "plugin", "new", "metrics", "my-metrics", "--lang", "c", cwd=tmp_path)
    assert created.returncode == 0, created.stderr
    project = tmp_path / "my-metrics"

    configure(project, project / "build", f"-DCMAKE_PREFIX_PATH={sdk}").check_returncode()
    run(*LOW_PRIORITY, "cmake", "--build", project / "build").check_returncode()
    checked = run(paths.KEYWAYCTL, "plugin", "check", project / "build/my-metrics.so")

    assert checked.returncode == 0, checked.stdout + checked.stderr
