# SPDX-License-Identifier: Apache-2.0
"""What `make package` makes: it is installed, upgraded and removed in a root directory of its own."""

import json
import pathlib
import re
import shutil
import subprocess
import tarfile

import pytest

from harness import distribution
from harness import NO_CLOUD, monitoring, paths, plugin_packages
from harness.links import LINK, find_dead_links
from harness.manual import read_commands
from harness.root import Root


def field(package, name):
    return subprocess.run(["dpkg-deb", "--field", package, name], capture_output=True, text=True).stdout


def test_the_default_needs_neither_grpc_nor_rocksdb(packages):
    plugins = {"keyway-storage-rocksdb", "keyway-transport-grpc"}
    assert set(packages) == {"keyway", "keyway-ctl", "keyway-dev", *plugins}
    needed = field(packages["keyway"], "Depends")
    assert "libssl3" in needed and "grpc" not in needed and "rocksdb" not in needed, needed
    assert "librocksdb" in field(packages["keyway-storage-rocksdb"], "Depends")
    assert "libgrpc" in field(packages["keyway-transport-grpc"], "Depends")


def contents(package):
    """Its files: path -> mode."""
    command = ["dpkg-deb", "--contents", package]
    listed = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    return {line.split()[5].removeprefix("."): line.split()[0] for line in listed}


def install(root, packages, *names):
    for name in names:
        shutil.copy(packages[name], root.folder / f"{name}.deb")
    root.run("dpkg", "--no-triggers", "--install", *(f"/run/test/{name}.deb" for name in names))


@pytest.mark.parametrize(
    "package, program",
    [("keyway", "keywayd"), ("keyway", "keyway-etcd"), ("keyway-ctl", "keywayctl"), ("keyway-dev", "keyway-plugin-test")],
)
def test_each_package_has_the_compilers_runtime_for_its_programs(packages, tmp_path, package, program):
    """Debian's libstdc++ is older than the compiler's, which only the build machine has."""
    subprocess.run(["dpkg-deb", "--extract", packages[package], tmp_path], check=True)
    listing = subprocess.check_output(["ldd", tmp_path / "usr/lib/keyway/bin" / program], text=True)
    for library in ("libstdc++.so.6", "libgcc_s.so.1"):
        assert f"{library} => {tmp_path}/" in listing, listing


def test_the_pages_that_messages_name_come_with_the_server(packages):
    """They were on no machine, and an operator without a network had the messages alone."""
    modes = contents(packages["keyway"])
    docs = paths.ROOT / "docs"
    pages = [str(path.relative_to(docs)) for path in docs.rglob("*") if path.is_file()]
    assert {"operate/troubleshooting.md", "operate/backup.md", "extend/distribution.md"} < set(pages)
    assert {f"/usr/share/doc/keyway/{page}" for page in [*pages, "licenses/keyway"]} <= set(modes)
    assert modes["/usr/share/doc/keyway/examples/mtls/make-certs.sh"] == "-rwxr-xr-x"


def test_the_alert_rules_and_the_dashboard_come_with_the_server(packages, tmp_path):
    subprocess.run(["dpkg-deb", "--extract", packages["keyway"], tmp_path], check=True)
    monitoring.check_installed_files(tmp_path / "usr")


def test_no_installed_page_has_a_dead_link(packages, tmp_path):
    for package in packages.values():
        subprocess.run(["dpkg-deb", "--extract", package, tmp_path], check=True)
    pages = list(tmp_path.rglob("*.md"))
    assert sum(len(LINK.findall(page.read_text())) for page in pages) > 100
    assert [(page, link) for page in pages for link in find_dead_links(page, tmp_path)] == []


def test_an_author_who_has_the_packages_alone_has_guide_rules_and_examples(packages, make_root):
    files = {*contents(packages["keyway"]), *contents(packages["keyway-dev"])}
    guides = list((paths.ROOT / "docs/extend").iterdir())
    named = {f"/usr/share/doc/keyway/extend/{guide.name}" for guide in guides}
    named |= set(re.findall("`(/usr/share/[^`]*)`", "".join(guide.read_text() for guide in guides)))
    assert len(named) > 5
    for example in ("storage-memory/memory.c", "storage-sqlite/CMakeLists.txt", "auth-api-keys/src/lib.rs", "webhook-ldap/go.sum"):
        named.add(f"/usr/share/doc/keyway-dev/examples/{example}")
    missing = {name for name in named if name not in files and f"{name}/" not in files}
    assert not missing, missing

    root = make_root()
    install(root, packages, "keyway", "keyway-ctl", "keyway-dev")
    root.run("cp", "--recursive", "/usr/share/doc/keyway-dev/examples/storage-memory", "/tmp/mine")
    root.run("sh", "-ec", "cd /tmp/mine; cmake -B build; cmake --build build")
    assert "wrong" not in root.run("keywayctl", "plugin", "check", "/tmp/mine/build/storage-memory.so")


