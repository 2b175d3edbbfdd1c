# SPDX-License-Identifier: Apache-2.0
"""The complete archive, used by an ordinary user in a root that has only glibc 2.28 and a toolchain."""

import json
import os
import re
import shutil
import subprocess
import tomllib

import pytest
from old_system import LIBC_HOOKS, OldSystem

from harness import distribution, paths, plugin_packages
from harness.manual import read_commands
from harness.toolchain_root import ToolchainRoot, find_complete_archive

pytestmark = [pytest.mark.disk, pytest.mark.machine_network]
USE_ARCHIVE = 'export PATH="$(echo "$PWD"/keyway-*-complete/bin):$PATH"\n'
DISTRIBUTION = "dist/my-keyway-1.0.0"


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    made = ToolchainRoot(tmp_path_factory.mktemp("root"))
    yield made
    shutil.rmtree(made.root)


@pytest.fixture(scope="module")
def quick_start(root):
    run = root.follow_quick_start()
    print(f"The quick start took {run.seconds:.0f} s, and {run.cpu_seconds:.0f} s of CPU time.")
    return run


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    folder = tmp_path_factory.mktemp("above")
    subprocess.run(["tar", "xzf", find_complete_archive()], cwd=folder, check=True)
    yield folder / find_complete_archive().name.removesuffix(".tar.gz")
    shutil.rmtree(folder)


def test_the_manual_leads_from_the_download_to_a_cluster(root, quick_start):
    for section, plugin in [("storage", "my-store"), ("transport", "transport-grpc"), ("auth", "my-auth")]:
        assert re.search(rf"{section}\S*\W+{plugin}\b", quick_start.output)
    assert "\ngreeting\nhello\n" in quick_start.output
    assert quick_start.output.endswith("engine\nrocksdb\n")
    assert (root.home / "keyway-rocksdb-data/storage/db/CURRENT").exists()
    assert "Needs glibc 2.28 or newer:" in quick_start.errors
    assert "http://127.0.0.1:2379: api-etcd" in quick_start.errors
    assert "http://127.0.0.1:2380: transport-grpc" in quick_start.errors
    assert re.search("a test node starts with .*my-auth", quick_start.errors)


@pytest.mark.usefixtures("quick_start")
def test_the_distribution_runs_on_glibc_alone_with_only_its_own_plugins(root, tmp_path):
    system = OldSystem(tmp_path, tmp_path)
    shutil.copytree(root.home / DISTRIBUTION, system.root / "opt/moved")
    (system.root / "opt/tokens").write_text("secret root\n")
    config = (root.home / "m1.toml").read_text().replace("/home/author/my-auth", "/opt")
    command = [
        "unshare",
        f"--root={system.root}",
        "/opt/moved/bin/keywayd",
        "--check-config",
        "--config=/m1.toml",
    ]

    def check(text):
        system.write("m1.toml", text)
        isolated = ["unshare", "--mount", f"--mount-proc={system.root}/proc"]
        return subprocess.run([*isolated, *command], capture_output=True, text=True, check=False)

    done = check(config)
    assert done.returncode == 0, done.stderr
    assert "storage-rocksdb.so: No such file" in check(config.replace("my-store", "storage-rocksdb")).stderr


@pytest.mark.usefixtures("quick_start")
def test_the_distribution_has_the_licenses_of_the_libraries_in_its_programs(root):
    share = root.home / DISTRIBUTION / "share/keyway"
    listed = {package["name"] for package in json.loads((share / "sbom.spdx.json").read_text())["packages"]}
    for name in ("librocksdb-dev", "libgrpc-dev", "libssl-dev", "libcrypt-dev", "gcc"):
        assert name in listed and "copyright" in (share / "licenses" / name).read_text().lower()
    assert (share / "licenses/common-licenses/LGPL-2.1").exists()
    plugins = tomllib.loads((share / "dist.lock").read_text())["plugin"]
    assert {plugin["id"]: plugin["glibc"] for plugin in plugins}["transport-grpc"] == "2.28"


@pytest.mark.usefixtures("quick_start")
def test_a_rust_plugin_builds_with_an_old_python_as_the_default(root):
    """The stand-in for an old python3 reports the version of RHEL 9's."""
    script = """
    mkdir -p rust/old && cd rust
    cat >old/python3 <<END
#!$(command -v python3.11)
import runpy, sys
sys.argv, sys.version_info, sys.executable = sys.argv[2:], (3, 9), "/nonexistent"
runpy.run_path(sys.argv[0], run_name="__main__")
END
    chmod +x old/python3
    export RUSTFLAGS=-Clinker-features=-lld  # The linker that comes with Rust needs a libgcc_s in /lib64.
    keywayctl plugin new metrics my-metrics --lang rust
    echo 'node.name = "a"\nnode.data_dir = "/data"\ncluster.members.a = "http://127.0.0.1:2380"' >keyway.toml
    echo 'check.level = "off"' >>keyway.toml
    echo 'dist = { name = "rusty", version = "1" }' >dist.toml
    echo 'plugin = [{ id = "my-metrics", path = "my-metrics" }, { id = "storage-rocksdb" }, { id = "log-segmented" }]' >>dist.toml
    echo '[storage]\nplugin = "storage-rocksdb"' >>keyway.toml
    PATH=$PWD/old:$PATH keywayctl dist build dist.toml
    cat dist/rusty-1/share/keyway/sbom.spdx.json >&2
    """

    run = root.run(USE_ARCHIVE + script)

    assert '"name": "rust-std"' in run.errors and '"name": "my_metrics"' in run.errors