def test_a_changed_byte_in_an_installed_plugin_is_refused_and_a_plugin_beside_it_is_not(packages, make_root):
    root = make_root()
    install(root, packages, "keyway", "keyway-ctl", "keyway-storage-rocksdb")
    plugins = "/usr/lib/keyway/lib/keyway/plugins"
    check = "keywayd --check-config --config /etc/keyway/keyway.toml 2>&1"
    seen_from_here = pathlib.Path(f"/proc/{root.holder.pid}/cwd/tmp/root{plugins}")
    for name in ("storage-lmdb", "storage-rocksdb"):
        distribution.flip(seen_from_here / f"{name}.so")
        for command in (check, "keywayctl dist verify /usr/lib/keyway 2>&1"):
            told = root.run("sh", "-c", f"! {command}")
            assert f"{plugins}/{name}.so: was changed" in told and told.count("was changed") == 1, told
        distribution.flip(seen_from_here / f"{name}.so")
    # An administrator puts one there by hand.
    shutil.copy(packages["keyway-transport-grpc"], root.folder / "by-hand.deb")
    root.run("dpkg-deb", "--extract", "/run/test/by-hand.deb", "/tmp")
    root.run("cp", f"/tmp{plugins}/transport-grpc.so", plugins)
    root.run("sh", "-c", "printf '[transport]\nplugin = \"transport-grpc\"\n' >>/etc/keyway/keyway.toml")

    assert "transport-grpc" in root.run("sh", "-c", check)
    assert "match the lock file" in root.run("keywayctl", "dist", "verify", "/usr/lib/keyway")


def test_the_integrators_page_works_with_the_packages_that_it_names(packages, make_root):
    root = make_root()
    text = (paths.ROOT / distribution.PAGE).read_text()
    (root.folder / "empty").mkdir()
    distribution.write_files(root.folder / "empty")
    install(root, packages, "keyway", "keyway-ctl")
    told = root.run("sh", "-c", "cd /run/test/empty; ! keywayctl dist build dist.toml")
    assert "Debian package keyway-dev: install it" in told and "`keyway-dev`" in text, told
    install(root, packages, "keyway-dev")

    script = "\n".join(["cd /run/test/empty; set -ex", *distribution.commands()])
    told = root.run("bash", "-c", script, limit_s=300)

    assert "match the lock file" in told, told


def test_a_packaged_plugin_runs_on_the_packages_and_outlives_their_upgrade(packages, make_root):
    root = make_root()
    root.run_services()
    install(root, packages, "keyway", "keyway-ctl", "keyway-dev")

    def follow(*lines):
        return root.run("bash", "-euc", "\n".join(["cd /run/test", *lines]), limit_s=300)

    told = follow(*read_commands(f"{plugin_packages.PAGE}#Package the plugin"))
    assert "match the lock file" in follow(*plugin_packages.list_installation_commands(told))
    install(root, packages, "keyway", "keyway-ctl")
    follow(*read_commands(f"{plugin_packages.PAGE}#Upgrade the server beneath the plugin"))

    assert root.services_asked() == ["start", "restart", "restart"]
    follow("keywayctl user add root --no-password", "keywayctl user grant-role root root", "keywayctl auth enable")
    assert follow('keywayctl --auth-jwt-token "$(cut -d" " -f1 tokens)" put greeting hello') == "OK\n"


def test_data_and_configuration_outlive_upgrade_and_removal(packages, make_root):
    root = make_root()
    root.run_services()
    for name in ("keyway", "keyway-ctl"):
        shutil.copy(packages[name], root.folder / f"{name}.deb")
    install = ["dpkg", "--no-triggers", "--install", "/run/test/keyway.deb", "/run/test/keyway-ctl.deb"]
    root.run(*install)
    assert root.services_asked() == ["start"]
    assert root.run("stat", "-c", "%U %G %a", "/etc/keyway/keyway.toml") == "root keyway 640\n"
    assert root.run("keywayctl", "put", "greeting", "hello") == "OK\n"

    root.run("sh", "-c", "echo '# mine' >> /etc/keyway/keyway.toml")
    root.run(*install)
    # The old one serves until the new one is there, and dpkg ends when that serves: members go one by one.
    assert root.services_asked() == ["restart"]
    assert root.run("keywayctl", "get", "greeting") == "greeting\nhello\n"

    root.run("dpkg", "--remove", "keyway")
    assert root.services_asked() == ["stop"]
    assert root.run("tail", "-n1", "/etc/keyway/keyway.toml") == "# mine\n"
    assert "The data in /var/lib/keyway is kept" in root.run("dpkg", "--purge", "keyway")
    assert root.run("ls", "/var/lib/keyway") == "flight-record\nhas-data\nlog\nproxy\nrevision-times\nstorage\n"
    assert root.run("sh", "-c", "ls /etc/keyway 2>&1 || true").endswith("No such file or directory\n")


def test_systemd_starts_the_service_again_and_tells_what_keeps_it_from_starting(packages, make_root):
    root = make_root(boots=True)
    install(root, packages, "keyway", "keyway-ctl")
    assert root.run("keywayctl", "put", "greeting", "hello") == "OK\n"
    root.run("systemd-analyze", "security", "--threshold=20", "keyway")

    # Whoever writes plugins has the service, too, on the same ports.
    assert "systemctl stop keyway" in root.run("sh", "-c", "! keywayctl plugin dev")

    root.run("systemctl", "kill", "--signal=KILL", "keyway")
    assert "hello" in root.run("sh", "-c", "until keywayctl get greeting 2>/dev/null; do sleep 0.1; done")

    root.run("sed", "-i", "s/^listen/lisen/", "/etc/keyway/keyway.toml")
    root.run("sh", "-c", "! systemctl restart keyway; journalctl --sync")
    journal = ["journalctl", "--unit=keyway", "--output=cat"]
    assert 'api.lisen: unknown key, did you mean "listen"?' in root.run(*journal, "--priority=err")
    assert "\nINFO ready to serve client requests" in root.run(*journal)  # The journal has the time.


# A node that `plugin dev` starts runs on, until the next one or the end of the page.
IN_ANOTHER_TERMINAL = """
keywayctl() {
  if [ "$1 $2" != "plugin dev" ]; then command keywayctl "$@"; return; fi
  stop_dev
  : >/run/test/dev.log  # The last one was ready, too.
  command keywayctl "$@" >/run/test/dev.log 2>&1 & dev=$!
  until grep --quiet ready: /run/test/dev.log; do
    kill -0 $dev && sleep 0.1 || { cat /run/test/dev.log; exit 1; }
  done
}
stop_dev() { if [ -n "${dev-}" ]; then kill $dev; wait $dev || { cat /run/test/dev.log; exit 1; }; fi; }
trap 'kill ${dev-} 2>/dev/null || :' EXIT  # Also of a page that fails.
"""


# says PATTERN COMMAND...; members FLAGS...: how many there are.
SAYS = """
set +x
says() {
  told=$("${@:2}" 2>&1) || :
  case "$told" in $1) ;; *) echo "${*:2} says $told, not $1"; exit 1 ;; esac
}
members() { keywayctl "$@" member list | grep --count started; }
"""
# Of the three nodes that each page ends with.
HOLDS = {
    "first-plugin.md": """
says 3 members
says hello keywayctl --endpoints=127.0.0.1:2381 get greeting --print-value-only""",
    "storage.md": """
says 3 members
says OK keywayctl put greeting again
says again keywayctl --endpoints=127.0.0.1:2383 get greeting --print-value-only""",
    "authenticator.md": """
root=--user=ada:password-of-ada
says 3 members $root
says hello keywayctl $root --endpoints=127.0.0.1:2381 get greeting --print-value-only
says '*authentication failed*' keywayctl --user=ada:wrong put greeting bye
says '*user name is empty*' keywayctl put greeting bye
says hello keywayctl $root get greeting --print-value-only""",
}
HOLDS |= dict.fromkeys(["log.md", "transport.md", "api.md", "observer.md"], HOLDS["first-plugin.md"])