@pytest.mark.usefixtures("quick_start")
def test_a_packaged_plugin_runs_beside_the_archive(root):
    """The manual's directories move into the user's home, and a process stands in for the service."""
    setup = USE_ARCHIVE + "mkdir -p ship/etc/keyway && cd ship\nopenssl() { echo secret; }\n"
    packaged = root.run(setup + "\n".join(read_commands(f"{plugin_packages.PAGE}#Package the plugin")))
    steps = "\n".join(plugin_packages.list_installation_commands(packaged.output))
    steps = re.sub(r"/(opt|etc)/keyway", r"/home/author/ship\g<0>", steps).replace(" -g keyway", "")
    service = """
    cp ../keyway-*-complete/keyway.toml etc/keyway
    systemctl() {
      keywayd --config etc/keyway/keyway.toml --data-dir data &
      until keywayctl endpoint health; do kill -0 $!; sleep 0.2; done
    }
    """

    run = root.run(setup + service + steps)

    assert "match the lock file" in run.output and re.search(r"auth\[1\]\W+my-auth\W", run.output)


def test_it_has_every_plugin_with_the_manifest_of_the_build(unpacked):
    def list_plugins(program):
        found = json.loads(subprocess.check_output([program, "plugin", "list", "-w", "json"]))
        return {plugin["id"]: plugin | {"file": ""} for plugin in found}

    listed = list_plugins(unpacked / "bin/keywayctl")

    assert set(listed) == {path.name for path in (paths.ROOT / "plugins").iterdir() if path.is_dir()}
    assert listed == list_plugins(paths.KEYWAYCTL)


def test_all_examples_are_valid_and_no_link_is_broken(unpacked, tmp_path):
    examples = shutil.copytree(unpacked / "examples", tmp_path / "examples")
    subprocess.run(["./make-certs.sh"], cwd=examples / "mtls", check=True)
    configs = list(examples.rglob("*.toml"))
    assert len(configs) == 14
    for config in configs:
        command = [unpacked / "bin/keywayd", "--config", config, "--check-config"]
        subprocess.run(command, cwd=config.parent, check=True, stdout=subprocess.DEVNULL)
    for page in [*unpacked.glob("*.md"), *unpacked.glob("Documentation/**/*.md")]:
        prose = re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)
        for target in re.findall(r"\]\(([\w./-]+)[#)]", prose):
            assert (page.parent / target).exists(), f"{page}: {target}"


def test_the_executables_export_only_their_plugins_and_hooks(unpacked):
    listing = subprocess.check_output(["readelf", "-Wdln", "--dyn-syms", unpacked / "bin/keywayd"], text=True)
    assert "NOW PIE" in listing and "GNU_RELRO" in listing and re.search(r"GNU_STACK.* RW ", listing)
    plugin = unpacked / "lib/keyway/plugins/api-etcd.so"
    assert "Build ID: " in listing and "Build ID: " in subprocess.check_output(
        ["readelf", "-n", plugin], text=True
    )
    exported = re.findall(r"FUNC +\w+ +\w+ +\d+ (.*)", listing)
    plugins = {name for name in exported if name.startswith("kw_complete_archive_plugin_")}
    assert plugins and set(exported) - plugins == LIBC_HOOKS


def test_nothing_is_taken_from_the_folders_above(unpacked, tmp_path):
    """Even an archive that has lost its own tools, and lies where the Debian packages have their programs."""
    top = tmp_path / "lib/keyway"
    (top / "bin").mkdir(parents=True)
    shutil.copy(unpacked / "bin/keywayctl", top / "bin")
    for above in (tmp_path, tmp_path / "lib"):
        shutil.copytree(unpacked / "share/keyway", above / "share/keyway")
    for words in ("dist build dist.toml", "plugin new storage mine"):
        command = [top / "bin/keywayctl", *words.split()]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 1 and "use the complete archive" in done.stderr


def test_the_validator_works_from_a_path_with_spaces_and_quotes(unpacked, tmp_path):
    moved = shutil.copytree(unpacked, tmp_path / "it's my dir", symlinks=True)
    plugin = moved / "lib/keyway/plugins/metrics-prometheus.so"

    done = subprocess.run(
        [moved / "bin/keywayctl", "plugin", "test", plugin], capture_output=True, text=True, check=False
    )

    assert done.returncode == 0 and re.search(r"passed +Node.StartsServesAndStops", done.stdout), done.stdout


def test_the_page_on_distributions_works_with_it(unpacked, tmp_path):
    """It makes every format, and builds a second time with --locked."""
    distribution.write_files(tmp_path)
    path = f"{unpacked}/bin:{os.environ['PATH']}"

    code, text = distribution.run(tmp_path, "bash", "-euc", "\n".join(distribution.commands()), PATH=path)

    assert code == 0 and "Needs glibc 2.28 or newer" in text, text
    assert re.search(r"The image listens on:\n  http://0.0.0.0:2379: api-etcd, option listen \(warning", text)