@pytest.mark.parametrize("page", HOLDS)
def test_a_plugin_author_gets_to_a_cluster_in_ten_commands_and_five_minutes(packages, make_root, page):
    root = make_root()
    for name in ("keyway", "keyway-ctl", "keyway-dev"):
        shutil.copy(packages[name], root.folder / f"{name}.deb")
    root.run("sh", "-c", "dpkg --no-triggers --install /run/test/*.deb && mkdir /run/test/empty")
    commands = read_commands(f"docs/extend/{page}")
    assert 3 <= len(commands) <= 10

    script = [IN_ANOTHER_TERMINAL, "cd /run/test/empty; set -ex", *commands]
    script += [SAYS, HOLDS[page], "stop_dev"]
    told = root.run("bash", "-c", "\n".join(script), limit_s=300)

    assert "OK\n" in told, told


@pytest.mark.release
def test_the_installed_validator_runs_a_cluster_on_a_new_engine(packages, make_root):
    root = make_root()
    for name in ("keyway", "keyway-ctl", "keyway-dev"):
        shutil.copy(packages[name], root.folder / f"{name}.deb")
    root.run("sh", "-c", "dpkg --no-triggers --install /run/test/*.deb")
    script = ["set -e", "cd /run/test", "keywayctl plugin new storage my-store", "cd my-store",
              "keywayctl plugin build", *read_commands("docs/extend/validator.md")]  # fmt: skip

    told = root.run("bash", "-c", "\n".join(script), limit_s=900)

    assert "times storage-lmdb" in told, told


def test_the_unit_is_one_that_systemd_takes(packages, make_root):
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd is not installed")
    root = make_root()
    shutil.copy(packages["keyway"], root.folder / "keyway.deb")
    root.run("dpkg", "--no-triggers", "--install", "/run/test/keyway.deb")

    told = root.run("systemd-analyze", "verify", "--man=no", "/lib/systemd/system/keyway.service")

    assert "keyway.service" not in told, told


def test_the_image_serves_with_nothing_but_what_is_in_it(packages, make_root, tmp_path):
    with tarfile.open(paths.PACKAGES / "keyway-image.tar") as image:

        def read(digest):
            return image.extractfile("blobs/sha256/" + digest.removeprefix("sha256:"))

        manifest = json.load(read(json.load(image.extractfile("index.json"))["manifests"][0]["digest"]))
        config = json.load(read(manifest["config"]["digest"]))["config"]
        (tmp_path / "image").mkdir()
        with tarfile.open(fileobj=read(manifest["layers"][0]["digest"])) as layer:
            layer.extractall(tmp_path / "image", numeric_owner=True, filter="fully_trusted")
    listed = json.loads((tmp_path / "image/usr/lib/keyway/share/keyway/sbom.spdx.json").read_text())["packages"]
    assert len({item["SPDXID"] for item in listed}) == len(listed) > 20  # Also of one that is called keyway.
    for folder in ("proc", "dev", "run"):  # Whoever runs an image makes them.
        (tmp_path / "image" / folder).mkdir()
    programs = config["Env"][0].removeprefix("PATH=").split(":")[0]
    for user in ([], ["--setgid=65532", "--setuid=65532"], ["--setgid=0", "--setuid=1000"]):
        root = make_root(tmp_path / "image")

        node = root.serve(*user, *config["Entrypoint"], *config["Cmd"])

        assert root.run(f"{programs}/keywayctl", "put", "greeting", "hello") == "OK\n"
        Root.stop(node)
        root.run(f"{programs}/etcd", "--version")  # Kubernetes starts it by this name.
        # It has the library that speaks to buckets, which no program is linked with.
        bucket = root.command(f"{programs}/keywayctl", "snapshot", "list", "s3://b", "--s3-endpoint=https://127.0.0.1:1")
        keys = {**NO_CLOUD, "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_MAX_ATTEMPTS": "1"}
        told = subprocess.run(bucket, capture_output=True, text=True, timeout=60, env=keys).stderr
        assert "Couldn't connect" in told, told
    assert (tmp_path / "image/etc/ssl/certs/ca-certificates.crt").stat().st_size > 100_000
